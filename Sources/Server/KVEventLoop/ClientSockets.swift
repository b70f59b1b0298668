internal import CLinux
internal import Glibc
internal import KVCore
internal import KVMetadata
internal import KVServerProtocol
internal import KVTLS
internal import KVWire
internal import Logging
internal import Synchronization

/// The client connections of one event loop as streams of bytes. This type reads, writes and closes them, and keeps
/// their epoll registrations, deadlines and memory charges up to date. It does not interpret requests.
/// `AdmissionControl`, `Eviction`, `ReadAheadTurn` and `TLSTransport` do the other work on these connections. They have
/// no state, so that calling them costs a request no reference counting.
///
/// A connection is registered for reading or for writing, never for both: while it has unsent responses, nothing more
/// is read from it. So a client that never reads ties up at most `outputLimitBytes`, one more response and the bytes of
/// one read. Only a `PortSession` and a `ReadAhead` after a stall may read more, within the memory budget.
///
/// Any function that reads, sends or charges memory may close a connection. Callers need not check for that: sending,
/// charging and rearming ignore a closed connection, and it is freed only at the end of the pass. But its own buffers
/// are released at once, so a pointer into them must not be used after such a call.
///
/// A *pass* is one iteration of the event loop. A *turn* is the time that the `Scheduler` gives a connection. A
/// *session* translates another protocol, such as gRPC or Redis. A *reserved slot* is a place within the connection
/// limit that is kept for other nodes and operators.
struct ClientSockets: ~Copyable {
    static let bufferBytes = 256 << 10
    /// The size of one read from a client that has not authenticated yet.
    static let anonymousBytes = 4096
    /// How often the loop looks into a socket that no poll watches.
    private static let unwatchedMilliseconds: UInt64 = 250

    /// The responses for the connection that is being handled. It is emptied before the next connection is handled.
    let output = OutputBuffer(capacity: ClientSockets.bufferBytes)
    private(set) var clock = LoopClock()
    private(set) var events = ReadyEvents()
    private(set) var table = ConnectionTable()
    var slots: ConnectionSlots
    var scheduler: Scheduler
    /// Requests at the start of the read buffer that have not been answered yet. It is empty between two turns.
    private(set) var batch = CrossConnectionBatch()
    private(set) var nextDeadlineCheck = LoopTime.max
    /// The shortest interval between two deadline checks, each of which scans all connections.
    var deadlineCheckMilliseconds: UInt64 = 100

    private let configuration: ServerConfiguration
    let logger: Logger
    let gauges: ServerGauges
    private let epoll: Epoll
    let budget: ConnectionBudget
    let workspace: TLSWorkspace
    private let input = UnsafeMutableRawBufferPointer.allocate(
        byteCount: ClientSockets.bufferBytes + CrossConnectionBatch.mostBytes,
        alignment: 64
    )
    let nodeMark: NodeMark

    init(
        configuration: ServerConfiguration,
        logger: Logger,
        gauges: ServerGauges,
        epoll: Epoll,
        budget: ConnectionBudget,
        workspace: TLSWorkspace,
        nodeMark: NodeMark
    ) {
        self.configuration = configuration
        self.logger = logger
        self.gauges = gauges
        self.epoll = epoll
        self.budget = budget
        self.workspace = workspace
        self.nodeMark = nodeMark
        slots = ConnectionSlots(configuration, gauges)
        scheduler = Scheduler(
            maxWaitMilliseconds: configuration.maxWaitMilliseconds,
            loopCount: configuration.threadCount
        )
    }

    deinit { input.deallocate() }

    // MARK: Events

    /// Waits for new events, and begins a pass of the loop.
    @inline(__always)
    mutating func poll(timeoutMilliseconds: Int) {
        let connectionCount = table.all.count
        clock.beginPass(timeoutMilliseconds: timeoutMilliseconds) { [epoll] in
            events.wait(on: epoll, connectionCount: connectionCount, timeoutMilliseconds: $0)
            return events.count
        }
    }

    mutating func endEvents() { events.removeAll() }

    /// Keeps a connection's epoll events for its turn.
    @inline(__always)
    mutating func queue(_ connection: Connection.Pointer, events: UInt32) {
        connection.pointee.events |= events
        if events & Epoll.readable != 0 { connection.pointee.unread.noteEvent(since: clock.eventsSince) }
        if connection.pointee.schedule.isQueued { return parkIfLate(connection) }
        if connection.pointee.admission.hasNodeMark == nil { AdmissionControl.checkNodeMark(connection, &self) }
        scheduler.request(turnFor: connection, now: clock.passStart)
    }

