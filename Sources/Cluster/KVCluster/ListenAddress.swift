/// A host and a TCP port to listen on. Port 0 selects any free port.
package struct ListenAddress: Hashable, Sendable {
    package let host: String
    package let port: UInt16

    package init(host: String, port: UInt16) {
        self.host = host
        self.port = port
    }
}
