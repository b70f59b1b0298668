internal import KVCore
internal import KVMetadata
internal import KVServerProtocol
internal import KVWire
internal import Synchronization

/// Turns the bytes of an event loop's connections into calls of the `RequestHandler`, and routes the responses back.
///
/// A connection is read only when the `Scheduler` gives it a *turn*, unless it carries heartbeats or replication. Short
/// requests, such as Get and Set, are then answered at once. Long ones, such as Scan, take many turns. A response that
/// is not ready when the handler returns, such as that of a replicated write, is *late*: it arrives through the loop's
/// mailbox.
struct RequestDispatcher: ~Copyable {
    /// A frame longer than this is read directly into its connection's own buffer.
    private static let largeFrameBytes = 64 << 10
    /// An incomplete frame longer than this is not copied to the shared buffer and back with each read.
    private static let smallRestBytes = 4096
    /// The initial capacity of the buffer for a long response.
    private static let partialBytes = 32 << 10
    /// The length of a long response's turns. They are short, because they go on for as long as the loop has no other
    /// work, and a request that arrives meanwhile must wait.
    private static let stepsNanoseconds: UInt64 = 50_000
    /// The connection whose turn completes another such span of the loop's time is charged with it.
    private static let sampleNanoseconds: UInt64 = 5_000_000
    /// How often a busy loop asks the handler for the last stall.
    private static let stallCheckNanoseconds: UInt64 = 1_000_000

    var sockets: ClientSockets

    private let outputLimitBytes: Int
    private let frameTimeoutMilliseconds: UInt64
    private let mailbox: LoopMailbox
    /// The turn of the connection that is being served.
    private var turn = Turn.endless
    private var unchargedNanoseconds: UInt64 = 0
    private var stallEnd = MonotonicTime.zero
    private var nextStallCheck = StopwatchTime.zero
    /// Takes the requests of a session.
    private let requests = UnsafeMutableBufferPointer<RequestFrame>.allocate(capacity: ServerConnection.batchLimit)

    init(_ sockets: consuming ClientSockets, configuration: ServerConfiguration, mailbox: LoopMailbox) {
        self.sockets = sockets
        self.mailbox = mailbox
        outputLimitBytes = configuration.outputLimitBytes
        frameTimeoutMilliseconds = configuration.frameTimeoutMilliseconds
    }

    deinit { requests.deallocate() }

    // MARK: Turns

    /// Handles an epoll event of another node's connection for heartbeats or replication.
    mutating func handleUrgent(_ connection: Connection.Pointer, events: UInt32, handler: some RequestHandler) {
        turn = .endless
        connection.pointee.protocolState.shedding = .none
        handle(connection, events: events, handler: handler)
    }

    /// Lets callers take turns, until none waits or the time is up.
    /// - Parameter followsOtherWork: whether the loop has served other nodes since it polled.
    /// - Returns: the time at which the round has ended.
    mutating func runRound(until end: StopwatchTime, followsOtherWork: Bool, handler: some RequestHandler)
        -> StopwatchTime
    {
        var now = followsOtherWork ? SteadyClock.stopwatch : sockets.clock.polledAt
        // However long other nodes have taken, clients get one turn.
        var isFirst = true
        var followsOtherWork = followsOtherWork
        let end = max(end, sockets.scheduler.beginRound(now: now, polledAt: sockets.clock.polledAt))
        while isFirst || now < end, sockets.scheduler.beginTurn(now: now, followsOtherWork: followsOtherWork) {
            while let (connection, shedding) = sockets.scheduler.beginConnection(
                now: now,
                lastViewChange: handler.lastViewChange
            ) {
                let refusals = Overload.count.load(ordering: .relaxed)
                connection.pointee.protocolState.shedding = shedding
                let number = connection.pointee.protocolState.number
                if now >= nextStallCheck {
                    stallEnd = handler.lastStallEnd
                    nextStallCheck = now.later(byNanoseconds: Self.stallCheckNanoseconds)
                }
                serve(connection, handler: handler)
                // The turn's last request need not wait for others.
                if !sockets.scheduler.mayGoOn { answerBatch(handler: handler) }
                let start = exchange(&now, with: SteadyClock.stopwatch)
                charge(now.nanoseconds(since: start), to: number, handler)
                let hasRefused = Overload.count.load(ordering: .relaxed) != refusals
                sockets.scheduler.endConnection(now: now, hasRefused: hasRefused)
            }
            if sockets.batch.count > 0 {
                answerBatch(handler: handler)
                now = SteadyClock.stopwatch
            }
            sockets.scheduler.endTurn(now: now)
            isFirst = false
            followsOtherWork = true
        }
        sockets.scheduler.endRound(now: now)
        return now
    }