    /// Epoll reports a queued connection in every pass. For a long wait it is cheaper to switch that off and on again.
    @inline(never)
    private func parkIfLate(_ connection: Connection.Pointer) {
        let waited = clock.passStart.milliseconds(since: connection.pointee.schedule.queuedAt)
        guard waited >= Scheduler.longWaitMilliseconds, !connection.pointee.isParked else { return }
        if connection.pointee.isWatched { connection.pointee.unread.noteWatched(clock) }
        connection.pointee.isParked = true
        epoll.modify(connection.pointee.socket, events: Epoll.quiet, token: UInt64(UInt(bitPattern: connection)))
    }

    /// Returns the events that have waited for the connection's turn.
    @inline(__always)
    func takeEvents(of connection: Connection.Pointer) -> UInt32 {
        if connection.pointee.isParked {
            connection.pointee.unread.check(connection.pointee.socket)
            register(connection)
        }
        return exchange(&connection.pointee.events, with: 0)
    }

    private func register(_ connection: Connection.Pointer) {
        connection.pointee.isParked = false
        let token = UInt64(UInt(bitPattern: connection))
        epoll.modify(connection.pointee.socket, events: connection.pointee.interest, token: token)
    }

    /// Queues a connection whose long response needs another turn.
    mutating func requeue(_ connection: Connection.Pointer) {
        guard chargeMemory(of: connection) else { return Eviction.evict(connection, &self) }
        if connection.pointee.isClosed { return }
        scheduler.request(turnFor: connection, now: clock.passStart)
    }

    /// Queues the connection if it has work, and otherwise registers it with epoll for the event that it needs next.
    /// Also sets its deadline.
    mutating func rearm(_ connection: Connection.Pointer) {
        if connection.pointee.isClosed { return }
        if connection.pointee.readAhead.isActive { return continueReadAhead(connection) }
        if connection.pointee.hasEnded, connection.pointee.phase == .open,
            connection.pointee.protocolState.owedCount == 0
        {
            connection.pointee.dropSession()
        }
        let hasUnsent = !connection.pointee.output.isEmpty
        if connection.pointee.phase == .closing && !hasUnsent {
            connection.pointee.beginLingering()
            _ = chargeMemory(of: connection)
            setDeadline(of: connection, to: clock.passStart + configuration.lingerMilliseconds)
        }
        let isIdle = !hasUnsent && connection.pointee.phase == .open
        let isPaused = isIdle && connection.pointee.isPaused
        let hasWork = isIdle && (connection.pointee.awaitsTurn || connection.pointee.hasWaitingFrames && !isPaused)
        if hasWork { scheduler.request(turnFor: connection, now: clock.passStart) }
        connection.pointee.schedule.wasHeldBack = isPaused && connection.pointee.hasWaitingFrames
        if isPaused { scheduleDeadlineCheck(at: clock.passStart) }
        var wanted = hasWork || isPaused ? Epoll.none : hasUnsent ? Epoll.writable : Epoll.readable
        if let session = connection.pointee.session, wanted != Epoll.none {
            let wantsInput = session.wantsInput(hasUnsentOutput: hasUnsent)
            wanted = wanted & Epoll.writable | (wantsInput ? Epoll.readable : 0)
        }
        if connection.pointee.interest != wanted { changeInterest(of: connection, to: wanted) }
        if wanted & Epoll.readable != 0 { offerReadAhead(connection) }
        if connection.pointee.phase == .lingering || !connection.pointee.protocolState.isEstablished { return }
        if connection.pointee.isOnTrial { return connection.pointee.advanceTrial() }
        if hasUnsent {
            // `sendOutput` and `sendBacklog` maintain the deadline.
        } else if connection.pointee.hasEnded {
            setDeadline(of: connection, to: clock.passStart + configuration.sendTimeoutMilliseconds)
        } else if connection.pointee.input.isEmpty || hasWork || isPaused {
            connection.pointee.deadline = .zero
        } else {
            extendDeadline(of: connection, for: 0, stallTimeout: configuration.frameTimeoutMilliseconds)
        }
    }

    private mutating func changeInterest(of connection: Connection.Pointer, to events: UInt32) {
        if connection.pointee.isWatched {
            connection.pointee.unread.noteWatched(clock)
        } else if events & Epoll.readable != 0 {
            connection.pointee.unread.check(connection.pointee.socket)
        }
        connection.pointee.interest = events
        register(connection)
        if !connection.pointee.isWatched { scheduleDeadlineCheck(at: clock.passStart + Self.unwatchedMilliseconds) }
    }

