package import KVEventLoop

/// Standard gRPC over HTTP/2. Its requests are routed: any node answers them for the whole cluster.
package struct GRPCPort: Port {
    package let isHTTP2 = true
    private let throttle = FloodThrottle()

    package init() {}

    package func makeSession(_ context: SessionContext, configuration: ServerConfiguration) -> any PortSession {
        HTTP2Connection(context, limits: .init(configuration), throttle: throttle)
    }
}
