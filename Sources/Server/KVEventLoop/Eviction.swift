internal import Synchronization

/// Ends connections when the `ConnectionBudget` is exceeded, in the order of their weights.
enum Eviction {
    /// Evicts other connections for one whose charge has exceeded the budget.
    /// - Returns: false if the caller must evict this connection.
    @inline(never)
    static func makeRoom(for connection: Connection.Pointer, _ sockets: inout ClientSockets) -> Bool {
        let now = sockets.clock.passStart
        connection.pointee.movedAt = now
        while sockets.budget.isExceeded, let heaviest = heaviest(beside: connection, sockets),
            2 * weight(heaviest, sockets) >= weight(connection, sockets)
        {
            evict(heaviest, &sockets)
        }
        if !sockets.budget.isExceeded { return true }
        return sockets.budget.askOtherLoops(toSpare: connection, at: now)
    }

    /// Evicts this loop's connection with the greatest `ConnectionBudget.weight`, if another loop has asked for memory.
    static func giveMemory(_ sockets: inout ClientSockets) {
        guard sockets.budget.isExceeded, let heaviest = heaviest(beside: nil, sockets),
            weight(heaviest, sockets) >= sockets.budget.requestedWeight
        else { return }
        evict(heaviest, &sockets)
    }

    /// Evicts a connection. The client is told why, unless it has not read its earlier responses.
    @inline(never)
    static func evict(_ connection: Connection.Pointer, _ sockets: inout ClientSockets) {
        if connection.pointee.isClosed { return }
        sockets.gauges.endedForMemory.add(1, ordering: .relaxed)
        if connection.pointee.output.isEmpty {
            sockets.end(connection, sockets.budget.refusal(of: connection))
        } else {
            sockets.close(connection)
        }
    }

    private static func heaviest(beside connection: Connection.Pointer?, _ sockets: borrowing ClientSockets)
        -> Connection.Pointer?
    {
        var heaviest: Connection.Pointer?
        for other in sockets.table.all where other != connection && other.pointee.chargedBytes > 0 {
            if sockets.batch.contains(other) { continue }
            if let heaviest, weight(other, sockets) <= weight(heaviest, sockets) { continue }
            heaviest = other
        }
        return heaviest
    }

    private static func weight(_ connection: Connection.Pointer, _ sockets: borrowing ClientSockets) -> Int {
        sockets.budget.weight(of: connection, at: sockets.clock.passStart)
    }
}
