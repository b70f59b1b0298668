internal import KVSharding
internal import KVTLS
internal import KVWire
internal import NIOCore
internal import NIOPosix
internal import Synchronization

#if canImport(Glibc)
    internal import Glibc
#else
    internal import Darwin
#endif

extension NodeConnection {
    /// Begins to connect. Call once.
    func start() {
        let timeout = TimeAmount.milliseconds(options.connectTimeoutMilliseconds)
        // Capture `self` strongly, because a weak reference would make all later reference counting of this object
        // slower.
        eventLoop.scheduleTask(in: timeout) { self.helloIsOverdue() }
        ClientBootstrap(group: eventLoop)
            .connectTimeout(timeout)
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .channelOption(.socketOption(.so_keepalive), value: 1)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    if let tls = self.options.tls {
                        try channel.pipeline.syncOperations.addHandler(self.makeHandler(tls))
                    }
                    try channel.pipeline.syncOperations.addHandler(NodeConnectionHandler(connection: self))
                }
            }
            .connect(host: endpoint.host, port: endpoint.port)
            .whenComplete { result in
                switch result {
                case .success(let channel): self.connected(channel)
                case .failure(let error): self.end(self.unreachable(error))
                }
            }
    }

    private func makeHandler(_ tls: TLSOptions) -> TLSClientHandler {
        TLSClientHandler(tls.credentials.context, expectedName: tls.expectedName(of: node, at: endpoint))
    }

    /// Ends the connection, and returns when its socket is closed. A socket that is still connecting is not awaited: it
    /// is closed once it has connected.
    func close(_ error: RPCError) async {
        let channel = state.withLock { $0.channel }
        end(error)
        try? await channel?.closeFuture.get()
    }

    private func connected(_ channel: any Channel) {
        let isEnded = state.withLock { state in
            if case .ended = state.phase { return true }
            state.channel = channel
            return false
        }
        if isEnded {
            channel.close(promise: nil)
        } else {
            flush()
        }
    }

    /// Whether the connection is still waiting for the server's handshake frame (HELLO).
    var isConnecting: Bool { if case .connecting = state.withLock({ $0.phase }) { true } else { false } }

    private func helloIsOverdue() {
        guard isConnecting else { return }
        end(RPCError(.unavailable, "no HELLO from \(endpoint) in \(options.connectTimeoutMilliseconds) ms"))
    }

    private func unreachable(_ error: any Error) -> RPCError {
        RPCError(
            .unavailable,
            "\(endpoint) cannot be reached: \(Self.describe(error))",
            reason: Self.isRefusal(error) ? .refused : .none
        )
    }

    /// Whether the connection was refused. That proves that no process listens, which a timeout does not.
    private static func isRefusal(_ error: any Error) -> Bool {
        if let error = error as? NIOConnectionError {
            return !error.connectionErrors.isEmpty && error.connectionErrors.allSatisfy { isRefusal($0.error) }
        }
        return (error as? IOError)?.errnoCode == ECONNREFUSED
    }

    /// Describes an error in one line for users.
    static func describe(_ error: any Error) -> String {
        switch error {
        case let error as NIOConnectionError:
            if let cause = error.connectionErrors.last?.error { return describe(cause) }
            return "the host name is not known"
        case let error as IOError:
            return String(cString: strerror(error.errnoCode))
        case ChannelError.connectTimeout:
            return "timed out"
        default:
            return "\(error)"
        }
    }
}

/// Cuts the received bytes into frames, on the event loop.
private final class NodeConnectionHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private let connection: NodeConnection
    private var reader: ResponseReader
    private var frames: [ResponseReader.Frame] = []

    init(connection: NodeConnection) {
        self.connection = connection
        reader = ResponseReader(maxPayloadBytes: connection.options.maxResponseBytes)
    }

    func channelActive(context: ChannelHandlerContext) {
        context.writeAndFlush(wrapOutboundOut(ByteBuffer(bytes: Preface.bytes)), promise: nil)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        reader.receive(unwrapInboundIn(data), &frames)
        guard !frames.isEmpty else { return }
        connection.received(frames)
        frames.removeAll(keepingCapacity: true)
    }

    func channelInactive(context: ChannelHandlerContext) {
        connection.end(NodeConnection.closed)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if let error = error as? TLSError, let tls = connection.options.tls {
            let message = "no TLS with \(connection.endpoint): \(tls.explain(error, at: connection.endpoint))"
            return connection.end(RPCError(.unavailable, message, reason: .wrongPeer))
        }
        let message = "the connection was lost: \(NodeConnection.describe(error))"
        connection.end(RPCError(.unavailable, message))
    }
}

extension ResponseReader.Frame {
    var isOK: Bool { header.code & 0xff == UInt16(StatusCode.ok.rawValue) }

    /// The error of a frame whose status is not OK.
    var error: RPCError {
        payload.withUnsafeReadableBytes { RPCError(header: header, payload: $0) }
    }

    func decode<Payload: Message>(_ type: Payload.Type) throws(RPCError) -> Payload {
        // `withUnsafeReadableBytes` rethrows untyped errors only.
        let result = payload.withUnsafeReadableBytes { bytes -> Result<Payload, RPCError> in
            do throws(RPCError) { return .success(try Payload(decoding: bytes)) } catch { return .failure(error) }
        }
        return try result.get()
    }
}
