package import KVEventLoop
package import KVServing

/// Standard gRPC over HTTP/2. Its requests are routed: any node answers them for the whole cluster.
package struct GRPCPort: Port {
    package let isHTTP2 = true

    package init() {}

    package func makeSession(
        connection: UInt64,
        authenticator: (any Authenticator)?,
        configuration: ServerConfiguration
    ) -> any PortSession {
        HTTP2Connection(number: connection, limits: .init(configuration), authenticator: authenticator)
    }
}
