package import KVTLS

/// The address, encryption and protocol of one listening socket.
package struct ListenerConfiguration: Sendable {
    /// An address (`127.0.0.1`, `::1`) or a name that resolves to one.
    package var host: String
    /// The TCP port, or 0 for any free one.
    package var port: UInt16
    /// Nil if connections are not encrypted.
    package var credentials: TLSCredentials?
    /// Whether a TLS listener also serves plaintext clients.
    package var acceptsPlain = false
    /// If true, the server refuses to listen at an address that other machines can reach.
    package var isForThisMachine: Bool
    /// Nil if clients speak ShardKV's own protocol.
    package var translator: (any Port)?

    package init(host: String, port: UInt16, credentials: TLSCredentials? = nil, isForThisMachine: Bool = false) {
        self.host = host
        self.port = port
        self.credentials = credentials
        self.isForThisMachine = isForThisMachine
    }
}
