import KVMetadata
import KVPlanner
import KVShardMap

/// Decides whether the nodes have memory for a sharded copy of a Redis database, and if not, what would be enough.
///
/// The nodes that hold the database keep all of it until the cutover. More nodes reduce only their part of the copy, so
/// the required number rises steeply as those nodes fill up.
struct ShardingCapacity {
    private struct Node {
        let memory: ClusterCapacity.Memory
        let shardCount: Int
        /// The size of its smallest shard, which it frees at least for each shard that moves to another node.
        let leastShardBytes: Int
    }

    private let map: ShardMap
    private let copyBytesPerShard: Int
    /// The nodes that have answered, and have a memory limit.
    private let nodes: [Node]

    init(copyBytes: Int, _ map: ShardMap, _ statuses: [GetStatusResponse]) {
        self.map = map
        copyBytesPerShard = copyBytes / map.numShards
        nodes = statuses.compactMap { status in
            guard let memory = ClusterCapacity.Memory(status) else { return nil }
            return Node(
                memory: memory,
                shardCount: map.shards(of: status.node).count,
                leastShardBytes: Int(clamping: status.shards.map(\.bytes).min() ?? 0)
            )
        }
    }

    /// Why the copy does not fit and what to do about it, or nil if it fits.
    var shortage: String? {
        let needs = nodes.map { (memory: $0.memory, bytes: neededBytes(at: $0, shardCount: $0.shardCount)) }
        let unmet = needs.filter { $0.bytes > $0.memory.limit }
        guard let (memory, bytes) = unmet.max(by: { $0.bytes < $1.bytes }) else { return nil }
        let text =
            "to hold both the unsharded and the sharded copy, \(memory.node) needs \(bytes >> 20 + 1) MiB, but its "
            + "limit for records is \(memory.limit >> 20) MiB; restart the nodes with --max-memory "
            + "\(memory.maxMemoryMebibytes(for: bytes))MiB"
        guard let count = sufficientNodeCount else { return "\(text); more nodes of this size would not help" }
        if count == map.nodes.count {
            return "\(text), or wait until the \(count) nodes have equal shares of the shards: see shardkv plan"
        }
        return "\(text), or grow the cluster to \(count) nodes\(map.zones.isEmpty ? "" : " in zones of equal size")"
    }

    /// The memory that a node needs if it has so many shards, with 5% for the applications' writes.
    private func neededBytes(at node: Node, shardCount: Int) -> Int {
        let freed = max(0, node.shardCount - shardCount) * node.leastShardBytes
        return (node.memory.used(adding: copyBytesPerShard * shardCount) - freed) * 21 / 20
    }

    /// The smallest cluster in which the copy fits after rebalancing, or nil if there is none.
    private var sufficientNodeCount: Int? {
        let replicaCount = map.shards.reduce(0) { $0 + map.members(of: $1).count }
        let zoneCount = max(1, Set(map.zones.values).count)
        return stride(from: map.nodes.count, through: replicaCount, by: 1).first { count in
            let shardCount = Planner.mostReplicasPerNode(of: replicaCount, nodeCount: count)
            return count.isMultiple(of: zoneCount)
                && nodes.allSatisfy { neededBytes(at: $0, shardCount: shardCount) <= $0.memory.limit }
        }
    }
}