    /// Looks whether bytes have arrived, so that later ones do not seem older than they are.
    mutating func checkUnread(of connection: Connection.Pointer) {
        if connection.pointee.isWatched {
            connection.pointee.unread.noteWatched(clock)
        } else {
            scheduleDeadlineCheck(at: clock.passStart + Self.unwatchedMilliseconds)
        }
        connection.pointee.unread.check(connection.pointee.socket)
    }

    // MARK: Opening and closing

    /// Takes ownership of an accepted connection.
    mutating func insert(_ connection: Connection.Pointer) {
        table.insert(connection)
        slots.insert(connection)
        scheduler.assign(connection, to: nil)
        setDeadline(of: connection, to: connection.pointee.deadline)
        scheduleDeadlineCheck(at: connection.pointee.admission.acceptedAt + configuration.trialMilliseconds)
    }

    /// Visits each connection once.
    /// - Parameter body: may close any connection, which is then skipped.
    mutating func forEachConnection(_ body: (inout ClientSockets, Connection.Pointer) -> Void) {
        let connections = table.all
        for connection in connections.reversed() where !connection.pointee.isClosed { body(&self, connection) }
    }

    /// Sends the client an error, and closes the connection gracefully.
    mutating func end(_ connection: Connection.Pointer, _ error: RPCError) {
        connection.pointee.input.clear()
        connection.pointee.incrementalResponse = nil
        connection.pointee.partialAnswer = nil
        connection.pointee.schedule.changeInFlightRequests { $0 = InFlightRequests() }
        connection.pointee.awaitsTurn = false
        let session = connection.pointee.session
        connection.pointee.dropSession()
        _ = chargeMemory(of: connection)
        var error = error
        error.serverTimeMilliseconds = clock.now.milliseconds
        if let session {
            session.abort()
            _ = session.write(to: output, limit: configuration.outputLimitBytes)
        } else {
            ServerConnection.goAway(error, to: output)
        }
        sendOutput(connection)
        rearm(connection)
    }

    /// Closes a connection immediately, and releases its buffers and its slot. Does nothing the second time.
    mutating func close(_ connection: Connection.Pointer) {
        if connection.pointee.isClosed { return }
        budget.release(connection)
        if connection.pointee.isAnonymous { workspace.endHandshake(of: connection.pointee.protocolState.number) }
        scheduler.remove(connection)
        slots.remove(connection)
        table.remove(connection)
        // Deregister explicitly: `close` leaves the socket in the epoll set while another process, such as a newly
        // forked child, still refers to it.
        epoll.remove(connection.pointee.socket)
        connection.pointee.close()
        gauges.connectionCount.subtract(1, ordering: .relaxed)
    }

    /// Closes and frees all connections, when the loop stops.
    mutating func closeAll() {
        while let connection = table.all.last { close(connection) }
        table.freeClosed()
    }

    /// Tells the handler which connections were closed, and frees them. Call it only at the end of a pass, when no
    /// event, batch or caller refers to them any more.
    @inline(never)
    mutating func freeClosed(reportingTo handler: some RequestHandler) {
        for connection in table.closed { handler.ended(connection: connection.pointee.protocolState.number) }
        table.freeClosed()
    }

    // MARK: Reading

    /// The free part of the shared read buffer. It is inlined, because a call would copy this struct.
    @inline(__always)
    var readBuffer: UnsafeMutableRawBufferPointer {
        UnsafeMutableRawBufferPointer(rebasing: input[batch.byteCount...])
    }

    /// Returns a small part of the read buffer, to limit the work that an unauthenticated client can cause per read.
    func anonymousReadBuffer(of connection: Connection.Pointer) -> UnsafeMutableRawBufferPointer {
        let limit = Self.anonymousBytes + (connection.pointee.tls?.session.heldBytes ?? 0)
        return UnsafeMutableRawBufferPointer(rebasing: readBuffer[..<limit])
    }

    /// Reads from the socket once.
    /// - Returns: the number of bytes, at least 1. Nil if nothing arrived, or if the connection was closed.
    mutating func receive(
        _ connection: Connection.Pointer,
        into room: UnsafeMutableRawBufferPointer,
        handler: some RequestHandler
    ) -> Int? {
        let (count, date) =
            connection.pointee.readAhead.hasInput
            ? takeReadAhead(connection, into: room) : readSocket(connection, into: room, handler: handler)
        if count > 0 {
            connection.pointee.protocolState.arrivedAt = date
            if connection.pointee.hasUnread { handler.hasBacklog(connection: connection.pointee.protocolState.number) }
            return count
        }
        if count == 0, let session = connection.pointee.session,
            session.finishAfterEndOfInput() || !connection.pointee.output.isEmpty
        {
            handler.stoppedSending(connection: connection.pointee.protocolState.number)
            finish(connection, session)
        } else if count == 0 && connection.pointee.protocolState.owedCount > 0 && connection.pointee.phase == .open {
            connection.pointee.hasEnded = true
            handler.stoppedSending(connection: connection.pointee.protocolState.number)
            rearm(connection)
        } else if count == 0 || !Self.isTemporary(errno) {
            close(connection)
        }
        return nil
    }

