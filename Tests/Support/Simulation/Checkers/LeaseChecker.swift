internal import KVNode
internal import KVSharding

/// Checks R7 for one shard, at every view and every grant: a process that a view has dropped holds no lease. A stale
/// read would also need a write and a reader at the right moments.
struct LeaseChecker {
    /// The processes that were members, and have not become members again.
    private var dropped: Set<UInt64> = []

    mutating func note(_ view: ShardView, after old: ShardView) {
        // A recovery waits for leases only after its view is written, and a shard without nodes takes no writes.
        if view.streamStart == old.streamStart, !view.members.isEmpty { dropped.formUnion(old.members.map(\.process)) }
        dropped.subtract(view.members.map(\.process))
    }

    func violation(of shard: Int, in cluster: SimulatedCluster) -> String? {
        let reader = dropped.filter { cluster.living($0)?.node.hasLease(shard) == true }.min()
        return reader.flatMap(cluster.living).map { "has dropped \($0.name), which holds a lease" }
    }
}
