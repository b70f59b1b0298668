internal import CLinux
internal import Glibc
internal import KVCore
internal import KVWire
internal import Logging
internal import Synchronization

/// One thread of the server: waits for its connections' events and handles each with one read, one batch and one
/// write, in buffers that all its connections share. Requests that come alone are read from several connections before
/// they are answered.
///
/// A connection is registered for reading or for writing, never for both: while it has unsent responses nothing more
/// is read from it. So a client that never reads costs one output limit, one response and one read. Only a
/// `PortSession` may ask to read ahead, within the memory budget.
struct ServerLoop: ~Copyable {
    let configuration: ServerConfiguration
    let logger: Logger
    let gauges: ServerGauges
    let mailbox: LoopMailbox
    /// All loops of the server.
    let loops: [LoopMailbox]
    /// Its connections to other nodes.
    let dialer: LoopDialer
    var clock: LoopClock
    /// The responses of the connection that is being handled; empty between two.
    let output = OutputBuffer(capacity: ServerLoop.bufferBytes)
    /// Read, and not answered yet; empty between two passes.
    var crossConnectionBatch = CrossConnectionBatch()
    private let input = UnsafeMutableRawBufferPointer.allocate(
        byteCount: ServerLoop.bufferBytes + CrossConnectionBatch.mostBytes,
        alignment: 64
    )
    /// The buffers that all connections with TLS share.
    let workspace: TLSWorkspace
    var connections: [Connection.Pointer] = []
    /// The same by their numbers.
    var connectionsByNumber: [UInt64: Connection.Pointer] = [:]
    /// Closed connections that the handler has not been told about yet.
    private var ended: [UInt64] = []
    var nextDeadlineCheck = LoopTime.max
    /// When the pass read its first requests; `.zero` = it has not yet.
    var firstReadAt = MonotonicTime.zero
    private var passEndedAt = MonotonicTime.zero
    /// The pass has lasted for more than a millisecond, or less while late answers wait for its end. It ends, and
    /// another one takes the events that are left.
    var isOverdue = false
    /// Connections with requests that are not short.
    var turns = TurnQueue()
    private let events = UnsafeMutableBufferPointer<epoll_event>.allocate(capacity: 256)
    private(set) var eventCount = 0
    /// When this pass's events arrived, in the loop's busy time.
    private(set) var eventsCameAt = BusyTime.zero
    var queue: LoadShedder
    /// How many connections wait for their clients to read, or for their turn.
    var waitingCount = 0
    /// The server's connection limit, and the part of it that is not reserved for other nodes and operators.
    let maxConnections: Int
    let unreservedConnections: Int
    /// Only in the loop that accepts.
    var acceptor: Acceptor?
    /// The connections on trial in reserved slots, the oldest first. They stay in the loop that accepts.
    var trials: [Connection.Pointer] = []
    /// What the sessions know of the node's health.
    var isServing = true
    private var isDraining = false
    /// Some connections are not told yet that the server is draining.
    private var owesGoAway = false

