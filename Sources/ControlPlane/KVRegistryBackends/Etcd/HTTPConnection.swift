internal import KVShardMap
internal import NIOCore
internal import NIOHTTP1
internal import NIOPosix
internal import Synchronization

/// A connection over HTTP/1.1 that carries one request at a time.
struct HTTPConnection: Sendable {
    typealias Answer = AsyncThrowingStream<HTTPClientResponsePart, any Error>

    static let connectTimeout = TimeAmount.seconds(2)

    let channel: any Channel
    /// Succeeds when the first request has been written, which implies that any TLS handshake is complete. Fails if the
    /// connection closes before that.
    let established: EventLoopPromise<Void>
    private let reader = Reader()

    init(to endpoint: NodeAddress, tls: EtcdRegistry.TLS?) async throws {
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
        established = channel.eventLoop.makePromise()
        channel.closeFuture.whenComplete { [established] _ in
            established.fail(reader.failure.withLock { $0 } ?? ChannelError.ioOnClosedChannel)
        }
    }

    /// Whether the connection is open. The check runs on its event loop, to notice a close that has already arrived.
    var isOpen: Bool {
        get async { (try? await channel.eventLoop.submit { channel.isActive }.get()) == true }
    }

    /// Sends a request. The response stream ends early if the connection closes.
    func send(_ head: HTTPRequestHead, body: String) -> Answer {
        let (answer, sink) = Answer.makeStream()
        channel.eventLoop.execute {
            reader.sink.withLock { $0 = sink }
            guard channel.isActive else { return sink.finish(throwing: reader.failure.withLock { $0 }) }
            // Write all parts together: a server that has the whole body may respond and close before the last part is
            // written.
            channel.write(HTTPClientRequestPart.head(head)).cascade(to: established)
            channel.write(HTTPClientRequestPart.body(.byteBuffer(ByteBuffer(string: body))), promise: nil)
            channel.writeAndFlush(HTTPClientRequestPart.end(nil), promise: nil)
        }
        return answer
    }

    func close() { channel.close(promise: nil) }

    private final class Reader: ChannelInboundHandler, Sendable {
        typealias InboundIn = HTTPClientResponsePart

        let sink = Mutex<Answer.Continuation?>(nil)
        /// The error that has closed the connection. A TLS handshake can fail before there is a request to tell.
        let failure = Mutex<(any Error)?>(nil)

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            sink.withLock { $0 }?.yield(unwrapInboundIn(data))
        }

        func errorCaught(context: ChannelHandlerContext, error: any Error) {
            failure.withLock { $0 = $0 ?? error }
            sink.withLock { $0 }?.finish(throwing: error)
            context.close(promise: nil)
        }

        func channelInactive(context: ChannelHandlerContext) { sink.withLock { $0 }?.finish() }
    }
}