    @inline(__always)
    private mutating func charge(_ nanoseconds: UInt64, to connection: UInt64, _ handler: some RequestHandler) {
        unchargedNanoseconds += min(nanoseconds, Scheduler.maxChargeNanoseconds)
        guard unchargedNanoseconds >= Self.sampleNanoseconds else { return }
        let rest = unchargedNanoseconds % Self.sampleNanoseconds
        handler.charge(nanoseconds: exchange(&unchargedNanoseconds, with: rest) - rest, to: connection)
    }

    @inline(__always)
    private mutating func serve(_ connection: Connection.Pointer, handler: some RequestHandler) {
        turn = sockets.scheduler.turn
        let batchCount = sockets.batch.count
        let wasAnonymous = connection.pointee.isAnonymous
        let events = sockets.takeEvents(of: connection)
        if connection.pointee.readAhead.isActive || stallEnd > connection.pointee.readAhead.end,
            ReadAheadTurn.take(connection, stallEnd: stallEnd, &sockets, handler)
        {
            return
        }
        handle(connection, events: events, handler: handler)
        // A batch has no request that changes who the caller is.
        guard wasAnonymous || sockets.batch.count <= batchCount else { return }
        AdmissionControl.updateAccount(of: connection, &sockets, handler)
    }

    /// Does a connection's work, with at most one read.
    private mutating func handle(_ connection: Connection.Pointer, events: UInt32, handler: some RequestHandler) {
        if connection.pointee.interest != Epoll.readable {
            if events & Epoll.broken != 0 { return sockets.close(connection) }
            if connection.pointee.awaitsTurn, connection.pointee.output.isEmpty, connection.pointee.phase == .open {
                return advanceLongRequest(connection, handler: handler)
            }
            sockets.sendBacklog(connection)
        }
        if let session = connection.pointee.session {
            handle(connection, session, events: events, handler: handler)
        } else if connection.pointee.interest != Epoll.readable {
            let isReady = connection.pointee.output.isEmpty && !connection.pointee.awaitsTurn
            guard isReady, connection.pointee.hasWaitingFrames, !connection.pointee.isPaused else {
                return sockets.rearm(connection)
            }
            handleWaiting(connection, handler: handler)
        } else if connection.pointee.phase == .lingering {
            if sockets.receive(connection, into: sockets.readBuffer, handler: handler) != nil { return }
        } else if connection.pointee.isAnonymous && AdmissionControl.staysAnonymous(connection, &sockets, handler) {
            readAnonymous(connection, handler: handler)
        } else if readsDirectly(connection) {
            readLargeFrame(connection, handler: handler)
        } else {
            read(connection, handler: handler)
        }
    }

    // MARK: Reading requests

    /// Reads into the loop's shared buffer, after any incomplete frame that the previous read left.
    private mutating func read(_ connection: Connection.Pointer, handler: some RequestHandler) {
        let buffer = sockets.readBuffer
        let rest = connection.pointee.input.count
        if rest > 0 { buffer.copyMemory(from: connection.pointee.input.bytes) }
        let room = UnsafeMutableRawBufferPointer(rebasing: buffer[rest...])
        guard let arrived = sockets.receive(connection, into: room, handler: handler) else { return }
        let bytes = UnsafeRawBufferPointer(start: buffer.baseAddress, count: rest + arrived)
        if sockets.addToBatch(bytes, of: connection) {
            if sockets.batch.isFull { answerBatch(handler: handler) }
        } else {
            answerRead(bytes, of: connection, handler: handler)
        }
    }

