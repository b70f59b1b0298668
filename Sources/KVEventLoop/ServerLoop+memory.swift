internal import KVCore
internal import KVWire
internal import Synchronization

/// Limits the memory that connections hold between two passes: incomplete requests and unread answers. Above
/// their budget, the connection with the greatest `weight` is closed.
extension ServerLoop {
    /// Charges a connection's current memory to the budget.
    /// - Returns: false if this connection must be closed.
    mutating func chargeMemory(of connection: Connection.Pointer) -> Bool {
        let held = connection.pointee.heldBytes
        let change = held - connection.pointee.chargedBytes
        if change == 0 { return true }
        connection.pointee.chargedBytes = held
        let total = gauges.heldBytes.add(change, ordering: .relaxed).newValue
        if held == 0 { connection.pointee.isSpared = false }
        return change < 0 || total <= gauges.budgetBytes.load(ordering: .relaxed) || makeRoom(for: connection)
    }

    /// Ends the connections that hold most until the others fit.
    private mutating func makeRoom(for connection: Connection.Pointer) -> Bool {
        connection.pointee.movedAt = clock.passStart
        while isOverBudget, let heaviest = heaviest(beside: connection), 2 * weight(heaviest) >= weight(connection) {
            endForMemory(heaviest)
        }
        if !isOverBudget { return true }
        // The heaviest connection may belong to another loop. If that loop does not close one, this one closes next
        // time.
        if connection.pointee.isSpared || loops.count == 1 { return false }
        connection.pointee.isSpared = true
        gauges.leastWeight.store(weight(connection) / 2, ordering: .relaxed)
        for loop in loops where loop !== mailbox { loop.ring() }
        return true
    }

    /// Frees memory for another loop: closes this loop's heaviest connection if it has at least `leastWeight`.
    mutating func giveMemory() {
        guard isOverBudget, let heaviest = heaviest(beside: nil),
            weight(heaviest) >= gauges.leastWeight.load(ordering: .relaxed)
        else { return }
        endForMemory(heaviest)
    }

    private var isOverBudget: Bool {
        gauges.heldBytes.load(ordering: .relaxed) > gauges.budgetBytes.load(ordering: .relaxed)
    }

    private func heaviest(beside connection: Connection.Pointer?) -> Connection.Pointer? {
        var heaviest: Connection.Pointer?
        for other in connections where other != connection && other.pointee.chargedBytes > 0 {
            if crossConnectionBatch.contains(other) { continue }
            if heaviest == nil || weight(other) > weight(heaviest!) { heaviest = other }
        }
        return heaviest
    }

    /// The bytes held, times the milliseconds without a transfer. An active connection counts as briefly idle.
    /// Anonymous clients are closed first, and other nodes last.
    private func weight(_ connection: Connection.Pointer) -> Int {
        let pause = clock.passStart.milliseconds(since: connection.pointee.movedAt)
        let weight = connection.pointee.chargedBytes * Int(100 + min(pause, 100_000))
        return connection.pointee.isAnonymous ? weight << 16 : connection.pointee.isOfNode ? weight >> 4 : weight
    }

    /// Closes a connection to free its memory. The client gets the reason, unless unsent answers end inside a frame.
    mutating func endForMemory(_ connection: Connection.Pointer) {
        gauges.endedForMemory.add(1, ordering: .relaxed)
        let held = connection.pointee.chargedBytes
        if connection.pointee.output.isEmpty {
            let limit = gauges.budgetBytes.load(ordering: .relaxed)
            let message =
                "connection memory exhausted: this one holds \(held) bytes (limit \(limit) for all); "
                + "raise --max-connection-memory"
            end(connection, RPCError(.resourceExhausted, message, reason: .overloaded))
        } else {
            close(connection)
        }
    }

    /// Tells a client why its connection ends, and ends it. Everything before was answered.
    mutating func end(_ connection: Connection.Pointer, _ error: RPCError) {
        connection.pointee.input.clear()
        connection.pointee.longAnswer = nil
        connection.pointee.partialAnswer = nil
        connection.pointee.debts = Debts()
        turns.remove(connection)
        let session = connection.pointee.session
        dropSession(of: connection)
        _ = chargeMemory(of: connection)
        var error = error
        error.serverTimeMilliseconds = clock.now.milliseconds
        if let session {
            session.abort()
            _ = session.write(to: output, limit: configuration.outputLimitBytes)
        } else {
            ServerConnection.goAway(error, to: output)
        }
        guard sendOutput(connection) else { return }
        settle(connection)
    }

    /// Sends GOAWAY. The requests that came before it are still answered.
    mutating func sayGoAway(_ connection: Connection.Pointer) {
        connection.pointee.knowsDraining = true
        guard connection.pointee.phase == .open else { return }
        if let session = connection.pointee.session {
            session.beginDraining()
            return finish(connection, session)
        }
        let error = RPCError(
            .unavailable,
            "the server is shutting down",
            reason: .draining,
            serverTimeMilliseconds: clock.now.milliseconds
        )
        ServerConnection.goAway(error, to: output)
        guard sendOutput(connection) else { return }
        settle(connection)
    }
}