    static let bufferBytes = 256 << 10
    /// While several connections are busy, a pass looks for more events so often before it ends. Then their writes
    /// share one message to each replica.
    private static let extraPollsMax = 3
    /// An idle loop wakes this often.
    private static let longestWaitMilliseconds: UInt64 = 1000
    /// The period of the check for passed deadlines, which scans all connections.
    static let deadlineCheckMilliseconds: UInt64 = 100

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
        maxConnections = configuration.connectionLimit
        unreservedConnections = maxConnections - configuration.reservedLimit
        clock = LoopClock()
        workspace = TLSWorkspace(budgetBytes: configuration.memoryBudgetBytes, loopCount: configuration.threadCount)
        queue = LoadShedder(maxWaitMilliseconds: configuration.maxWaitMilliseconds)
        self.logger = logger
        self.gauges = gauges
        self.mailbox = mailbox
        self.loops = loops
        self.acceptor = acceptor
        mailbox.claim()
        self.dialer = LoopDialer(dialer, mailbox: mailbox, workspace: workspace, isFirst: mailbox === loops[0])
        acceptor?.open(on: mailbox.epoll)
    }

    deinit {
        input.deallocate()
        events.deallocate()
    }

    /// The free part of the read buffer. It is inlined, because a call would copy the loop.
    @inline(__always)
    var readBuffer: UnsafeMutableRawBufferPointer {
        UnsafeMutableRawBufferPointer(rebasing: input[crossConnectionBatch.byteCount...])
    }

    /// Runs until the server stops.
    mutating func run(handler: some RequestHandler) {
        var nextMaintenance = LoopTime.zero
        var pause = 0
        var nextEvent = 0
        var extraPolls = 0
        var accessRevision = handler.accessRevision

        while true {
            let lastPassStart = clock.passStart
            if nextEvent == eventCount {
                let busy = waitingCount > 0 ? clock.busyNow : nil
                eventCount = mailbox.epoll.wait(
                    events,
                    timeoutMilliseconds: min(pause, waitMilliseconds(nextMaintenance))
                )
                nextEvent = 0
                if let busy { clock.beginPass(after: busy) } else { clock.beginPass() }
                eventsCameAt = clock.busy
                handler.beginPass()
            } else {
                clock.beginPass()
            }
            if case let gap = clock.passStart.milliseconds(since: lastPassStart), gap >= LoadShedder.targetMilliseconds
            {
                // Unless the loop has slept in between, the last pass took that long.
                let hasSlept = extraPolls == 0 && nextEvent == 0 && clock.now > passEndedAt + 1
                if !hasSlept { handler.loopWasBusy(milliseconds: gap) }
            }
            firstReadAt = .zero
            isOverdue = false
            if mailbox.hasHandovers { takeHandovers(handler) }
            if gauges.isStopping.load(ordering: .acquiring) { return closeAll() }
            while nextEvent < eventCount && !isOverdue {
                let event = events[nextEvent]
                nextEvent += 1
                if Int64(bitPattern: event.data.u64) > LoopMailbox.lastToken {
                    let connection = Connection.Pointer(bitPattern: UInt(event.data.u64))!
                    handle(connection, events: event.events, handler: handler)
                } else {
                    // Accepting may close a connection, and none must be freed while its request is in the batch.
                    answerCrossConnectionBatch(handler: handler)
                    handle(token: event.data.u64, events: event.events)
                }
            }
            answerCrossConnectionBatch(handler: handler)
            if !turns.isEmpty { takeTurn(handler: handler) }
            if eventCount > 1, extraPolls < Self.extraPollsMax, !isOverdue, turns.isEmpty {
                (extraPolls, pause) = (extraPolls + 1, 0)
                continue
            }
            extraPolls = 0
            pause = endPass(handler)
            if !trials.isEmpty { judgeTrials(handler) }
            if !isDraining, gauges.isDraining.load(ordering: .acquiring) { beginDraining(handler) }
            if isDraining { drain() }
            if !ended.isEmpty { reportEnded(handler) }
            if clock.passStart >= nextMaintenance {
                // Under load, run maintenance at most once a millisecond. An idle loop runs it without a pause.
                nextMaintenance =
                    clock.passStart + UInt64(max(eventCount > 0 ? 1 : 0, handler.maintain(now: clock.now)))
                pause = endPass(handler)
                if exchange(&accessRevision, with: handler.accessRevision) != accessRevision { findRevoked(handler) }
            }
            if clock.passStart >= nextDeadlineCheck { checkDeadlines(handler) }
        }
    }

    /// Lets the handler finish the pass, and writes what it has for other nodes and for clients. That is after the
    /// alarm was silenced, so the alarm tells of whatever comes later.
    /// - Returns: in how many milliseconds at the latest the handler wants the next pass.
    @inline(__always)
    private mutating func endPass(_ handler: some RequestHandler) -> Int {
        dialer.completeFailed(now: clock.passStart)
        mailbox.wantsPass = false
        passEndedAt = clock.now
        let pause = handler.endPass(now: passEndedAt)
        dialer.flush()
        if mailbox.hasLateAnswers || !mailbox.lateFrames.runs.isEmpty { sendLateAnswers() }
        return max(0, pause)
    }

    /// Handles an event that does not belong to a client's connection.
    private mutating func handle(token: UInt64, events: UInt32) {
        switch token {
        case LoopDialer.tokenBit...: dialer.handle(token: token, events: events)
        case LoopMailbox.firstListenerToken...: accept(at: Int(token - LoopMailbox.firstListenerToken))
        default:
            mailbox.silenceAlarm()
            giveMemory()
            noticeHealth()
        }
    }

    private func waitMilliseconds(_ nextMaintenance: LoopTime) -> Int {
        if !turns.isEmpty || mailbox.wantsPass { return 0 }
        let next = min(nextMaintenance, nextDeadlineCheck, dialer.nextPass)
        return Int(min(next.milliseconds(since: clock.passStart), Self.longestWaitMilliseconds))
    }

    private mutating func takeHandovers(_ handler: some RequestHandler) {
        var arrived: [Connection.Pointer] = []
        mailbox.takeHandovers { arrived.append($0) }
        for connection in arrived {
            connection.pointee.index = connections.count
            connections.append(connection)
            connectionsByNumber[connection.pointee.protocolState.number] = connection
            expect(connection, by: connection.pointee.deadline)
            planDeadlineCheck(at: connection.pointee.acceptedAt + configuration.trialMilliseconds)
            if connection.pointee.trial != .none { trials.append(connection) }
            let number = connection.pointee.protocolState.number
            handler.accepted(connection: number, from: BoundAddress(ofPeer: connection.pointee.socket)?.host ?? "")
            guard let port = connection.pointee.port.take() else { continue }
            let session = port.makeSession(
                connection: number,
                authenticator: handler.authenticator,
                configuration: configuration
            )
            session.setServing(isServing)
            connection.pointee.session = session
            planDeadlineCheck(at: clock.passStart)
        }
        // Only after this pass's events: it may end a connection that has one.
        owesGoAway = owesGoAway || isDraining && !arrived.isEmpty
    }

    private mutating func reportEnded(_ handler: some RequestHandler) {
        for number in ended { handler.ended(connection: number) }
        ended.removeAll(keepingCapacity: true)
    }

    private mutating func beginDraining(_ handler: some RequestHandler) {
        handler.beginDraining()
        isDraining = true
        owesGoAway = true
        acceptor?.close()
        acceptor = nil
    }

    private mutating func drain() {
        if exchange(&owesGoAway, with: false) {
            forEachConnection { loop, connection in if !connection.pointee.knowsDraining { loop.sayGoAway(connection) }
            }
        }
        let isOwed = connections.contains { connection in
            guard connection.pointee.phase == .open else { return false }
            return connection.pointee.protocolState.owedCount > 0 || connection.pointee.session?.hasOpenCalls == true
        }
        mailbox.owesAnswers.store(isOwed, ordering: .relaxed)
    }

    /// - Parameter body: may close any connection. Then it may meet another one twice.
    mutating func forEachConnection(_ body: (inout ServerLoop, Connection.Pointer) -> Void) {
        // Backwards: a connection that is closed is replaced by the last in the list.
        for index in connections.indices.reversed() where index < connections.count { body(&self, connections[index]) }
    }

    private mutating func closeAll() {
        acceptor?.close()
        acceptor = nil
        while let connection = connections.last { close(connection) }
    }

    private mutating func checkDeadlines(_ handler: some RequestHandler) {
        acceptor?.resumeIfDue(at: clock.passStart, on: mailbox.epoll)
        nextDeadlineCheck = acceptor?.resumesAt ?? .max
        forEachConnection { loop, connection in loop.checkDeadline(of: connection, handler) }
    }

    private mutating func checkDeadline(of connection: Connection.Pointer, _ handler: some RequestHandler) {
        if connection.pointee.isAnonymous, staysAnonymous(connection, handler), hasOverstayed(connection) {
            return close(connection)
        }
        let deadline = connection.pointee.deadline
        if deadline != .zero && deadline <= clock.passStart {
            let isMidway = !connection.pointee.input.isEmpty || !connection.pointee.output.isEmpty
            if isMidway { gauges.endedForRate.add(1, ordering: .relaxed) }
            return close(connection)
        }
        expect(connection, by: deadline)
        guard let session = connection.pointee.session else { return }
        if connection.pointee.nextStallCheck <= clock.passStart { return endStalledCalls(of: connection, session) }
        planDeadlineCheck(at: connection.pointee.nextStallCheck)
    }

    /// Sets the time at which `connection` is closed. `.zero` = never.
    mutating func expect(_ connection: Connection.Pointer, by deadline: LoopTime) {
        connection.pointee.deadline = deadline
        if deadline != .zero { planDeadlineCheck(at: deadline) }
    }

    mutating func planDeadlineCheck(at deadline: LoopTime) {
        if deadline >= nextDeadlineCheck { return }
        nextDeadlineCheck = max(deadline, clock.passStart + Self.deadlineCheckMilliseconds)
    }

    /// Ends a connection at once and frees it.
    mutating func close(_ connection: Connection.Pointer) {
        gauges.heldBytes.subtract(connection.pointee.chargedBytes, ordering: .relaxed)
        if connection.pointee.isAnonymous {
            gauges.anonymousCount.subtract(1, ordering: .relaxed)
            workspace.endHandshake(of: connection.pointee.protocolState.number)
        }
        if connection.pointee.interest != Epoll.readable { waitingCount -= 1 }
        turns.remove(connection)
        if connection.pointee.trial != .none { trials.removeAll { $0 == connection } }
        // This pass may still have an event of the connection. Turn it into a harmless event of the alarm.
        let token = UInt64(UInt(bitPattern: connection))
        // With ThreadSanitizer, Swift 6.3 crashes on a write through the property itself.
        let events = events
        for index in 0..<eventCount where events[index].data.u64 == token {
            events[index].data.u64 = LoopMailbox.alarmToken
        }
        let index = connection.pointee.index
        let last = connections.removeLast()
        if last != connection {
            connections[index] = last
            last.pointee.index = index
        }
        connectionsByNumber[connection.pointee.protocolState.number] = nil
        ended.append(connection.pointee.protocolState.number)
        // Closing alone leaves it in the epoll while another process refers to the socket, as a new child does.
        mailbox.epoll.remove(connection.pointee.socket)
        Connection.destroy(connection)
        gauges.connectionCount.subtract(1, ordering: .relaxed)
    }
}