    /// Like `read`, but outside the cross-connection batch, so that an anonymous client can be evicted at any time.
    @inline(never)
    private mutating func readAnonymous(_ connection: Connection.Pointer, handler: some RequestHandler) {
        let room = sockets.anonymousReadBuffer(of: connection)
        guard let arrived = sockets.receive(connection, into: room, handler: handler) else { return }
        connection.pointee.input.append(UnsafeRawBufferPointer(rebasing: room[..<arrived]))
        handleWaiting(connection, handler: handler)
    }

    private func readsDirectly(_ connection: Connection.Pointer) -> Bool {
        let held = connection.pointee.input.count
        return held >= FrameHeader.byteCount
            && (connection.pointee.bytesNeeded > Self.largeFrameBytes || held > Self.smallRestBytes)
    }

    /// Reads into the connection's own buffer. That grows as bytes arrive, so a header alone cannot reserve much.
    private mutating func readLargeFrame(_ connection: Connection.Pointer, handler: some RequestHandler) {
        let needed = connection.pointee.bytesNeeded
        let held = connection.pointee.input.count
        let slack = connection.pointee.tls == nil ? 0 : TLSLayer.slackBytes
        if connection.pointee.input.room.count <= slack {
            connection.pointee.input.reserve(min(needed, max(2 * held, Self.largeFrameBytes)) + slack)
        }
        guard sockets.chargeMemory(of: connection) else { return Eviction.evict(connection, &sockets) }
        let room = connection.pointee.input.room
        let wanted = UnsafeMutableRawBufferPointer(rebasing: room[..<min(room.count, needed - held + slack)])
        guard let arrived = sockets.receive(connection, into: wanted, handler: handler) else { return }
        connection.pointee.input.commit(arrived)
        if needed > Self.largeFrameBytes { connection.pointee.largeFrameReadAt = sockets.clock.passStart }
        if connection.pointee.input.count < needed {
            sockets.extendDeadline(of: connection, for: arrived, stallTimeout: frameTimeoutMilliseconds)
            sockets.offerReadAhead(connection)
        } else {
            handleWaiting(connection, handler: handler)
        }
    }

    // MARK: Short requests

    /// Answers the single requests that were collected from several connections.
    mutating func answerBatch(handler: some RequestHandler) {
        guard sockets.batch.count > 0 else { return }
        defer { sockets.clearBatch() }
        // The clock is read after the last request arrived, so the time is valid for all of them.
        let now = sockets.clock.now
        // `Unmanaged` avoids the retain and release of the buffer that the compiler would add, because the closure
        // mutates `self`.
        Unmanaged.passUnretained(sockets.output)._withUnsafeGuaranteedRef { output in
            handler.handleEach(sockets.batch.requests, now: now, output: output) { index, lateBytes in
                let connection = sockets.batch[index].connection
                if !connection.pointee.input.isEmpty { connection.pointee.input.clear() }
                if output.count == 0 {
                    connection.pointee.protocolState.owedCount += 1
                    connection.pointee.owe(answers: 1, to: sockets.batch[index].bytes, lateBytes: lateBytes)
                    return sockets.finish(connection)
                }
                sockets.finish(connection)
            }
        }
    }

