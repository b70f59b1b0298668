internal import KVCore
internal import KVWire

/// Turns the bytes of an event loop's connections into calls of the `RequestHandler`, and routes the responses back.
///
/// Short requests, such as Get and Set, are handled in batches as soon as they are read. Long ones, such as Scan, run
/// in time slices called *turns*, one in each *pass* (iteration) of the loop. A response that is not ready when the
/// handler returns, such as that of a replicated write, is *late*: it arrives through the loop's mailbox. Under
/// overload, requests are shed here.
struct RequestDispatcher: ~Copyable {
    /// A frame longer than this is read directly into its connection's own buffer.
    private static let largeFrameBytes = 64 << 10
    /// An incomplete frame longer than this is not copied to the shared buffer and back with each read.
    private static let smallRestBytes = 4096
    /// How many requests of a client that has not authenticated are handled in one pass.
    private static let anonymousRequests = 8
    /// The initial capacity of the buffer for a long response.
    private static let partialBytes = 32 << 10
    /// A turn runs one step of a long response, and one more per this many ready epoll events. Otherwise long responses
    /// would starve under load, when passes take longer.
    private static let eventsPerStep = 4
    private static let maxExtraSteps = 15

    var sockets: ClientSockets
    /// Whether the loop should end this pass, and leave the remaining events to the next. That is the case after about
    /// a millisecond, or sooner if late responses are waiting.
    private(set) var isOverdue = false

    private let maxRequestsPerTurn: Int
    private let outputLimitBytes: Int
    private let frameTimeoutMilliseconds: UInt64
    private let mailbox: LoopMailbox
    private var shedder: LoadShedder
    /// When this pass read its first request, or `.zero` if it has not yet.
    private var firstReadAt = MonotonicTime.zero

    init(_ sockets: consuming ClientSockets, configuration: ServerConfiguration, mailbox: LoopMailbox) {
        self.sockets = sockets
        self.mailbox = mailbox
        maxRequestsPerTurn = configuration.maxRequestsPerTurn
        outputLimitBytes = configuration.outputLimitBytes
        frameTimeoutMilliseconds = configuration.frameTimeoutMilliseconds
        shedder = LoadShedder(maxWaitMilliseconds: configuration.maxWaitMilliseconds)
    }

    mutating func beginPass() {
        firstReadAt = .zero
        isOverdue = false
    }

