internal import CLinux
internal import Glibc
internal import KVCore
internal import KVServerProtocol
internal import KVWire
internal import Logging
internal import Synchronization

/// One event loop of the server, on its own thread. This type only schedules the work, and delegates it to its
/// components.
///
/// An iteration of the loop is called a *pass*. It waits for epoll events, handles those of heartbeats and replication
/// at once, and queues the others. Then it runs the errands of sessions (`SessionLoop`), and callers take turns, for
/// about 2 ms together (`Scheduler`). Finally it flushes the requests for other nodes (`LoopDialer`) and the responses
/// that have become ready, runs the timers that are due, and frees the connections that were closed.
struct ServerLoop: ~Copyable {
    /// While several connections are busy, a pass polls again up to this many times before it ends, so that their
    /// writes share one message to each replica.
    private static let extraPollsMax = 3
    /// An idle loop wakes this often.
    private static let longestWaitMilliseconds: UInt64 = 1000
    /// A busy loop reviews its `HeapRoom` this often.
    private static let heapRoomMilliseconds: UInt64 = 10

    let mailbox: LoopMailbox
    /// This loop's connections to other nodes.
    private let dialer: LoopDialer
    private let configuration: ServerConfiguration
    private let gauges: ServerGauges
    private var dispatcher: RequestDispatcher
    private let reaper: ConnectionReaper
    private let sessions = SessionLoop()
    /// Only the first loop accepts connections.
    private var acceptor: Acceptor?
    /// The listeners at which connections wait. They are accepted after the round, because they may displace others.
    private var readyListeners: [Int] = []
    private var drain = LoopDrain()
    private var heapRoom = HeapRoom()
    /// The loop does not wake for this.
    private var heapRoomDueAt = LoopTime.zero
    /// Whether this is the first loop, and has yet to start the server's timer.
    private var awaitsTimer: Bool
    private var timerDueAt = LoopTime.max
    /// The answer to health checks that was last passed to the connections of other protocols (`PortSession`).
    private var isServing = true
    #if DEBUG
        private var invariants = ConnectionInvariants()
    #endif

    init(
        configuration: ServerConfiguration,
        logger: Logger,
        gauges: ServerGauges,
        mailbox: LoopMailbox,
        loops: [LoopMailbox],
        dialer: Dialer,
        acceptor: Acceptor?
    ) {
        self.configuration = configuration
        self.gauges = gauges
        self.mailbox = mailbox
        self.acceptor = acceptor
        awaitsTimer = mailbox === loops[0]
        let workspace = TLSWorkspace(budgetBytes: configuration.memoryBudgetBytes, loopCount: configuration.threadCount)
        let sockets = ClientSockets(
            configuration: configuration,
            logger: logger,
            gauges: gauges,
            epoll: mailbox.epoll,
            budget: ConnectionBudget(gauges, otherLoops: loops.filter { $0 !== mailbox }),
            workspace: workspace,
            nodeMark: NodeMark(bytes: Array(dialer.options.mark.utf8))
        )
        dispatcher = RequestDispatcher(sockets, configuration: configuration, mailbox: mailbox)
        reaper = ConnectionReaper(configuration, gauges)
        mailbox.claim()
        self.dialer = LoopDialer(dialer, mailbox: mailbox, workspace: workspace, isFirst: mailbox === loops[0])
        acceptor?.open()
    }

    // These are inlined, because a call would copy the loop.
    @inline(__always) private var clock: LoopClock { dispatcher.sockets.clock }
    @inline(__always) private var hasTurns: Bool { !dispatcher.sockets.scheduler.isEmpty }