    /// Answers the complete frames in `bytes`, and copies the rest to the connection's own buffer.
    private mutating func answerRead(
        _ bytes: UnsafeRawBufferPointer,
        of connection: Connection.Pointer,
        handler: some RequestHandler
    ) {
        let progress = answer(bytes, of: connection, handler: handler)
        if progress.consumed < bytes.count {
            connection.pointee.input.replace(with: UnsafeRawBufferPointer(rebasing: bytes[progress.consumed...]))
            if progress.consumed > 0 { connection.pointee.beginFrame() }
        } else if !connection.pointee.input.isEmpty {
            connection.pointee.input.clear()
        }
        sockets.finish(connection, progress)
    }

    /// Answers the complete frames in the connection's own buffer.
    private mutating func handleWaiting(_ connection: Connection.Pointer, handler: some RequestHandler) {
        let progress = answer(connection.pointee.input.bytes, of: connection, handler: handler)
        AdmissionControl.checkCredentials(of: connection, &sockets, handler)
        connection.pointee.input.consume(progress.consumed)
        if progress.consumed > 0 { connection.pointee.beginFrame() }
        sockets.finish(connection, progress)
    }

    private mutating func answer(
        _ bytes: UnsafeRawBufferPointer,
        of connection: Connection.Pointer,
        handler: some RequestHandler
    ) -> ServerConnection.Progress {
        // Read the clock after the bytes have arrived. With an earlier time, a request could see a key that had already
        // expired when the request was sent.
        let now = sockets.clock.now
        let owedCount = connection.pointee.protocolState.owedCount
        let progress = connection.pointee.protocolState.receive(
            bytes,
            handler: handler,
            now: now,
            turn: turn,
            outputLimit: outputLimitBytes,
            output: sockets.output
        )
        let answers = connection.pointee.protocolState.owedCount - owedCount
        if answers > 0 {
            let lateBytes = exchange(&connection.pointee.protocolState.lateBytes, with: 0)
            let requests = UnsafeRawBufferPointer(rebasing: bytes[..<progress.consumed])
            connection.pointee.owe(answers: answers, to: requests, lateBytes: lateBytes)
        }
        return progress
    }

    // MARK: Connections of other protocols

    /// Does the work of a connection whose bytes a `PortSession` translates.
    @inline(never)
    private mutating func handle(
        _ connection: Connection.Pointer,
        _ session: any PortSession,
        events: UInt32,
        handler: some RequestHandler
    ) {
        let interest = connection.pointee.interest
        var readAt: MonotonicTime?
        // A session that waits to write is read only if the socket is readable but not writable: sending comes first.
        if interest == Epoll.readable || interest & events == Epoll.readable {
            let room = connection.pointee.isAnonymous ? sockets.anonymousReadBuffer(of: connection) : sockets.readBuffer
            guard let arrived = sockets.receive(connection, into: room, handler: handler) else { return }
            let arrival = Arrival(
                time: connection.pointee.protocolState.arrivedAt,
                hasMore: connection.pointee.hasUnread
            )
            let now = sockets.clock.now
            readAt = now
            session.receive(UnsafeRawBufferPointer(rebasing: room[..<arrived]), arrival, now: now)
            AdmissionControl.checkCredentials(of: connection, &sockets, handler)
        }
        if connection.pointee.isOnTrial && !connection.pointee.isAnonymous {
            AdmissionControl.concludeTrial(connection, &sockets)
            guard connection.pointee.phase == .open else { return }
        }
        if connection.pointee.output.isEmpty { execute(connection, session, handler, now: readAt ?? sockets.clock.now) }
        AdmissionControl.checkCredentials(of: connection, &sockets, handler)
        for id in session.takeCancelled() { handler.cancel(id, of: connection.pointee.protocolState.number) }
        sockets.finish(connection, session)
    }

