internal import NIOCore
internal import NIOHTTP1
internal import NIOPosix
internal import Synchronization

/// A connection over HTTP/1.1 that carries one request at a time.
struct HTTPConnection: Sendable {
    typealias Answer = AsyncThrowingStream<HTTPClientResponsePart, any Error>

    static let connectTimeout = TimeAmount.seconds(2)

    let channel: any Channel
    private let reader = Reader()

    init(to endpoint: EtcdAddress.Endpoint, tls: EtcdRegistry.TLS?) async throws {
        let reader = reader
        channel = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connectTimeout(Self.connectTimeout)
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .connect(host: endpoint.host, port: endpoint.port) { channel in
                channel.eventLoop.makeCompletedFuture {
                    if let tls { try channel.pipeline.syncOperations.addHandler(tls(endpoint.host)) }
                    try channel.pipeline.syncOperations.addHTTPClientHandlers()
                    try channel.pipeline.syncOperations.addHandler(reader)
                    return channel
                }
            }
    }

    /// Asks the connection's own thread, which first reads what has arrived.
    var isOpen: Bool {
        get async { (try? await channel.eventLoop.submit { channel.isActive }.get()) == true }
    }

    /// Sends a request. Its answer ends early if the connection does.
    func send(_ head: HTTPRequestHead, body: String) -> Answer {
        let (answer, sink) = Answer.makeStream()
        channel.eventLoop.execute {
            reader.sink.withLock { $0 = sink }
            guard channel.isActive else { return sink.finish() }
            // At once: a server that has the whole body may answer and close before another part is written.
            channel.write(HTTPClientRequestPart.head(head), promise: nil)
            channel.write(HTTPClientRequestPart.body(.byteBuffer(ByteBuffer(string: body))), promise: nil)
            channel.writeAndFlush(HTTPClientRequestPart.end(nil), promise: nil)
        }
        return answer
    }

    func close() { channel.close(promise: nil) }

    private final class Reader: ChannelInboundHandler, Sendable {
        typealias InboundIn = HTTPClientResponsePart

        let sink = Mutex<Answer.Continuation?>(nil)

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            sink.withLock { $0 }?.yield(unwrapInboundIn(data))
        }

        func errorCaught(context: ChannelHandlerContext, error: any Error) {
            sink.withLock { $0 }?.finish(throwing: error)
            context.close(promise: nil)
        }

        func channelInactive(context: ChannelHandlerContext) { sink.withLock { $0 }?.finish() }
    }
}

/// The connections to one server that wait for another request. With TLS, a new connection costs both sides far more
/// than a request, so machines that lack CPU would do nothing but handshakes.
final class IdleConnections: Sendable {
    /// An older one may have died without an error.
    private static let maxAge = Duration.seconds(5)

    private let idle = Mutex<[(connection: HTTPConnection, since: ContinuousClock.Instant)]>([])

    deinit { for entry in idle.withLock({ $0 }) { entry.connection.close() } }

    /// Nil = there is none.
    func take() async -> HTTPConnection? {
        while let (connection, since) = idle.withLock({ $0.popLast() }) {
            if ContinuousClock.now < since + Self.maxAge, await connection.isOpen { return connection }
            connection.close()
        }
        return nil
    }

    func add(_ connection: HTTPConnection) {
        idle.withLock { idle in
            let now = ContinuousClock.now
            idle.append((connection, now))
            while now >= idle[0].since + Self.maxAge { idle.removeFirst().connection.close() }
        }
    }
}
