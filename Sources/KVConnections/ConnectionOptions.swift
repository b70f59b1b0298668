internal import KVCore
package import KVSecurity
package import KVWire

/// How a client's connections behave.
package struct ConnectionOptions: Sendable {
    /// The longest time between the first attempt to connect and the server's HELLO.
    package var connectTimeoutMilliseconds: Int64 = 1000
    /// A connection on which nothing arrived for this long, while answers were due, is given up when a call times out.
    package var silenceMilliseconds: Int64 = 5000
    /// A longer answer fails its call.
    package var maxResponseBytes = Limits.largestPayloadBytes
    /// The most bytes that wait to be written; a call beyond them fails.
    package var maxQueuedBytes = 256 << 20
    package var connectionsPerNode = 1
    package var gateways = Gateways()
    /// Called on an event loop when a connection through a gateway is opened for a node's requests.
    package var onFallback: @Sendable (_ node: String, _ gateway: NodeEndpoint) -> Void = { _, _ in }
    /// The gateway to which all connections go, whichever node they are for.
    var via: NodeEndpoint?
    /// Nil = connections are not encrypted.
    package var tls: TLSOptions?
    /// The token that each connection sends first, for servers that require one.
    package var token: AccessToken?
    /// Decides by its HELLO whether a server is the one that was meant; an error ends the connection before any request
    /// leaves.
    /// - Returns: what has to be sent first, if anything.
    package var welcome: @Sendable (_ node: String, Hello) throws(RPCError) -> Introduction? = { _, _ in nil }
    /// Called on an event loop for each accepted HELLO.
    package var onHello: @Sendable (_ node: String, Hello) -> Void = { _, _ in }
    /// Called on an event loop after each batch of answers, with the load in the last answer (0…65535). The balancer
    /// uses it.
    package var onLoad: (@Sendable (_ node: String, UInt16) -> Void)?

    package init() {}
}

/// The client's settings for TLS.
package struct TLSOptions: Sendable {
    /// The name that a server's certificate must have.
    package enum ServerName: Sendable, Hashable {
        /// The host name or IP address that is connected to.
        case address
        /// As `address`, but at a gateway the name of the node that answers will do too. The peer chooses that name,
        /// so this needs the cluster's own CA.
        case addressOrAnsweringNode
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

    func expectedName(of node: String, at endpoint: NodeEndpoint) -> String {
        switch serverName {
        case .address, .addressOrAnsweringNode: endpoint.host
        case .node: node
        case .fixed(let name): name
        }
    }
}

/// The first request on a connection, whose answer decides whether the connection may be used.
package struct Introduction: Sendable {
    package var request: IntroduceRequest
    /// Nil = the answer is right.
    package var fault: @Sendable (IntroduceResponse) -> RPCError?

    package init(request: IntroduceRequest, fault: @escaping @Sendable (IntroduceResponse) -> RPCError?) {
        self.request = request
        self.fault = fault
    }
}