    /// Passes the session's short requests to the handler in batches, up to the first long request.
    private mutating func execute(
        _ connection: Connection.Pointer,
        _ session: any PortSession,
        _ handler: some RequestHandler,
        now: MonotonicTime
    ) {
        let shedding = connection.pointee.protocolState.shedding
        let turn = turn
        let requests = requests
        while !connection.pointee.isPaused && !connection.pointee.awaitsTurn {
            let ready = requests[..<session.peekRequests(into: requests, now: now, turn: turn)]
            guard let first = ready.first, AdmissionControl.isTurnOfCaller(of: connection, &sockets, handler) else {
                return
            }
            let count =
                first.method.isSimple
                ? ready.firstIndex { !$0.method.isSimple || shedding.refuses($0) } ?? ready.count
                : first.method.isShort && !shedding.refuses(first) ? 1 : 0
            let taken: Int
            if count > 0 {
                let batch = UnsafeBufferPointer(rebasing: requests[..<count])
                let lateCount = handler.lateCount
                taken = handler.handle(batch, now: now, outputLimit: outputLimitBytes, output: sockets.output)
                let answers = handler.lateCount - lateCount
                if answers > 0 {
                    let waitingCount = batch[..<taken].count { $0.method.mayWait }
                    let bytes = batch[..<taken].reduce(0) { $0 + ($1.method.mayWait ? 0 : $1.payload.count) }
                    connection.pointee.protocolState.owedCount += answers
                    connection.pointee.owe(answers: answers - waitingCount, bytes: bytes + handler.lateBytes)
                }
            } else if shedding.refuses(first) {
                taken = ready.firstIndex { !shedding.refuses($0) } ?? ready.count
                for request in ready[..<taken] { Overload.refuse(request.requestID, to: sockets.output) }
            } else {
                connection.pointee.awaitsTurn = true
                return
            }
            session.removeRequests(taken)
            sockets.deliverOutput(to: session)
            // Refusals go on beyond the turn, as at the native port, so that newer calls need not wait for them.
            guard count > 0, turn.isOver else { continue }
            // What the client sends after a slow reply must not seem to have waited for it.
            return sockets.checkUnread(of: connection)
        }
    }

    // MARK: Errands

    /// Runs the errands of sessions for at most the length of a turn. Returns the time at which it has stopped.
    @inline(never)
    mutating func runErrands(of sessions: SessionLoop, handler: some RequestHandler) -> StopwatchTime {
        var now = SteadyClock.stopwatch
        let end = now.later(byNanoseconds: Scheduler.turnNanoseconds)
        while now < end, let errand = sessions.takeErrand() {
            let start = now
            switch errand {
            case .run(let work):
                work()
                now = SteadyClock.stopwatch
            case .wake(let number):
                if let connection = sockets.table[number] { wake(connection, handler: handler) }
                now = SteadyClock.stopwatch
                charge(now.nanoseconds(since: start), to: number, handler)
            }
        }
        return now
    }

    private mutating func wake(_ connection: Connection.Pointer, handler: some RequestHandler) {
        guard let session = connection.pointee.session else { return }
        if let request = session.takeSharedRequest() {
            let lateCount = handler.lateCount
            let now = sockets.clock.now
            requests.initializeElement(at: 0, to: request)
            let batch = UnsafeBufferPointer(rebasing: requests[..<1])
            _ = handler.handle(batch, now: now, outputLimit: outputLimitBytes, output: sockets.output)
            connection.pointee.protocolState.owedCount += handler.lateCount - lateCount
        }
        for id in session.takeCancelled() { handler.cancel(id, of: connection.pointee.protocolState.number) }
        sockets.finish(connection, session)
    }

    // MARK: Long requests

    @inline(never)
    private mutating func advanceLongRequest(_ connection: Connection.Pointer, handler: some RequestHandler) {
        let lateCount = handler.lateCount
        let isWhole =
            connection.pointee.incrementalResponse == nil
            ? beginAnswer(connection, handler: handler) : continueAnswer(connection)
        guard isWhole else { return sockets.requeue(connection) }
        connection.pointee.awaitsTurn = false
        if handler.lateCount > lateCount {
            connection.pointee.protocolState.owedCount += 1
            connection.pointee.owe(answers: 1, bytes: handler.lateBytes)
        }
        if let session = connection.pointee.session { return sockets.finish(connection, session) }
        sockets.sendOutput(connection)
        sockets.sendBacklog(connection)
        sockets.finish(connection)
    }

