internal import KVShardMap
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

/// The sockets of a connection that waits for its server's first frame.
///
/// A client cannot tell a slow server, whose handshake needs more time, from a hung one behind a load balancer or a DNS
/// name, which only a new socket escapes. So the first dial may take all the time of a handshake. While it is late, a
/// second one runs beside it, and is replaced after each connect timeout. The first that gets a frame wins.
struct Dials {
    /// The number of the latest dial. The first has 0.
    private(set) var latest = 0
    private(set) var winner: Int?
    private var channels: [Int: any Channel] = [:]

    /// Returns whether the dial is still wanted.
    mutating func connected(_ dial: Int, _ channel: any Channel) -> Bool {
        guard winner == nil, dial == 0 || dial == latest else { return winner == dial }
        channels[dial] = channel
        return true
    }

    /// Begins another dial. Returns the channel that it replaces.
    mutating func redial() -> (any Channel)? {
        defer { latest += 1 }
        return latest == 0 ? nil : channels.removeValue(forKey: latest)
    }

    /// Ends the race. Returns the channels of the other dials.
    mutating func end(winner: Int?) -> [any Channel] {
        self.winner = self.winner ?? winner
        defer { channels = [:] }
        return channels.filter { $0.key != self.winner }.map(\.value)
    }
}

extension NodeConnection {
    /// Begins to connect. Call once.
    func start() {
        dial(0)
    }

    private func dial(_ number: Int) {
        let timeout = TimeAmount.milliseconds(options.connectTimeoutMilliseconds)
        // Capture `self` strongly, because a weak reference would make all later reference counting of this object
        // slower.
        eventLoop.scheduleTask(in: timeout) { self.helloIsLate(dials: number + 1) }
        ClientBootstrap(group: eventLoop)
            .connectTimeout(number == 0 ? .milliseconds(options.handshakeMilliseconds) : timeout)
            // If the name has several addresses, the first one may be that of the hung server.
            .resolver(number == 0 ? nil : NIORandomizedDNSResolver(loop: eventLoop))
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .channelOption(.socketOption(.so_keepalive), value: 1)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let pipeline = channel.pipeline.syncOperations
                    if let tls = self.options.tls { try pipeline.addHandler(self.makeHandler(tls)) }
                    try pipeline.addHandler(NodeConnectionHandler(connection: self, dial: number))
                }
            }
            .connect(host: endpoint.host, port: endpoint.port)
            .whenComplete { result in
                switch result {
                case .success(let channel): self.connected(number, channel)
                case .failure(let error): self.lost(number, self.unreachable(error))
                }
            }
    }

    private func makeHandler(_ tls: TLSOptions) -> TLSClientHandler {
        TLSClientHandler(tls.credentials.context, expectedName: tls.expectedName(of: node, at: endpoint))
    }

    /// Ends the connection, and returns when its socket is closed. The sockets of an unfinished handshake are not
    /// awaited.
    func close(_ error: RPCError) async {
        let channel = state.withLock { $0.channel }
        end(error)
        try? await channel?.closeFuture.get()
    }

    private func connected(_ dial: Int, _ channel: any Channel) {
        let isWanted = state.withLock { state in
            if case .ended = state.phase { false } else { state.dials.connected(dial, channel) }
        }
        if !isWanted { channel.close(promise: nil) }
    }

    /// Makes the dial that has got a frame the connection's channel. Returns false if it comes too late.
    fileprivate func choose(_ dial: Int, _ channel: any Channel) -> Bool {
        let losers = state.withLock { state -> [any Channel]? in
            guard case .connecting = state.phase, state.dials.winner == nil else { return nil }
            state.channel = channel
            return state.dials.end(winner: dial)
        }
        for loser in losers ?? [channel] { loser.close(promise: nil) }
        return losers != nil
    }

    /// Ends the connection, unless the dial that has failed is only a spare one.
    fileprivate func lost(_ dial: Int, _ error: RPCError) {
        if state.withLock({ $0.dials.winner ?? 0 }) == dial { end(error) }
    }

    /// Whether the connection is still waiting for the server's handshake frame (HELLO).
    var isConnecting: Bool { if case .connecting = state.withLock({ $0.phase }) { true } else { false } }

    /// Releases the calls that wait for HELLO, and dials again beside the first handshake.
    private func helloIsLate(dials: Int) {
        guard isConnecting else { return }
        guard Int64(dials) * options.connectTimeoutMilliseconds < options.handshakeMilliseconds else {
            return end(RPCError(.unavailable, "no HELLO from \(endpoint) in \(options.handshakeMilliseconds) ms"))
        }
        let (waiting, replaced) = state.withLock { state in
            (take(&state) { !$1.isAppended }, state.dials.redial())
        }
        replaced?.close(promise: nil)
        dial(dials)
        for call in waiting { call.completion(.tooEarly) }
    }

    /// The error of a call that has stopped waiting for a late handshake.
    func noHello(_ code: StatusCode) -> RPCError { RPCError(code, "no HELLO from \(endpoint) in time") }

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
    private let dial: Int
    private var isChosen = false
    private var reader: ResponseReader
    private var frames: [ResponseReader.Frame] = []

    init(connection: NodeConnection, dial: Int) {
        self.connection = connection
        self.dial = dial
        reader = ResponseReader(maxPayloadBytes: connection.options.maxResponseBytes)
    }

    func channelActive(context: ChannelHandlerContext) {
        context.writeAndFlush(wrapOutboundOut(ByteBuffer(bytes: Preface.bytes)), promise: nil)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        reader.receive(unwrapInboundIn(data), &frames)
        if !isChosen, !frames.isEmpty { isChosen = connection.choose(dial, context.channel) }
        if isChosen { connection.received(frames) }
        frames.removeAll(keepingCapacity: true)
    }

    func channelInactive(context: ChannelHandlerContext) {
        connection.lost(dial, NodeConnection.closed)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if let error = error as? TLSError, let tls = connection.options.tls {
            let message = "TLS with \(connection.endpoint) failed: \(tls.explain(error, at: connection.endpoint))"
            return connection.lost(dial, RPCError(.unavailable, message, reason: .wrongPeer))
        }
        let message = "the connection was lost: \(NodeConnection.describe(error))"
        connection.lost(dial, RPCError(.unavailable, message))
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