    /// Like `recv`. Also returns the date of the bytes.
    @inline(__always)
    mutating func readSocket(
        _ connection: Connection.Pointer,
        into room: UnsafeMutableRawBufferPointer,
        handler: some RequestHandler
    ) -> (count: Int, date: StopwatchTime) {
        let date = connection.pointee.unread.beginRead(clock)
        let socket = connection.pointee.socket
        let count =
            connection.pointee.tls == nil
            ? linux_receive(socket, room.baseAddress, room.count)
            : TLSTransport.receive(connection, into: room, &self, handler)
        if count > 0 {
            let mayHaveMore = connection.pointee.tls?.mayHaveMore ?? (count >= min(room.count, Self.anonymousBytes))
            connection.pointee.hasUnread = connection.pointee.unread.endRead(
                of: count,
                dated: date,
                mayHaveMore: mayHaveMore,
                socket
            )
        }
        return (count, date)
    }

    /// Adds `bytes`, which must lie at the start of `readBuffer`, to the batch if they are exactly one small request.
    /// Returns whether they were added.
    @inline(__always)
    mutating func addToBatch(_ bytes: UnsafeRawBufferPointer, of connection: Connection.Pointer) -> Bool {
        batch.take(bytes, of: connection)
    }

    mutating func clearBatch() { batch.removeAll() }

    static func isTemporary(_ failure: Int32) -> Bool { failure == EAGAIN || failure == EINTR }

    // MARK: Reading ahead

    /// Gives the connection its next turn when more bytes arrive, or when it has waited long enough for them.
    @inline(never)
    private mutating func continueReadAhead(_ connection: Connection.Pointer) {
        if connection.pointee.interest != Epoll.readable { changeInterest(of: connection, to: Epoll.readable) }
        let left = connection.pointee.readAhead.end.milliseconds(since: clock.now)
        scheduleDeadlineCheck(at: clock.passStart + left)
        if left == 0 { scheduler.request(turnFor: connection, now: clock.passStart) }
    }

    /// Queues a connection that wants to read if it has input which epoll does not report, because it was read ahead.
    @inline(__always)
    mutating func offerReadAhead(_ connection: Connection.Pointer) {
        guard connection.pointee.readAhead.hasInput else { return }
        connection.pointee.events |= Epoll.readable
        scheduler.request(turnFor: connection, now: clock.passStart)
    }

    @inline(never)
    private func takeReadAhead(_ connection: Connection.Pointer, into room: UnsafeMutableRawBufferPointer)
        -> (count: Int, date: StopwatchTime)
    {
        let count = connection.pointee.readAhead.take(into: room)
        connection.pointee.hasUnread =
            !connection.pointee.readAhead.bytes.isEmpty || linux_unread_bytes(connection.pointee.socket) > 0
        return (count, connection.pointee.readAhead.date)
    }

    // MARK: Writing

    /// Records how far the input was parsed, and sends the responses.
    mutating func finish(_ connection: Connection.Pointer, _ progress: ServerConnection.Progress) {
        connection.pointee.bytesNeeded = progress.bytesNeeded
        connection.pointee.awaitsTurn = progress.awaitsTurn
        if progress.closes { connection.pointee.dropSession() }
        finish(connection)
    }

    /// Sends the responses in `output`, and prepares the connection for its next event.
    mutating func finish(_ connection: Connection.Pointer) {
        sendOutput(connection)
        guard !connection.pointee.isAtRest || connection.pointee.isPaused else { return }
        guard chargeMemory(of: connection) else { return Eviction.evict(connection, &self) }
        rearm(connection)
    }

    /// Lets the session translate the responses in `output` to its port's protocol, and sends the result.
    mutating func finish(_ connection: Connection.Pointer, _ session: any PortSession) {
        if connection.pointee.isClosed { return output.clear() }
        deliverOutput(to: session)
        // While there is a backlog, the session keeps its output until the socket is writable again.
        if connection.pointee.output.isEmpty {
            connection.pointee.hasSessionWork = session.write(to: output, limit: configuration.outputLimitBytes)
            if session.isOver { sendLastOutput(connection) } else { sendOutput(connection) }
        }
        if session.needsTimer {
            connection.pointee.nextStallCheck = clock.passStart
            scheduleDeadlineCheck(at: clock.passStart)
        }
        if session.takeProgress() { connection.pointee.movedAt = clock.passStart }
        guard chargeMemory(of: connection) else { return Eviction.evict(connection, &self) }
        if session.isEstablished && !connection.pointee.isOnTrial && connection.pointee.output.isEmpty {
            connection.pointee.deadline = .zero
        }
        rearm(connection)
    }