    /// Handles one epoll event of a connection, with at most one read.
    mutating func handle(_ connection: Connection.Pointer, events: UInt32, handler: some RequestHandler) {
        if let session = connection.pointee.session {
            handle(connection, session, events: events, handler: handler)
        } else if connection.pointee.interest != Epoll.readable {
            if events & Epoll.broken != 0 { return sockets.close(connection) }
            // The event is stale: the connection was paused or queued for a turn after epoll reported it.
            if connection.pointee.interest == Epoll.none { return }
            guard sockets.sendBacklog(connection) else { return }
            let isReady = connection.pointee.output.isEmpty && !connection.pointee.awaitsTurn
            if isReady && connection.pointee.hasWaitingFrames { return handleWaiting(connection, handler: handler) }
            sockets.rearm(connection)
        } else if connection.pointee.phase == .lingering {
            if sockets.receive(connection, into: sockets.readBuffer, handler: handler) != nil { return }
        } else if connection.pointee.isAnonymous && sockets.staysAnonymous(connection, handler) {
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
        connection.pointee.isOfNode = handler.isMember(connection: connection.pointee.protocolState.number)
        let needed = connection.pointee.bytesNeeded
        let held = connection.pointee.input.count
        let slack = connection.pointee.tls == nil ? 0 : TLSLayer.slackBytes
        if connection.pointee.input.room.count <= slack {
            connection.pointee.input.reserve(min(needed, max(2 * held, Self.largeFrameBytes)) + slack)
        }
        guard sockets.chargeMemory(of: connection) else { return sockets.endForMemory(connection) }
        let room = connection.pointee.input.room
        let wanted = UnsafeMutableRawBufferPointer(rebasing: room[..<min(room.count, needed - held + slack)])
        guard let arrived = sockets.receive(connection, into: wanted, handler: handler) else { return }
        connection.pointee.input.commit(arrived)
        if connection.pointee.input.count < needed {
            sockets.extendDeadline(of: connection, for: arrived, stallTimeout: frameTimeoutMilliseconds)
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
        let shedLimit = refusedTimeout(readAt: sockets.eventsCameAt, now: now)
        if shedLimit > 0 && sockets.batch.requests.contains(where: { $0.hasTimeoutNoLonger(than: shedLimit) }) {
            for index in 0..<sockets.batch.count {
                let arrival = sockets.batch[index]
                answerRead(arrival.bytes, of: arrival.connection, handler: handler)
            }
            return
        }
        // `Unmanaged` avoids the retain and release of the buffer that the compiler would add, because the closure
        // mutates `self`.
        Unmanaged.passUnretained(sockets.output)._withUnsafeGuaranteedRef { output in
            handler.handleEach(sockets.batch.requests, now: now, output: output) { index, lateBytes in
                let connection = sockets.batch[index].connection
                if !connection.pointee.input.isEmpty { connection.pointee.input.clear() }
                if output.count == 0 {
                    connection.pointee.protocolState.owedCount += 1
                    connection.pointee.owe(answers: 1, to: sockets.batch[index].bytes, lateBytes: lateBytes, handler)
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
        let progress = answer(bytes, of: connection, requestLimit: maxRequestsPerTurn, handler: handler)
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
        let isAnonymous = connection.pointee.isAnonymous
        let limit = isAnonymous ? Self.anonymousRequests : maxRequestsPerTurn
        let progress = answer(connection.pointee.input.bytes, of: connection, requestLimit: limit, handler: handler)
        if isAnonymous { _ = sockets.staysAnonymous(connection, handler) }
        connection.pointee.input.consume(progress.consumed)
        if progress.consumed > 0 { connection.pointee.beginFrame() }
        sockets.finish(connection, progress)
    }

    private mutating func answer(
        _ bytes: UnsafeRawBufferPointer,
        of connection: Connection.Pointer,
        requestLimit: Int,
        handler: some RequestHandler
    ) -> ServerConnection.Progress {
        // Read the clock after the bytes have arrived. With an earlier time, a request could see a key that had already
        // expired when the request was sent.
        let now = sockets.clock.now
        connection.pointee.protocolState.refusedTimeout = refusedTimeout(readAt: connection.pointee.readAt, now: now)
        let owedCount = connection.pointee.protocolState.owedCount
        let progress = connection.pointee.protocolState.receive(
            bytes,
            handler: handler,
            now: now,
            requestLimit: requestLimit,
            outputLimit: outputLimitBytes,
            output: sockets.output
        )
        let answers = connection.pointee.protocolState.owedCount - owedCount
        if answers > 0 {
            let lateBytes = exchange(&connection.pointee.protocolState.lateBytes, with: 0)
            let requests = UnsafeRawBufferPointer(rebasing: bytes[..<progress.consumed])
            connection.pointee.owe(answers: answers, to: requests, lateBytes: lateBytes, handler)
        }
        return progress
    }

    /// Returns the shedding limit for the requests read at `readAt`: a request with a timeout up to this value is shed.
    /// Also updates `isOverdue`. As a fast path, it returns 0 if no time has passed since the read.
    private mutating func refusedTimeout(readAt: BusyTime, now: MonotonicTime) -> UInt32 {
        if firstReadAt == .zero { firstReadAt = now }
        if now == firstReadAt && readAt == sockets.clock.busy { return 0 }
        // The clock counts whole milliseconds, so a difference of one may mean almost no time.
        isOverdue = now.milliseconds(since: firstReadAt) >= (mailbox.hasLateAnswers ? 1 : 2)
        let busy = sockets.clock.busyNow
        return shedder.refusedTimeout(waited: busy.milliseconds(since: readAt), now: busy)
    }

    // MARK: Connections of other protocols

    /// Handles one epoll event of a connection whose bytes a `PortSession` translates.
    @inline(never)
    private mutating func handle(
        _ connection: Connection.Pointer,
        _ session: any PortSession,
        events: UInt32,
        handler: some RequestHandler
    ) {
        let interest = connection.pointee.interest
        if interest != Epoll.readable {
            if events & Epoll.broken != 0 { return sockets.close(connection) }
            guard interest != Epoll.none, sockets.sendBacklog(connection) else { return }
        }
        // A session that waits to write is read only if the socket is readable but not writable: sending comes first.
        if interest == Epoll.readable || interest & events == Epoll.readable {
            let room = connection.pointee.isAnonymous ? sockets.anonymousReadBuffer(of: connection) : sockets.readBuffer
            guard let arrived = sockets.receive(connection, into: room, handler: handler) else { return }
            session.receive(UnsafeRawBufferPointer(rebasing: room[..<arrived]), now: sockets.clock.now)
            if connection.pointee.isAnonymous { _ = sockets.staysAnonymous(connection, handler) }
        }
        if connection.pointee.trial != .none && !connection.pointee.isAnonymous {
            guard sockets.concludeTrial(connection) else { return }
        }
        if connection.pointee.output.isEmpty { execute(connection, session, handler) }
        if connection.pointee.isAnonymous { _ = sockets.staysAnonymous(connection, handler) }
        for id in session.takeCancelled() { handler.cancel(id, of: connection.pointee.protocolState.number) }
        sockets.finish(connection, session)
    }

    /// Passes the session's short requests to the handler in batches, up to the first long request.
    private mutating func execute(
        _ connection: Connection.Pointer,
        _ session: any PortSession,
        _ handler: some RequestHandler
    ) {
        let now = sockets.clock.now
        let shedLimit = refusedTimeout(readAt: connection.pointee.readAt, now: now)
        var requestsLeft = maxRequestsPerTurn
        withUnsafeTemporaryAllocation(of: RequestFrame.self, capacity: ServerConnection.batchLimit) { requests in
            while requestsLeft > 0 && !connection.pointee.isPaused && !connection.pointee.awaitsTurn {
                let ready = requests[..<session.peekRequests(into: requests, now: now)]
                guard let first = ready.first else { return }
                let count =
                    ready.firstIndex { !$0.method.isShort || $0.hasTimeoutNoLonger(than: shedLimit) } ?? ready.count
                var taken = 1
                if count > 0 {
                    let batch = UnsafeBufferPointer(rebasing: requests[..<count])
                    let lateCount = handler.lateCount
                    taken = handler.handle(batch, now: now, outputLimit: outputLimitBytes, output: sockets.output)
                    let answers = handler.lateCount - lateCount
                    if answers > 0 {
                        let bytes = batch[..<taken].reduce(handler.lateBytes) { $0 + $1.payload.count }
                        connection.pointee.protocolState.owedCount += answers
                        connection.pointee.owe(answers: answers, bytes: bytes, beginningWith: first.method)
                    }
                } else if first.method.isShort {
                    Overload.refuse(first.requestID, to: sockets.output)
                } else {
                    connection.pointee.awaitsTurn = true
                    return
                }
                session.removeRequests(taken)
                sockets.deliverOutput(to: session)
                requestsLeft -= taken
            }
        }
    }

    // MARK: Long requests

    /// Advances the long request of the connection that is next in line.
    mutating func takeTurn(handler: some RequestHandler) {
        guard let connection = sockets.nextTurn() else { return }
        let lateCount = handler.lateCount
        let isWhole =
            connection.pointee.longAnswer == nil
            ? beginAnswer(connection, handler: handler) : continueAnswer(connection)
        guard isWhole else { return sockets.requeue(connection) }
        connection.pointee.awaitsTurn = false
        if handler.lateCount > lateCount {
            connection.pointee.protocolState.owedCount += 1
            connection.pointee.owe(answers: 1, bytes: handler.lateBytes)
        }
        if let session = connection.pointee.session { return sockets.finish(connection, session) }
        guard sockets.sendOutput(connection), sockets.sendBacklog(connection) else { return }
        if connection.pointee.output.isEmpty && connection.pointee.hasWaitingFrames && !connection.pointee.isPaused {
            handleWaiting(connection, handler: handler)
        } else {
            sockets.finish(connection)
        }
    }

    /// Starts the connection's next request. Returns false if its response needs further turns.
    private mutating func beginAnswer(_ connection: Connection.Pointer, handler: some RequestHandler) -> Bool {
        let rest =
            if let session = connection.pointee.session { begin(session, handler) } else { begin(connection, handler) }
        guard let rest else { return true }
        connection.pointee.longAnswer = rest
        connection.pointee.partialAnswer = OutputBuffer(capacity: Self.partialBytes)
        return false
    }

    /// Starts the first request in the connection's buffer. Returns the remaining work, if there is any.
    private func begin(_ connection: Connection.Pointer, _ handler: some RequestHandler) -> (any LongAnswer)? {
        // Shed the request if it has waited for its whole timeout, because its caller has given up.
        let waited = sockets.clock.busyNow.milliseconds(since: connection.pointee.readAt)
        connection.pointee.protocolState.refusedTimeout = UInt32(clamping: waited)
        let begun = connection.pointee.protocolState.begin(
            connection.pointee.input.bytes,
            handler: handler,
            now: sockets.clock.now,
            output: sockets.output
        )
        connection.pointee.input.consume(begun.consumed)
        connection.pointee.isOfNode = handler.isMember(connection: connection.pointee.protocolState.number)
        if begun.method == .getStatus, connection.pointee.trial != .none {
            connection.pointee.trial = .guest
            connection.pointee.deadline = .zero
        }
        return begun.rest
    }

    /// Starts the session's next request. Returns the remaining work, if there is any.
    private func begin(_ session: any PortSession, _ handler: some RequestHandler) -> (any LongAnswer)? {
        withUnsafeTemporaryAllocation(of: RequestFrame.self, capacity: 1) { requests in
            guard session.peekRequests(into: requests, now: sockets.clock.now) == 1, !requests[0].method.isShort else {
                return nil
            }
            defer { session.removeRequests(1) }
            return handler.begin(requests[0], now: sockets.clock.now, output: sockets.output)
        }
    }

    /// Runs the steps of one turn. Returns whether the response is complete.
    private mutating func continueAnswer(_ connection: Connection.Pointer) -> Bool {
        guard let answer = connection.pointee.longAnswer, let partial = connection.pointee.partialAnswer else {
            return true
        }
        let steps = 0...min(sockets.events.count / Self.eventsPerStep, Self.maxExtraSteps)
        guard steps.contains(where: { _ in answer.step(now: sockets.clock.now, output: partial) }) else { return false }
        connection.pointee.longAnswer = nil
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
    mutating func sendLateAnswers() {
        let late = mailbox.lateFrames
        defer { late.removeAll() }
        if mailbox.hasLateAnswers {
            for answer in mailbox.takeLateAnswers() {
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
            connection.pointee.settleDebt(answers: count)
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
