internal import KVHistory
package import KVSharding

extension Scenario {
    /// A cluster whose planner places the shards. Each history draws rates of its own, in milliseconds between two
    /// events, or nil if there are none.
    package struct Planning: Sendable {
        package var policy: ClusterPolicy
        /// Nodes without one are zones of their own.
        var zones: [String: String] = [:]
        /// The map with which the planner has come to rest.
        var lastMap: ShardMap?
        /// It begins with a map file, and is planned later.
        var beginsWithFile = false
        /// A node stays away for longer than the policy waits.
        var death: ClosedRange<Int>?
        /// A node comes and goes several times.
        var flapping: ClosedRange<Int>?
        /// The nodes split into two sides. Both reach the registry, and both have a planner.
        var partition: ClosedRange<Int>?
        /// A node joins, or an operator changes the policy.
        var operation: ClosedRange<Int>?

        /// One history in 25 is planned, and one in 1000 has 30 nodes. Returns nil for a history that is not planned.
        static func nodeCount(seed: UInt64) -> Int? {
            seed % 1000 == 730 ? 30 : seed % 25 == 5 ? 4 + Int(seed / 25 % 4) : nil
        }
    }

    /// The cluster is planned, and has so many nodes, at least 4. Some of them join later.
    package mutating func addPlanner(nodeCount: Int) {
        var random = SeededRandom.stream(32, of: seed)
        let lease = Int(leaseMilliseconds)
        nodes = (1...nodeCount).map { "n\($0)" }
        milliseconds = random.number(15...30) * lease
        (rates.map, standstill, sickness) = (nil, nil, nil)
        (hasOperator, machineLossMilliseconds, unmountMilliseconds) = (false, nil, nil)
        // Where a round trip may take half a lease, nodes flap for ever, and no planner comes to rest.
        network.delayMilliseconds = 0...min(network.delayMilliseconds.upperBound, leaseMilliseconds / 16)
        let first = nodeCount - random.number(0...nodeCount / 4)
        let shardCount = random.number(nodeCount...2 * nodeCount)
        var policy = ClusterPolicy(nodeCount: first, shardCount: shardCount, replicas: random.chance(0.7) ? 3 : 2)
        policy.minMembers = minMembers
        policy.replaceAfterMilliseconds = UInt64(random.number(2...6) * lease)
        series = MapSeries(
            nodes: Array(nodes.prefix(first)),
            shardCount: shardCount,
            replicas: policy.replicas,
            minReplicas: 1
        )
        load.contents.keyCount = max(load.contents.keyCount, shardCount)
        if load.contents.valueBytesMax > 0 {
            for name in nodes where random.chance(0.2) { memoryLimits[name] = random.number(500...5000) * 1000 }
        }
        var planning = Planning(policy: policy, beginsWithFile: random.chance(0.2))
        if random.chance(0.6) {
            let count = random.number(2...4)
            for (index, name) in nodes.enumerated() { planning.zones[name] = "z\(index % count)" }
        }
        func pause(_ chance: Double) -> ClosedRange<Int>? {
            let mean = random.number(2...12) * lease
            return random.chance(chance) ? mean / 4...2 * mean : nil
        }
        (planning.death, planning.flapping) = (pause(0.7), pause(0.4))
        (planning.partition, planning.operation) = (pause(0.4), pause(0.7))
        self.planning = planning
    }
}
