internal import KVWire
internal import NIOCore
internal import NIOPosix
internal import TestCluster

/// The address of a node for everybody else: a port that leads to wherever its process listens. It can be cut and
/// slowed down for some of those who connect, and for each direction. A connection that is made while its way is cut
/// waits, as one does that gets no answer.
///
/// All of its state is touched on its event loop only.
final class Proxy: ServerProxy, @unchecked Sendable {
    /// What is done to the connections of some sources.
    struct Trouble {
        var sources: Set<String> = []
        /// Nothing passes in these directions.
        var cut: Set<Direction> = []
        var delay = TimeAmount.zero
    }

    final class State {
        var listener: (any Channel)?
        var targetPort: Int?
        var trouble = Trouble()
        var relays: [ObjectIdentifier: Relay] = [:]
        var connections = 0
    }

    /// The port to which nodes and clients connect.
    let port: Int
    private let loop: any EventLoop
    private let state: NIOLoopBound<State>

    init(on group: any EventLoopGroup) async throws {
        let loop = group.next()
        self.loop = loop
        state = try await loop.submit { NIOLoopBound(State(), eventLoop: loop) }.get()
        port = try freePorts(1)[0]
        try await listen()
    }

    func listen() async throws {
        // A child that is just starting has the last socket of this port for a moment.
        for _ in 1...100 {
            if (try? await bind()) != nil { return }
            try await Task.sleep(for: .milliseconds(50))
        }
        try await bind()
    }

    private func bind() async throws {
        try await ServerBootstrap(group: loop)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .childChannelOption(.socketOption(.tcp_nodelay), value: 1)
            .childChannelInitializer { [state] channel in
                channel.eventLoop.makeCompletedFuture { try Self.accept(channel, state.value) }
            }
            .bind(host: "127.0.0.1", port: port).map { self.state.value.listener = $0 }.get()
    }

    /// Forwards new connections to this port, or closes them if it is nil.
    func lead(to port: Int?) { loop.execute { self.state.value.targetPort = port } }

    func begin(_ trouble: Trouble) {
        loop.execute {
            self.state.value.trouble = trouble
            for relay in self.state.value.relays.values { relay.apply(trouble) }
        }
    }

    /// Everything passes again, at once.
    /// - Parameter resets: the connections that had trouble are lost, with what was under way.
    func mend(resets: Bool) {
        loop.execute {
            let state = self.state.value
            let sources = state.trouble.sources
            state.trouble = Trouble()
            for relay in state.relays.values {
                if resets && sources.contains(relay.source) { relay.close() } else { relay.apply(Trouble()) }
            }
        }
    }

    /// Closes all connections. The system refuses new ones until `listen`.
    func close() {
        loop.execute {
            self.state.value.listener.take()?.close(promise: nil)
            for relay in self.state.value.relays.values { relay.close() }
        }
    }

    private static func accept(_ accepted: any Channel, _ state: State) throws {
        guard let port = state.targetPort else { return accepted.close(promise: nil) }
        state.connections += 1
        let relay = Relay(accepted, number: state.connections, state)
        let identity = ObjectIdentifier(relay)
        state.relays[identity] = relay
        accepted.closeFuture.assumeIsolated().whenComplete { _ in state.relays[identity] = nil }
        try relay.start(port: port)
    }
}

/// A direction, as the side that connected sees it.
enum Direction: String, Sendable, CaseIterable {
    case requests
    case answers
}

/// One connection through a proxy. A server says who it is with its first request; clients have no names, and form two
/// groups.
final class Relay {
    static let clients = ["clients1", "clients2"]

    /// Empty until the first request.
    private(set) var source = ""
    private let number: Int
    private let accepted: any Channel
    private let requests: Pipe
    private let answers: Pipe
    private let state: Proxy.State
    /// The bytes of the first request so far, or nil if the source is known.
    private var beginning: [UInt8]? = []

    init(_ accepted: any Channel, number: Int, _ state: Proxy.State) {
        self.accepted = accepted
        self.number = number
        self.state = state
        requests = Pipe(loop: accepted.eventLoop)
        answers = Pipe(loop: accepted.eventLoop)
    }

    func start(port: Int) throws {
        answers.target = accepted
        try accepted.pipeline.syncOperations.addHandler(
            PipeInlet(requests) { self.look(at: $0) }
        )
        let inlet = NIOLoopBound(PipeInlet(answers), eventLoop: accepted.eventLoop)
        ClientBootstrap(group: accepted.eventLoop)
            .channelOption(.socketOption(.tcp_nodelay), value: 1)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture { try channel.pipeline.syncOperations.addHandler(inlet.value) }
            }
            .connect(host: "127.0.0.1", port: port)
            .assumeIsolated()
            .whenComplete { result in
                switch result {
                case .success(let channel): self.requests.target = channel
                case .failure: self.close()
                }
            }
    }

    func apply(_ trouble: Proxy.Trouble) {
        let isConcerned = trouble.sources.contains(source)
        for (direction, pipe) in [(Direction.requests, requests), (.answers, answers)] {
            pipe.delay = isConcerned ? trouble.delay : .zero
            pipe.isOpen = !isConcerned || !trouble.cut.contains(direction)
        }
    }

    func close() {
        accepted.close(promise: nil)
        requests.target?.close(promise: nil)
    }

    private func look(at bytes: ByteBuffer) {
        guard var beginning else { return }
        beginning += bytes.readableBytesView
        self.beginning = beginning
        beginning.withUnsafeBytes { bytes in
            switch FrameParser.next(bytes, maxPayloadBytes: 1 << 30) {
            case .incomplete: return
            case .frame(let header, let payload) where header.code == Method.introduce.rawValue:
                source = (try? IntroduceRequest(decoding: payload))?.node ?? ""
            case .frame, .tooLarge: source = Self.clients[number % 2]
            }
            self.beginning = nil
            apply(state.trouble)
        }
    }
}