    /// Runs until the server stops.
    mutating func run(handler: some RequestHandler) {
        var nextMaintenance = LoopTime.zero
        var pause = 0
        var roundEnd = StopwatchTime.zero
        var extraPolls = 0
        var accessRevision = handler.accessRevision

        while true {
            dispatcher.sockets.poll(timeoutMilliseconds: min(pause, waitMilliseconds(nextMaintenance)))
            handler.beginPass(now: clock.now)
            if mailbox.hasHandovers { takeHandovers(handler) }
            if gauges.isStopping.load(ordering: .acquiring) { return closeAll() }
            if extraPolls == 0 { roundEnd = clock.polledAt.later(byNanoseconds: Scheduler.roundNanoseconds) }
            let eventCount = dispatcher.sockets.events.count
            let hasServedNodes = handleEvents(handler)
            var now = clock.polledAt
            if hasTurns || sessions.hasErrands {
                if handler.holdsClientsBack() {
                    // The poll does not wait while turns are due.
                    usleep(500)
                } else {
                    let hasWorked = hasServedNodes || sessions.hasErrands
                    if sessions.hasErrands { now = dispatcher.runErrands(of: sessions, handler: handler) }
                    if hasTurns {
                        now = dispatcher.runRound(until: roundEnd, followsOtherWork: hasWorked, handler: handler)
                    }
                }
            }
            while let index = readyListeners.popLast() { acceptor?.accept(at: index, &dispatcher.sockets) }
            if eventCount > 1, extraPolls < Self.extraPollsMax, now < roundEnd, !hasTurns {
                extraPolls += 1
                pause = 0
                continue
            }
            extraPolls = 0
            if clock.passStart >= timerDueAt { runTimer() }
            pause = endPass(handler)
            if !dispatcher.sockets.slots.trials.isEmpty { AdmissionControl.checkTrials(&dispatcher.sockets, handler) }
            if !drain.isActive, gauges.isDraining.load(ordering: .acquiring) { beginDraining(handler) }
            if drain.isActive {
                let endsInput = gauges.hasInputEnded.load(ordering: .acquiring)
                let owesAnswers = drain.advance(&dispatcher.sockets, endsInput: endsInput)
                mailbox.owesAnswers.store(owesAnswers, ordering: .relaxed)
            }
            if clock.passStart >= nextMaintenance {
                // Under load, run maintenance at most once a millisecond. An idle loop runs it without a pause.
                nextMaintenance =
                    clock.passStart + UInt64(max(eventCount > 0 || hasTurns ? 1 : 0, handler.maintain(now: clock.now)))
                pause = endPass(handler)
                if exchange(&accessRevision, with: handler.accessRevision) != accessRevision {
                    reaper.findRevoked(in: &dispatcher.sockets, handler)
                }
            }
            if clock.passStart >= heapRoomDueAt { followLargeBuffers() }
            if clock.passStart >= dispatcher.sockets.nextDeadlineCheck { checkDeadlines(handler) }
            #if DEBUG
                invariants.check(dispatcher.sockets)
            #endif
            if dispatcher.sockets.table.hasClosed { dispatcher.sockets.freeClosed(reportingTo: handler) }
        }
    }

    /// Handles the events of other nodes, and queues those of clients.
    /// - Returns: whether it has done more than queue.
    @inline(__always)
    private mutating func handleEvents(_ handler: some RequestHandler) -> Bool {
        var hasWorked = false
        for index in 0..<dispatcher.sockets.events.count {
            let event = dispatcher.sockets.events[index]
            if Int64(bitPattern: event.data.u64) > LoopMailbox.lastToken {
                let connection = Connection.Pointer(bitPattern: UInt(event.data.u64))!
                // An earlier event of the same poll may have closed the connection.
                if connection.pointee.isClosed { continue }
                guard connection.pointee.schedule.isUrgent, !connection.pointee.schedule.isQueued else {
                    dispatcher.sockets.queue(connection, events: event.events)
                    continue
                }
                dispatcher.handleUrgent(connection, events: event.events, handler: handler)
            } else if LoopMailbox.firstListenerToken...LoopMailbox.lastToken ~= event.data.u64 {
                readyListeners.append(Int(event.data.u64 - LoopMailbox.firstListenerToken))
                continue
            } else {
                // A wake-up may evict connections, but cannot evict those whose requests are in the batch.
                dispatcher.answerBatch(handler: handler)
                handle(token: event.data.u64, events: event.events)
            }
            hasWorked = true
        }
        dispatcher.sockets.endEvents()
        dispatcher.answerBatch(handler: handler)
        return hasWorked
    }

