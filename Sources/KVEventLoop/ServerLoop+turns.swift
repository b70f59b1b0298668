internal import KVCore
internal import KVWire

/// Requests that are not short take turns between two passes. A turn is one step, and one more for every few events of
/// the pass: Gets wait for a fraction of a pass, and long answers advance in a busy loop, too.
extension ServerLoop {
    mutating func takeTurn(handler: some RequestHandler) {
        guard let connection = turns.next() else { return }
        let lateCount = handler.lateCount
        let isWhole =
            connection.pointee.longAnswer == nil
            ? beginAnswer(connection, handler: handler) : continueAnswer(connection)
        guard isWhole else {
            if chargeMemory(of: connection) { turns.append(connection) } else { endForMemory(connection) }
            return
        }
        connection.pointee.awaitsTurn = false
        if handler.lateCount > lateCount {
            connection.pointee.protocolState.owedCount += 1
            owe(connection, answers: 1, bytes: handler.lateBytes)
        }
        if let session = connection.pointee.session { return finish(connection, session) }
        guard sendOutput(connection), sendRest(connection) else { return }
        if connection.pointee.output.isEmpty && connection.pointee.hasWaitingFrames && !connection.pointee.isPaused {
            handleWaiting(connection, handler: handler)
        } else {
            finish(connection)
        }
    }

    /// Begins with the next request. Returns whether the answer, if there is one, is in `output`.
    private mutating func beginAnswer(_ connection: Connection.Pointer, handler: some RequestHandler) -> Bool {
        let rest =
            if let session = connection.pointee.session { begin(session, handler) } else { begin(connection, handler) }
        guard let rest else { return true }
        connection.pointee.longAnswer = rest
        connection.pointee.partialAnswer = OutputBuffer(capacity: Self.partialBytes)
        return false
    }

    /// Begins with the request at the start of the input.
    private func begin(_ connection: Connection.Pointer, _ handler: some RequestHandler) -> (any LongAnswer)? {
        // If the request has waited longer than its timeout, its caller has given up.
        let waited = clock.busyNow.milliseconds(since: connection.pointee.readAt)
        connection.pointee.protocolState.refusedTimeout = UInt32(clamping: waited)
        let begun = connection.pointee.protocolState.begin(
            connection.pointee.input.bytes,
            handler: handler,
            now: clock.now,
            output: output
        )
        connection.pointee.input.consume(begun.consumed)
        connection.pointee.isOfNode = handler.isMember(connection: connection.pointee.protocolState.number)
        if begun.method == .getStatus, connection.pointee.trial != .none {
            connection.pointee.trial = .guest
            connection.pointee.deadline = .zero
        }
        return begun.rest
    }

    /// Does the steps of one turn. Returns whether the answer is in the connection's output or session.
    private mutating func continueAnswer(_ connection: Connection.Pointer) -> Bool {
        guard let answer = connection.pointee.longAnswer, let partial = connection.pointee.partialAnswer else {
            return true
        }
        let steps = 0...min(eventCount / Self.eventsPerStep, Self.maxExtraSteps)
        guard steps.contains(where: { _ in answer.step(now: clock.now, output: partial) }) else { return false }
        connection.pointee.longAnswer = nil
        connection.pointee.partialAnswer = nil
        if let session = connection.pointee.session {
            session.deliver(partial.bytes)
        } else {
            connection.pointee.output.append(from: partial)
        }
        return true
    }

    private static let partialBytes = 32 << 10
    private static let eventsPerStep = 4
    private static let maxExtraSteps = 15
}
