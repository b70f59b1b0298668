internal import KVCore
internal import KVSecurity
internal import KVWire
internal import Synchronization

/// Connections whose bytes a `PortSession` translates. They have the turns, limits and deadlines of all others.
extension ServerLoop {
    /// One pass of such a connection: one read, its requests, one write.
    @inline(never)
    mutating func handle(
        _ connection: Connection.Pointer,
        _ session: any PortSession,
        events: UInt32,
        handler: some RequestHandler
    ) {
        let interest = connection.pointee.interest
        if interest != Epoll.readable {
            if events & Epoll.broken != 0 { return close(connection) }
            guard interest != Epoll.none, sendRest(connection) else { return }
        }
        // Read ahead only while the socket has no room for output.
        if interest == Epoll.readable || interest & events == Epoll.readable {
            let room = connection.pointee.isAnonymous ? anonymousReadBuffer(of: connection) : readBuffer
            guard let arrived = receive(connection, into: room, handler: handler) else { return }
            session.receive(UnsafeRawBufferPointer(rebasing: room[..<arrived]), now: clock.now)
            if connection.pointee.isAnonymous { _ = staysAnonymous(connection, handler) }
        }
        if connection.pointee.trial != .none && !connection.pointee.isAnonymous {
            guard hasPlace(for: connection) else { return rejectTrial(connection) }
            endTrial(connection)
        }
        if connection.pointee.output.isEmpty { execute(connection, session, handler) }
        if connection.pointee.isAnonymous { _ = staysAnonymous(connection, handler) }
        for id in session.takeCancelled() { handler.cancel(id, of: connection.pointee.protocolState.number) }
        finish(connection, session)
    }

    /// Gives the session's short requests to the handler, in batches, until one has to wait for its turn.
    private mutating func execute(
        _ connection: Connection.Pointer,
        _ session: any PortSession,
        _ handler: some RequestHandler
    ) {
        let now = clock.now
        let shedLimit = refusedTimeout(readAt: connection.pointee.readAt, now: now)
        var requestsLeft = configuration.maxRequestsPerTurn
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
                    taken = handler.handle(batch, now: now, outputLimit: configuration.outputLimitBytes, output: output)
                    let answers = handler.lateCount - lateCount
                    if answers > 0 {
                        let bytes = batch[..<taken].reduce(handler.lateBytes) { $0 + $1.payload.count }
                        connection.pointee.protocolState.owedCount += answers
                        owe(connection, answers: answers, bytes: bytes, beginningWith: first.method)
                    }
                } else if first.method.isShort {
                    Overload.refuse(first.requestID, to: output)
                } else {
                    connection.pointee.awaitsTurn = true
                    return
                }
                session.removeRequests(taken)
                deliverOutput(to: session)
                requestsLeft -= taken
            }
        }
    }

    /// Begins to answer the session's next request, whose turn has come.
    /// - Returns: what writes the rest of the answer; nil = the answer, if there is one, is in `output`.
    func begin(_ session: any PortSession, _ handler: some RequestHandler) -> (any LongAnswer)? {
        withUnsafeTemporaryAllocation(of: RequestFrame.self, capacity: 1) { requests in
            guard session.peekRequests(into: requests, now: clock.now) == 1, !requests[0].method.isShort else {
                return nil
            }
            defer { session.removeRequests(1) }
            return handler.begin(requests[0], now: clock.now, output: output)
        }
    }

    private func deliverOutput(to session: any PortSession) {
        if output.count == 0 { return }
        session.deliver(output.bytes)
        output.clear()
    }

    /// Gives the RESPONSE frames in `output` to the session, and sends what it has for its client.
    mutating func finish(_ connection: Connection.Pointer, _ session: any PortSession) {
        deliverOutput(to: session)
        // Behind unsent bytes, the session is asked when the socket has room again.
        if connection.pointee.output.isEmpty {
            let wasIdle = !connection.pointee.hasSessionWork
            connection.pointee.hasSessionWork = session.write(to: output, limit: configuration.outputLimitBytes)
            // A stream's next request comes from the session itself, and has not waited since the last read.
            if wasIdle, connection.pointee.hasSessionWork { connection.pointee.readAt = clock.busy }
            if session.isOver { dropSession(of: connection) }
            guard sendOutput(connection) else { return }
        }
        if session.needsTimer {
            connection.pointee.nextStallCheck = clock.passStart
            planDeadlineCheck(at: clock.passStart)
        }
        if session.takeProgress() { connection.pointee.movedAt = clock.passStart }
        guard chargeMemory(of: connection) else { return endForMemory(connection) }
        if session.isEstablished && connection.pointee.trial == .none && connection.pointee.output.isEmpty {
            connection.pointee.deadline = .zero
        }
        settle(connection)
    }

    /// The connection ends when its output is sent.
    func dropSession(of connection: Connection.Pointer) {
        connection.pointee.session = nil
        connection.pointee.hasSessionWork = false
        connection.pointee.phase = .closing
    }

    /// Lets a session end its slow calls.
    mutating func endStalledCalls(of connection: Connection.Pointer, _ session: any PortSession) {
        let now = clock.now
        let pause = session.endStalledCalls(now: now).milliseconds(since: now)
        connection.pointee.nextStallCheck = clock.passStart + pause
        planDeadlineCheck(at: connection.pointee.nextStallCheck)
        finish(connection, session)
    }

    /// Tells the sessions if the node's health has changed.
    mutating func noticeHealth() {
        guard exchange(&isServing, with: gauges.isServing.load(ordering: .acquiring)) != isServing else { return }
        forEachConnection { loop, connection in
            guard let session = connection.pointee.session else { return }
            session.setServing(loop.isServing)
            loop.finish(connection, session)
        }
    }
}