    /// Lets the handler finish the pass, and sends its output to other nodes and to clients. The mailbox's wake-up has
    /// been cleared by now, so anything that arrives later wakes the loop again.
    /// - Returns: the longest time that the handler can wait for the next pass, in milliseconds.
    @inline(__always)
    private mutating func endPass(_ handler: some RequestHandler) -> Int {
        dialer.completeFailed(now: clock.passStart)
        mailbox.wantsPass = false
        mailbox.passCount.wrappingAdd(1, ordering: .relaxed)
        mailbox.busyNanoseconds.store(clock.busyNanoseconds, ordering: .relaxed)
        let pause = handler.endPass(now: clock.now)
        dialer.flush()
        if mailbox.hasDeferredResponses || !mailbox.lateFrames.runs.isEmpty { dispatcher.sendDeferredResponses() }
        return max(0, pause)
    }

    /// Handles an event of a dialled connection, or a wake-up.
    private mutating func handle(token: UInt64, events: UInt32) {
        if token >= LoopDialer.tokenBit { return dialer.handle(token: token, events: events) }
        mailbox.clearWakeup()
        Eviction.giveMemory(&dispatcher.sockets)
        noticeHealth()
        if awaitsTimer, gauges.hasTimer.load(ordering: .acquiring) {
            awaitsTimer = false
            timerDueAt = .zero
        }
    }

    private mutating func runTimer() {
        guard let timer = gauges.timer.withLock({ $0 }) else { return }
        timerDueAt = clock.passStart + timer.milliseconds
        timer.body()
    }

    private mutating func followLargeBuffers() {
        heapRoomDueAt = clock.passStart + Self.heapRoomMilliseconds
        let unusedBytes = gauges.unusedBytes.load(ordering: .relaxed) / configuration.threadCount
        heapRoom.follow(growthCount: LargeBuffers.growthCount, unusedBytes: unusedBytes, now: clock.passStart)
    }

    private func waitMilliseconds(_ nextMaintenance: LoopTime) -> Int {
        if hasTurns || mailbox.wantsPass || sessions.hasErrands { return 0 }
        let next = min(nextMaintenance, dispatcher.sockets.nextDeadlineCheck, dialer.nextPass, timerDueAt)
        return Int(min(next.milliseconds(since: clock.passStart), Self.longestWaitMilliseconds))
    }

    /// Adopts the connections that the acceptor has assigned to this loop.
    private mutating func takeHandovers(_ handler: some RequestHandler) {
        var arrived: [Connection.Pointer] = []
        mailbox.takeHandovers { arrived.append($0) }
        for connection in arrived {
            dispatcher.sockets.insert(connection)
            drain.noteNewConnection()
            let number = connection.pointee.protocolState.number
            let peer = BoundAddress(ofPeer: connection.pointee.socket)
            let age = connection.pointee.unread.noteAcceptance(of: connection.pointee.socket)
            handler.accepted(
                connection: number,
                from: peer?.host ?? "",
                ageMilliseconds: age,
                probe: connection.pointee.probe
            )
            guard let port = connection.pointee.port.take() else { continue }
            let context = SessionContext(
                connection: number,
                address: peer?.description ?? "",
                authenticator: handler.authenticator,
                meter: handler.meter,
                loop: sessions
            )
            let session = port.makeSession(context, configuration: configuration)
            session.setServing(isServing)
            connection.pointee.session = session
            dispatcher.sockets.scheduleDeadlineCheck(at: clock.passStart)
        }
    }

    /// Tells the port sessions if the node's health has changed.
    private mutating func noticeHealth() {
        guard exchange(&isServing, with: gauges.isServing.load(ordering: .acquiring)) != isServing else { return }
        dispatcher.sockets.forEachConnection { [isServing] sockets, connection in
            guard let session = connection.pointee.session else { return }
            session.setServing(isServing)
            sockets.finish(connection, session)
        }
    }

    private mutating func checkDeadlines(_ handler: some RequestHandler) {
        let now = clock.passStart
        acceptor?.resumeIfDue(at: now)
        dispatcher.sockets.resetDeadlineCheck(to: acceptor?.resumesAt ?? .max)
        reaper.checkDeadlines(of: &dispatcher.sockets, handler)
    }

    private mutating func beginDraining(_ handler: some RequestHandler) {
        handler.beginDraining()
        drain.begin(&dispatcher.sockets)
        acceptor?.close()
        acceptor = nil
    }

    private mutating func closeAll() {
        acceptor?.close()
        acceptor = nil
        dispatcher.sockets.closeAll()
    }
}