    /// Starts the connection's next request. Returns false if its response needs further turns.
    private mutating func beginAnswer(_ connection: Connection.Pointer, handler: some RequestHandler) -> Bool {
        let rest =
            if let session = connection.pointee.session { begin(session, handler) } else { begin(connection, handler) }
        guard let rest else { return true }
        connection.pointee.incrementalResponse = rest
        connection.pointee.partialAnswer = OutputBuffer(capacity: Self.partialBytes)
        return false
    }

    /// Starts the first request in the connection's buffer. Returns the remaining work, if there is any.
    private func begin(_ connection: Connection.Pointer, _ handler: some RequestHandler) -> (any IncrementalResponse)? {
        let begun = connection.pointee.protocolState.begin(
            connection.pointee.input.bytes,
            handler: handler,
            now: sockets.clock.now,
            output: sockets.output
        )
        connection.pointee.input.consume(begun.consumed)
        if begun.method == .getStatus, connection.pointee.isOnTrial {
            connection.pointee.admission.admitAsGuest()
            connection.pointee.deadline = .zero
        }
        return begun.rest
    }

    /// Starts the session's next request. Returns the remaining work, if there is any.
    private func begin(_ session: any PortSession, _ handler: some RequestHandler) -> (any IncrementalResponse)? {
        withUnsafeTemporaryAllocation(of: RequestFrame.self, capacity: 1) { requests in
            let count = session.peekRequests(into: requests, now: sockets.clock.now, turn: turn)
            guard count == 1, !requests[0].method.isShort else { return nil }
            defer { session.removeRequests(1) }
            return handler.begin(requests[0], now: sockets.clock.now, output: sockets.output)
        }
    }

    /// Runs the steps of one turn. Returns whether the response is complete.
    private mutating func continueAnswer(_ connection: Connection.Pointer) -> Bool {
        guard let answer = connection.pointee.incrementalResponse, let partial = connection.pointee.partialAnswer else {
            return true
        }
        // On a busy loop, a copy would otherwise advance by only one step in each pass.
        let usesWholeTurn = connection.pointee.schedule.callerID == .nodes && !sockets.scheduler.isEmpty
        let steps =
            usesWholeTurn ? turn : Turn(until: SteadyClock.stopwatch.later(byNanoseconds: Self.stepsNanoseconds))
        while !answer.step(now: sockets.clock.now, output: partial) { if steps.isOver { return false } }
        connection.pointee.incrementalResponse = nil
        connection.pointee.partialAnswer = nil
        if let session = connection.pointee.session {
            session.deliver(partial.bytes)
        } else {
            connection.pointee.output.append(from: partial)
        }
        return true
    }

    // MARK: Late responses

    /// Sends the responses that have arrived in the mailbox, with one write for each connection.
    mutating func sendDeferredResponses() {
        let late = mailbox.lateFrames
        defer { late.removeAll() }
        if mailbox.hasDeferredResponses {
            for answer in mailbox.takeDeferredResponses() {
                answer.frames.withUnsafeBytes { late.append($0, to: answer.connection) }
            }
        }
        late.sort()
        var next = 0
        while next < late.runs.count {
            let number = late.runs[next].connection
            let connection = sockets.table[number]
            var count = 0
            while next < late.runs.count, late.runs[next].connection == number {
                let run = late.runs[next]
                if connection != nil { sockets.output.append(.init(rebasing: late.bytes.bytes[run.start..<run.end])) }
                count += run.count
                next += 1
            }
            guard let connection else { continue }
            connection.pointee.endInFlightRequest(answers: count)
            // A closing connection has already been given its last frame.
            if connection.pointee.phase != .open {
                sockets.output.clear()
            } else if let session = connection.pointee.session {
                sockets.finish(connection, session)
            } else {
                sockets.finish(connection)
            }
        }
    }
}
