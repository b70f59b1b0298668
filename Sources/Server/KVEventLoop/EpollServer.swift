internal import CLinux
internal import Glibc
internal import KVCore
package import KVMetadata
package import KVServerProtocol
internal import KVWire
package import Logging
internal import Synchronization

/// A TCP server on Linux. Each of its threads has an epoll loop and a request handler.
///
/// Call `start`, then `beginDraining` for a graceful shutdown, then `shutDown`. Any thread may call these, except the
/// server's own.
package final class EpollServer: Sendable {
    private enum State {
        case ready
        case running(threads: [pthread_t], loops: [LoopMailbox])
        case stopped
    }

    private let configuration: ServerConfiguration
    private let logger: Logger
    private let dialer: Dialer
    let gauges = ServerGauges()
    private let state = Mutex(State.ready)
    /// Runs a loop on the thread that calls it, until the server stops.
    private let runLoop: @Sendable (_ loop: Int, consuming ServerLoop) -> Void

    /// - Parameter dialer: sends requests to other nodes, on connections in this server's loops.
    /// - Parameter makeHandler: is called once on each loop's thread, which is the only one to use that handler. Its
    ///   second argument delivers responses that become ready after the handler has returned.
    package init<Handler: RequestHandler>(
        configuration: ServerConfiguration,
        logger: Logger,
        dialer: Dialer = Dialer(),
        makeHandler: @escaping @Sendable (_ loop: Int, any DeferredResponseSink) -> Handler
    ) {
        self.configuration = configuration
        self.logger = logger
        self.dialer = dialer
        runLoop = { number, loop in
            var loop = loop
            loop.run(handler: makeHandler(number, loop.mailbox))
        }
    }

    deinit { shutDown() }

    /// The connections that are open now, over all loops.
    package var connectionCount: Int { gauges.connectionCount.load(ordering: .relaxed) }

    var anonymousCount: Int { gauges.anonymousCount.load(ordering: .relaxed) }

    /// How many connections were closed because the client sent a request or read a response too slowly.
    package var slowConnectionCount: Int { gauges.endedForRate.load(ordering: .relaxed) }

    /// The number of connections and their memory, with the limits of both.
    package var usage: ConnectionUsage {
        var usage = ConnectionUsage()
        usage.count = connectionCount
        usage.limit = configuration.connectionLimit + ConnectionSlots(configuration, gauges).exemptCount
        usage.reserved = configuration.reservedLimit
        usage.bytes = gauges.heldBytes.load(ordering: .relaxed)
        usage.limitBytes = gauges.budgetBytes.load(ordering: .relaxed)
        usage.endedForMemory = gauges.endedForMemory.load(ordering: .relaxed)
        usage.turnedAway = gauges.turnedAway.load(ordering: .relaxed)
        return usage
    }

    /// Replaces `ServerConfiguration.memoryBudgetBytes`.
    package func limitMemory(to bytes: Int) { gauges.budgetBytes.store(bytes, ordering: .relaxed) }

    /// Lets the loops keep a part of this memory for large buffers. By default they keep none.
    package func offerUnusedMemory(bytes: Int) { gauges.unusedBytes.store(bytes, ordering: .relaxed) }

    /// Binds the configured addresses, and serves from then on. To be called once.
    /// - Returns: the listeners' bound addresses, in the order of the configuration.
    package func start() throws(ServerError) -> [BoundAddress] {
        limitMemory(to: configuration.memoryBudgetBytes)
        var listeners: [Listener] = []
        do throws(ServerError) {
            for listener in configuration.listeners { listeners.append(try Listener(listener)) }
            var loops: [LoopMailbox] = []
            for _ in 0..<configuration.threadCount { loops.append(try LoopMailbox()) }
            run(loops, listeners)
        } catch {
            for listener in listeners { close(listener.socket) }
            throw error
        }
        return listeners.map(\.address)
    }

    private func run(_ loops: [LoopMailbox], _ listeners: [Listener]) {
        let acceptor = Acceptor(
            listeners: listeners,
            loops: loops,
            configuration: configuration,
            gauges: gauges,
            logger: logger
        )
        state.withLock { state in
            guard case .ready = state else { preconditionFailure("a server is started once") }
            let threads = loops.indices.map { number in
                Thread.start(named: "loop-\(number)") { [configuration, logger, gauges, dialer, runLoop] in
                    let loop = ServerLoop(
                        configuration: configuration,
                        logger: logger,
                        gauges: gauges,
                        mailbox: loops[number],
                        loops: loops,
                        dialer: dialer,
                        acceptor: number == 0 ? acceptor : nil
                    )
                    runLoop(number, loop)
                }
            }
            state = .running(threads: threads, loops: loops)
        }
    }

    /// Has the first loop call `body` at this interval from now on, between two passes. It must not block.
    package func every(milliseconds: UInt64, _ body: @escaping @Sendable () -> Void) {
        gauges.timer.withLock { $0 = .init(milliseconds: milliseconds, body: body) }
        gauges.hasTimer.store(true, ordering: .releasing)
        loops.first?.ring()
    }

    /// Stops accepting, and tells every client with GOAWAY to go elsewhere. Requests are answered until `shutDown`.
    package func beginDraining() {
        gauges.isDraining.store(true, ordering: .releasing)
        for loop in loops { loop.ring() }
    }

    /// The last step of a drain: connections whose protocol has no GOAWAY accept no more requests.
    package func endInput() {
        gauges.hasInputEnded.store(true, ordering: .releasing)
        for loop in loops {
            // The loop corrects this at the end of its next pass.
            loop.owesAnswers.store(true, ordering: .relaxed)
            loop.ring()
        }
    }

    /// Sets the status that health checks report. Requests are answered either way.
    package func setServing(_ isServing: Bool) {
        guard gauges.isServing.exchange(isServing, ordering: .releasing) != isServing else { return }
        for loop in loops { loop.ring() }
    }

    /// Whether responses are still pending. It is kept up to date only while the server drains.
    package var owesAnswers: Bool { loops.contains { $0.owesAnswers.load(ordering: .relaxed) } }

    /// The time that each loop has spent on anything but waiting for events.
    package var busySeconds: [Double] { loops.map { Double($0.busyNanoseconds.load(ordering: .relaxed)) / 1e9 } }

    /// A function that counts the iterations of each loop without taking a lock. It returns nil after the shutdown.
    package var passCounter: @Sendable () -> [Int]? {
        { [loops, gauges] in
            gauges.isStopping.load(ordering: .relaxed) ? nil : loops.map { $0.passCount.load(ordering: .relaxed) }
        }
    }

    private var loops: [LoopMailbox] {
        state.withLock { if case .running(_, let loops) = $0 { loops } else { [] } }
    }

    /// Closes all listeners and connections, and waits for the threads to exit. Does nothing the second time.
    package func shutDown() {
        gauges.isStopping.store(true, ordering: .releasing)
        state.withLock { state in
            guard case .running(let threads, let loops) = state else {
                state = .stopped
                return
            }
            for loop in loops { loop.ring() }
            for thread in threads { pthread_join(thread, nil) }
            // The last accepted connections may have been handed to a loop that had already exited.
            for loop in loops {
                loop.takeHandovers { connection in
                    Connection.destroy(connection)
                    gauges.connectionCount.subtract(1, ordering: .relaxed)
                }
            }
            state = .stopped
        }
    }
}
