internal import KVHistory
package import KVMetadata
internal import KVShardMap

extension Scenario {
    /// A cluster whose planner places the shards.
    package struct Planning: Sendable {
        package var policy: ClusterPolicy
        /// Nodes without one are zones of their own.
        var zones: [String: String] = [:]
        /// It begins with a map file, and is planned later.
        var beginsWithFile = false
    }

    /// Makes the cluster a planned one. Most have three nodes and few shards. One history in 100 has the default of 256
    /// shards, and one in 1000 has 30 nodes. Some nodes join later.
    mutating func addPlanner(nodeCount: Int?, isReference: Bool) {
        var random = SeededRandom.stream(32, of: seed)
        let (lease, hasAllShards) = (Int(leaseMilliseconds), seed % 150 == 50 || seed % 300 == 100)
        let isSmall = hasAllShards || isReference && random.chance(0.85)
        let nodeCount = nodeCount ?? (seed % 1000 == 730 ? 30 : isSmall ? 3 : random.number(4...7))
        nodes = (1...nodeCount).map { "n\($0)" }
        if nodeCount > 3 { milliseconds = random.number(15...30) * lease }
        let first = nodeCount - random.number(0...nodeCount / 4)
        let shardCount =
            hasAllShards
            ? ClusterPolicy.defaultShardCount : random.number(nodeCount == 3 ? 1...4 : nodeCount...2 * nodeCount)
        let replicas = isReference || random.chance(0.5) ? 3 : 2
        var policy = ClusterPolicy(nodeCount: first, shardCount: shardCount, replicas: replicas)
        policy.minMembers = minMembers
        policy.replaceAfterMilliseconds = UInt64(random.number(2...6) * lease)
        series = MapSeries(
            nodes: Array(nodes.prefix(first)),
            shardCount: shardCount,
            replicas: policy.replicas,
            minReplicas: 1
        )
        load.contents.keyCount = max(load.contents.keyCount, min(shardCount, 60))
        var planning = Planning(policy: policy, beginsWithFile: random.chance(0.2))
        if random.chance(0.6) {
            let count = random.number(2...4)
            for (index, name) in nodes.enumerated() { planning.zones[name] = "z\(index % count)" }
        }
        self.planning = planning
    }
}
