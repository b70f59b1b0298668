internal import KVCore
internal import KVWire
internal import Synchronization

/// One event loop's view of the memory budget that all connections of the server share. It covers incomplete requests
/// and unsent responses. When the budget is exceeded, the connection with the greatest `weight` is evicted.
struct ConnectionBudget {
    private let gauges: ServerGauges
    private let otherLoops: [LoopMailbox]

    init(_ gauges: ServerGauges, otherLoops: [LoopMailbox]) {
        self.gauges = gauges
        self.otherLoops = otherLoops
    }

    var isExceeded: Bool {
        gauges.heldBytes.load(ordering: .relaxed) > gauges.budgetBytes.load(ordering: .relaxed)
    }

    /// The least weight for which this loop evicts a connection at another loop's request.
    var requestedWeight: Int { gauges.leastWeight.load(ordering: .relaxed) }

    /// Updates a connection's charge to the memory that it holds now. A closed connection is never charged.
    /// - Returns: false if the charge has grown, and the budget is exceeded.
    @inline(__always)
    func charge(_ connection: Connection.Pointer) -> Bool {
        let held = connection.pointee.heldBytes
        let change = held - connection.pointee.chargedBytes
        if change == 0 || connection.pointee.isClosed { return true }
        connection.pointee.chargedBytes = held
        let total = gauges.heldBytes.add(change, ordering: .relaxed).newValue
        if held == 0 { connection.pointee.isSpared = false }
        return change < 0 || total <= gauges.budgetBytes.load(ordering: .relaxed)
    }

    func release(_ connection: Connection.Pointer) {
        gauges.heldBytes.subtract(exchange(&connection.pointee.chargedBytes, with: 0), ordering: .relaxed)
    }

    /// Returns a connection's priority for eviction: bytes × (100 + idle milliseconds). The constant makes active
    /// connections rank by size too. It is scaled up for unauthenticated clients, and down for other nodes.
    func weight(of connection: Connection.Pointer, at now: LoopTime) -> Int {
        let pause = now.milliseconds(since: connection.pointee.movedAt)
        let weight = connection.pointee.chargedBytes * Int(100 + min(pause, 100_000))
        return connection.pointee.isAnonymous ? weight << 16 : connection.pointee.isOfNode ? weight >> 4 : weight
    }

    /// Asks the other loops to evict one of their connections instead of this one. A connection is spared only once,
    /// until it has released all its memory.
    /// - Returns: false if no loop was asked.
    func askOtherLoops(toSpare connection: Connection.Pointer, at now: LoopTime) -> Bool {
        if connection.pointee.isSpared || otherLoops.isEmpty { return false }
        connection.pointee.isSpared = true
        gauges.leastWeight.store(weight(of: connection, at: now) / 2, ordering: .relaxed)
        for loop in otherLoops { loop.ring() }
        return true
    }

    /// The error for a client that is evicted.
    func refusal(of connection: Connection.Pointer) -> RPCError {
        let held = connection.pointee.chargedBytes
        let limit = gauges.budgetBytes.load(ordering: .relaxed)
        let message =
            "connection memory exhausted: this connection holds \(held) bytes (limit \(limit) for all connections); "
            + "raise --max-connection-memory"
        return RPCError(.resourceExhausted, message, reason: .overloaded)
    }
}
