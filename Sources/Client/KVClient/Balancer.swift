/// Chooses the replica that a read asks first.
package protocol Balancer: Sendable {
    /// Returns the index of the chosen replica in `nodes`, a non-empty subset of the route's nodes.
    /// - Parameter now: the current time, in microseconds.
    func first(of nodes: [NodeState], route: Route, now: UInt64) -> Int
}

/// Chooses each shard's replicas in turn. It starts at a random replica, so that clients that make only one call also
/// spread their load.
package struct RoundRobinBalancer: Balancer {
    package init() {}

    package func first(of nodes: [NodeState], route: Route, now: UInt64) -> Int {
        Int(truncatingIfNeeded: route.nextTurn() % UInt64(nodes.count))
    }
}

/// Chooses the less busy of two random replicas ("the power of two choices"). If all clients chose the least busy
/// replica, they would overload it. Two random choices spread the load, and avoid a slow replica nearly as well.
package struct LeastCostBalancer: Balancer {
    /// Both choices come from one random number. The second choice discards this many low bits.
    private static var secondChoiceShiftBits: UInt64 { 24 }

    package init() {}

    package func first(of nodes: [NodeState], route: Route, now: UInt64) -> Int {
        if nodes.count == 1 { return 0 }
        let random = Self.pseudoRandom(route.nextTurn())
        let first = Int(random % UInt64(nodes.count))
        var second = Int((random >> Self.secondChoiceShiftBits) % UInt64(nodes.count - 1))
        // Skip over the first choice, so that the two choices differ.
        if second >= first { second += 1 }
        let secondCost = nodes[second].cost(now: now)
        let firstCost = nodes[first].cost(now: now)
        return secondCost < firstCost ? second : first
    }

    /// Turns consecutive numbers into pseudo-random ones (SplitMix64). The system's generator would cost a system call.
    private static func pseudoRandom(_ number: UInt64) -> UInt64 {
        var word = number &* 0x9e37_79b9_7f4a_7c15
        word = (word ^ (word >> 30)) &* 0xbf58_476d_1ce4_e5b9
        word = (word ^ (word >> 27)) &* 0x94d0_49bb_1331_11eb
        return (word ^ (word >> 31)) >> 8
    }
}
