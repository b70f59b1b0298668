internal import Glibc
internal import KVCore
package import KVServer
package import KVWire
package import Logging
internal import Synchronization

/// The gRPC port of a node: standard gRPC over HTTP/2, on threads of its own, so that neither port keeps the other
/// one's clients waiting.
///
/// Life: `start`, `beginDraining` if clients are to leave in peace, `shutDown`. Any thread may call these, except the
/// server's own.
package final class GRPCServer: Sendable {
    package struct Configuration: Sendable {
        package var listener: ListenerConfiguration
        /// Each thread runs a loop of its own; a connection stays with one of them.
        package var threadCount = 1
        /// The largest message.
        package var maxPayloadBytes: Int
        package var maxConnections = 10_000
        /// So many anonymous clients may stay, however small the budget is: a thousand honest ones may come at once.
        package var leastAnonymous = 1024
        /// The messages of all calls together that are incomplete, wait, or were not read by their clients.
        package var budgetBytes = 256 << 20
        /// Who owes bytes, or does not take those that it is owed, is given up when none moved for this time, at the
        /// latest after twice as long.
        package var patienceMilliseconds: UInt64 = 15_000
        /// A call that owes bytes, or is owed some, for that whole time ends if its connection is slower than this.
        package var leastBytesPerSecond = 0

        package init(listener: ListenerConfiguration, maxPayloadBytes: Int) {
            self.listener = listener
            self.maxPayloadBytes = maxPayloadBytes
        }
    }

    /// - Returns: what answers calls, and what decides which ones; nil = all are answered.
    package typealias MakeHandler =
        @Sendable (any LateAnswers) -> (handler: any RequestHandler, callGuard: (any CallGuard)?)

    private enum State {
        case ready
        case running(Listener, threads: [pthread_t], mailboxes: [Mailbox])
        case stopped
    }

    private let configuration: Configuration
    private let router: any RequestRouter
    private let logger: Logger
    private let makeHandler: MakeHandler
    let gauges = Gauges()
    private let state = Mutex(State.ready)

    /// - Parameters:
    ///   - router: takes what the handlers can't answer to other nodes.
    ///   - makeHandler: is called once on each thread, which is the only one to use that handler.
    package init(
        configuration: Configuration,
        router: any RequestRouter,
        logger: Logger,
        makeHandler: @escaping MakeHandler
    ) {
        self.configuration = configuration
        self.router = router
        self.logger = logger
        self.makeHandler = makeHandler
    }

    deinit { shutDown() }

    /// Binds the configured address, and serves from then on. To be called once.
    package func start() throws(ServerError) -> BoundAddress {
        let listener = try Listener(configuration.listener)
        do throws(ServerError) {
            var loops: [(Epoll, Mailbox)] = []
            for _ in 0..<configuration.threadCount {
                let epoll = try Epoll()
                loops.append((epoll, try Mailbox(on: epoll, token: GRPCLoop.alarmToken)))
            }
            let threads = loops.enumerated().map { number, loop in
                let (epoll, mailbox) = loop
                return Thread.start(named: "grpc-\(number)") { [configuration, router, logger, makeHandler, gauges] in
                    let (handler, callGuard) = makeHandler(mailbox)
                    GRPCLoop(
                        configuration: configuration,
                        listener: listener,
                        epoll: epoll,
                        mailbox: mailbox,
                        gauges: gauges,
                        handler: handler,
                        callGuard: callGuard,
                        executor: CallExecutor(handler: handler, router: router, answers: mailbox),
                        logger: logger
                    ).run()
                }
            }
            state.withLock { $0 = .running(listener, threads: threads, mailboxes: loops.map(\.1)) }
        } catch {
            close(listener.socket)
            throw error
        }
        return listener.address
    }

    /// Health checks say from now on that this node wants no calls; it goes on answering.
    package func stopServing() {
        gauges.isServing.store(false, ordering: .releasing)
        wake()
    }

    /// Stops accepting, and tells every client to make its next calls elsewhere. Those under way are answered until
    /// `shutDown`.
    package func beginDraining() {
        gauges.isDraining.store(true, ordering: .releasing)
        stopServing()
    }

    /// Closes everything and waits for the threads to end. Does nothing the second time.
    package func shutDown() {
        gauges.isStopping.store(true, ordering: .releasing)
        wake()
        state.withLock { state in
            if case .running(let listener, let threads, _) = state {
                for thread in threads { pthread_join(thread, nil) }
                close(listener.socket)
            }
            state = .stopped
        }
    }

    private func wake() {
        state.withLock { state in
            if case .running(_, _, let mailboxes) = state { for mailbox in mailboxes { mailbox.wake() } }
        }
    }
}

/// What all loops of a server share.
final class Gauges: Sendable {
    let isServing = Atomic(true)
    let isDraining = Atomic(false)
    let isStopping = Atomic(false)
    let connectionCount = Atomic(0)
    let heldBytes = Atomic(0)
    /// The part of it that clients hold who were allowed no call.
    let anonymousBytes = Atomic(0)
    let anonymousCount = Atomic(0)
}
