internal import KVCluster
internal import KVNode
internal import KVSharding

/// Checks R7 for one shard, at every view and every grant: a process that a view has dropped holds no lease, and the
/// view's author grants it none before it knows that view. A stale read would also need a write and a reader at the
/// right moments.
struct LeaseChecker {
    /// A view that was written, though its author may not know that.
    private struct Proposal {
        let replacedView: UInt64
        let dropped: Set<UInt64>
    }

    /// The processes that were members, and have not become members again.
    private var dropped: Set<UInt64> = []
    /// The last view of each process that has dropped members.
    private var proposals: [UInt64: Proposal] = [:]

    mutating func note(_ view: ShardView, after old: ShardView, by author: UInt64?) {
        // A recovery waits for leases only after its view is written, and a shard without nodes takes no writes.
        // A rebuild of the registry, which has no author, drops members only to make the shard recover.
        if view.logStart == old.logStart, !view.members.isEmpty, let author {
            let leaving = Set(old.members.map(\.process)).subtracting(view.members.map(\.process))
            dropped.formUnion(leaving)
            if !leaving.isEmpty { proposals[author] = Proposal(replacedView: old.number, dropped: leaving) }
        }
        dropped.subtract(view.members.map(\.process))
    }

    func violation(of shard: Int, in cluster: SimulatedCluster) -> String? {
        let reader = dropped.filter { cluster.living($0)?.node.hasLease(shard) == true }.min()
        return reader.flatMap(cluster.living).map { "has dropped \($0.name), which holds a lease" }
    }

    func violation(of shard: Int, byGrantOf giver: SimulatedProcess, to receiver: SimulatedProcess) -> String? {
        guard let proposal = proposals[giver.number], proposal.dropped.contains(receiver.number),
            giver.node.observedReplica(of: shard).view == proposal.replacedView
        else { return nil }
        return "has dropped \(receiver.name) at the proposal of \(giver.name), which still grants it a lease"
    }
}
