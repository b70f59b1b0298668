internal import KVCore
package import KVShardMap
package import KVTLS
package import KVWire

/// How a client's connections behave.
package struct ConnectionOptions: Sendable {
    /// How long calls wait for a new connection and the server's HELLO (its handshake frame). They then turn to other
    /// nodes, while the handshake goes on.
    package var connectTimeoutMilliseconds: Int64 = 1000
    /// How long a handshake may take. By default a server waits as long for it.
    var handshakeMilliseconds: Int64 { max(10_000, connectTimeoutMilliseconds) }
    /// How long a server may be silent while responses are due, before its connection counts as dead.
    package var silenceMilliseconds: Int64 = 3000
    /// The size limit of a response. A larger response fails its call.
    package var maxResponseBytes = Limits.largestPayloadBytes
    /// The size limit of a connection's send queue. New calls fail while it is exceeded.
    package var maxQueuedBytes = 256 << 20
    package var connectionsPerNode = 1
    package var gateways = Gateways()
    /// Called on an event loop when a connection through a gateway is opened for a node's requests.
    package var onFallback: @Sendable (_ node: String, _ gateway: NodeAddress) -> Void = { _, _ in }
    /// The gateway to which all connections go, whichever node they are for.
    var via: NodeAddress?
    /// The TLS settings, or nil for unencrypted connections.
    package var tls: TLSOptions?
    /// The token that each connection sends first, for servers that require one.
    package var token: AccessToken?
    /// Follows the files of the certificates and of the token. Its token replaces `token`.
    package var reloader: CredentialReloader?
    /// Verifies from a server's HELLO that it is the intended node. Throwing closes the connection before any request
    /// is sent.
    /// - Returns: the request that must be sent first, if any.
    package var welcome: @Sendable (_ node: String, Hello) throws(RPCError) -> (any Introduction)? = { _, _ in nil }
    /// Called on an event loop for each accepted HELLO.
    package var onHello: @Sendable (_ node: String, Hello) -> Void = { _, _ in }
    /// Called on an event loop after each batch of responses, with the load that the server reported in the last one
    /// (0…65535). The load balancer uses it.
    package var onLoad: (@Sendable (_ node: String, UInt16) -> Void)?

    package init() {}
}

/// The client's settings for TLS.
package struct TLSOptions: Sendable {
    /// The name that a server's certificate must have.
    package enum ServerName: Sendable, Hashable {
        /// The host name or IP address that is connected to.
        case address
        /// The node's name in the shard map. Servers identify each other by it.
        case node
        case fixed(String)
    }

    package var credentials: TLSCredentials
    package var serverName: ServerName

    package init(credentials: TLSCredentials, serverName: ServerName = .address) {
        self.credentials = credentials
        self.serverName = serverName
    }

    func expectedName(of node: String, at endpoint: NodeAddress) -> String {
        switch serverName {
        case .address: endpoint.host
        case .node: node
        case .fixed(let name): name
        }
    }

    /// Describes a failed handshake. If the certificate lacks the host, the text says how to check another name.
    func explain(_ error: TLSError, at endpoint: NodeAddress) -> String {
        guard serverName == .address, error == .wrongName(expected: endpoint.host) else { return "\(error)" }
        return "\(error): behind a forwarded port or a load balancer, set SHARDKV_TLS_SERVER_NAME to the node's name, "
            + "or to one that all nodes share"
    }
}
