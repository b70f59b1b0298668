package import KVSecurity

/// One place where a server takes connections.
package struct ListenerConfiguration: Sendable {
    /// An address (`127.0.0.1`, `::1`) or a name that resolves to one.
    package var host: String
    /// 0 = any free port.
    package var port: UInt16
    /// Nil = connections are not encrypted.
    package var credentials: TLSCredentials?
    /// With credentials: clients that speak no TLS are served too.
    package var acceptsPlain = false
    /// If true, the server refuses to listen at an address that other machines can reach.
    package var isForThisMachine: Bool
    /// Nil = clients speak ShardKV's own protocol.
    package var translator: (any Port)?

    package init(host: String, port: UInt16, credentials: TLSCredentials? = nil, isForThisMachine: Bool = false) {
        self.host = host
        self.port = port
        self.credentials = credentials
        self.isForThisMachine = isForThisMachine
    }
}