    /// Ends a session, and sends its last output in one packet with the end of TLS and of the stream. A Redis client
    /// that saw the reply before the end would send its next command in between, and not know its outcome.
    @inline(never)
    private mutating func sendLastOutput(_ connection: Connection.Pointer) {
        connection.pointee.dropSession()
        Listener.cork(connection.pointee.socket)
        sendOutput(connection)
        TLSTransport.sendEnd(connection, &self)
    }

    @inline(__always)
    func deliverOutput(to session: any PortSession) {
        if output.count == 0 { return }
        session.deliver(output.bytes)
        output.clear()
    }

    /// Sends `output`, and appends any bytes that the socket does not accept to the connection's backlog.
    /// Afterwards `output` is empty, even if the connection is closed.
    mutating func sendOutput(_ connection: Connection.Pointer) {
        guard output.count > 0 else { return }
        defer { output.clear() }
        if connection.pointee.isClosed { return }
        var sent = 0
        // A backlog means that the socket is full, and must be sent first.
        if connection.pointee.output.isEmpty {
            sent = transmit(output.bytes, connection)
            if sent == output.count { return }
            if sent < 0 {
                guard Self.isTemporary(errno) else { return close(connection) }
                sent = 0
            }
            connection.pointee.deadline = .zero
            extendDeadline(of: connection, for: 0, stallTimeout: configuration.sendTimeoutMilliseconds)
        }
        connection.pointee.output.append(from: output, skipping: sent)
    }

    /// Sends the connection's backlog of unsent bytes. A closed connection has none.
    mutating func sendBacklog(_ connection: Connection.Pointer) {
        let bytes = connection.pointee.output.bytes
        guard bytes.count > 0 else { return }
        let sent = transmit(bytes, connection)
        if sent > 0 {
            connection.pointee.output.consume(sent)
            _ = chargeMemory(of: connection)
            extendDeadline(of: connection, for: sent, stallTimeout: configuration.sendTimeoutMilliseconds)
        } else if sent < 0 && !Self.isTemporary(errno) {
            close(connection)
        }
    }

    @inline(__always)
    private mutating func transmit(_ bytes: UnsafeRawBufferPointer, _ connection: Connection.Pointer) -> Int {
        if connection.pointee.tls != nil { return TLSTransport.transmit(bytes, connection, &self) }
        return linux_send(connection.pointee.socket, bytes.baseAddress, bytes.count)
    }

    // MARK: Deadlines

    /// Sets the time at which `connection` is closed. `.zero` means never.
    mutating func setDeadline(of connection: Connection.Pointer, to deadline: LoopTime) {
        connection.pointee.deadline = deadline
        if deadline != .zero { scheduleDeadlineCheck(at: deadline) }
    }

    /// Extends a connection's deadline if it has transferred enough bytes since the deadline was set.
    mutating func extendDeadline(of connection: Connection.Pointer, for byteCount: Int, stallTimeout: UInt64) {
        if byteCount > 0 || connection.pointee.deadline == .zero { connection.pointee.movedAt = clock.passStart }
        connection.pointee.movedBytes += byteCount
        let least = configuration.leastBytesPerSecond * Int(stallTimeout) / 1000
        if connection.pointee.deadline > .zero && connection.pointee.movedBytes < max(1, least) { return }
        connection.pointee.movedBytes = 0
        setDeadline(of: connection, to: clock.passStart + stallTimeout)
    }

    mutating func scheduleDeadlineCheck(at deadline: LoopTime) {
        if deadline >= nextDeadlineCheck { return }
        nextDeadlineCheck = max(deadline, clock.passStart + deadlineCheckMilliseconds)
    }

    /// Replaces the time of the next check, regardless of the deadlines that were scheduled so far.
    mutating func resetDeadlineCheck(to time: LoopTime) { nextDeadlineCheck = time }

    // MARK: Memory

    /// Charges a connection's current memory to the budget, and evicts other connections if necessary.
    /// - Returns: false if the caller must evict this connection.
    mutating func chargeMemory(of connection: Connection.Pointer) -> Bool {
        budget.charge(connection) || Eviction.makeRoom(for: connection, &self)
    }
}
