internal import KVWire
internal import Synchronization

/// What connections hold between two passes: requests that have arrived in part, or wait for other replicas, and
/// answers that are not read. All together may take `memoryBudgetBytes`; beyond it the connection ends that holds most,
/// and for longest without a byte moving.
extension ServerLoop {
    /// Books what a connection holds now.
    /// - Returns: false if it is the one that has to end.
    mutating func chargeMemory(of connection: Connection.Pointer) -> Bool {
        let held = connection.pointee.heldBytes
        let change = held - connection.pointee.chargedBytes
        if change == 0 { return true }
        connection.pointee.chargedBytes = held
        let total = gauges.heldBytes.add(change, ordering: .relaxed).newValue
        if held == 0 { connection.pointee.isSpared = false }
        return change < 0 || total <= configuration.memoryBudgetBytes || makeRoom(for: connection)
    }

    /// Ends the connections that hold most until the others fit.
    private mutating func makeRoom(for connection: Connection.Pointer) -> Bool {
        connection.pointee.movedAt = clock.monotonic
        while isOverBudget, let heaviest = heaviest(beside: connection), 2 * weight(heaviest) >= weight(connection) {
            endForMemory(heaviest)
        }
        if !isOverBudget { return true }
        // The heaviest may be another loop's. That loop ends it, or else this one goes the next time.
        if connection.pointee.isSpared || loops.count == 1 { return false }
        connection.pointee.isSpared = true
        gauges.leastWeight.store(weight(connection) / 2, ordering: .relaxed)
        for loop in loops where loop !== mailbox { loop.ring() }
        return true
    }

    /// Another loop's connection needs memory: ends the heaviest of this one if it holds as much.
    mutating func giveMemory() {
        guard isOverBudget, let heaviest = heaviest(beside: nil),
            weight(heaviest) >= gauges.leastWeight.load(ordering: .relaxed)
        else { return }
        endForMemory(heaviest)
    }

    private var isOverBudget: Bool {
        gauges.heldBytes.load(ordering: .relaxed) > configuration.memoryBudgetBytes
    }

    private func heaviest(beside connection: Connection.Pointer?) -> Connection.Pointer? {
        var heaviest: Connection.Pointer?
        for other in connections where other != connection && other.pointee.chargedBytes > 0 {
            if crossConnectionBatch.contains(other) { continue }
            if heaviest == nil || weight(other) > weight(heaviest!) { heaviest = other }
        }
        return heaviest
    }

    /// Bytes times milliseconds: what it keeps from others. One that moves counts as if it had paused for a moment.
    /// Anonymous clients end first, and other nodes last.
    private func weight(_ connection: Connection.Pointer) -> Int {
        let pause = clock.monotonic - min(clock.monotonic, connection.pointee.movedAt)
        let weight = connection.pointee.chargedBytes * Int(100 + min(pause, 100_000))
        return connection.pointee.isAnonymous ? weight << 16 : connection.pointee.isOfNode ? weight >> 4 : weight
    }

    /// Ends a connection for what it holds. Unsent answers end in the middle of a frame, where no other can follow;
    /// else the client is told why.
    mutating func endForMemory(_ connection: Connection.Pointer) {
        gauges.endedForMemory.add(1, ordering: .relaxed)
        let held = connection.pointee.chargedBytes
        if connection.pointee.output.isEmpty {
            let limit = configuration.memoryBudgetBytes
            let message = "the connection holds \(held) bytes; those of all clients may hold \(limit)"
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
        connection.pointee.owedBytes = 0
        turns.remove(connection)
        let session = connection.pointee.session
        dropSession(of: connection)
        _ = chargeMemory(of: connection)
        var error = error
        error.serverTimeMilliseconds = clock.now
        if let session {
            session.abort()
            _ = session.write(to: output, limit: configuration.outputLimitBytes)
        } else {
            ServerConnection.goAway(error, to: output)
        }
        guard sendOutput(connection) else { return }
        settle(connection)
    }

    /// Tells a client that this server goes away; what it asked before is answered still.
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
            serverTimeMilliseconds: clock.now
        )
        ServerConnection.goAway(error, to: output)
        guard sendOutput(connection) else { return }
        settle(connection)
    }
}
