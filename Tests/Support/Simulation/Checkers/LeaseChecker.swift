internal import KVCore
internal import KVMetadata
internal import KVNode
internal import KVShardMap

/// Checks the leases of one shard at every view, grant and AppendEntries request. A stale read would also need a write
/// and a reader at the right moments.
/// - A process that has left holds no lease once all members of a later view have an entry of that view (P1 to P5).
/// - If it has resigned, it holds none once that view is written (P4, R7).
struct LeaseChecker {
    /// The processes that were members, and have not become members again. Each has the views since its drop, or nil if
    /// nobody waits for its lease.
    private var dropped: [UInt64: [ShardView]?] = [:]

    mutating func note(_ view: ShardView, after old: ShardView, by author: UInt64?, in cluster: SimulatedCluster) {
        let leaving = Set(old.members.map(\.process)).subtracting(view.members.map(\.process))
        // A shard without nodes takes no writes.
        if !view.members.isEmpty, let author {
            let isRecovery = view.logStart != old.logStart
            // The only replica of a view needs no grant.
            for process in leaving where !isRecovery || old.replicas.count > 1 {
                let isAwaited = isRecovery || process != author
                dropped.updateValue(isAwaited ? [] : nil, forKey: process)
            }
        }
        if author == nil, old.replicas.count > 1 {
            // A rebuild of the registry drops members only to make the shard recover. The nodes that it lists instead
            // are those that the operator has declared lost.
            for member in old.members where view.member(member.node) == nil { dropped[member.process] = .some([]) }
        }
        for member in view.members { dropped.removeValue(forKey: member.process) }
        dropped = dropped.filter { cluster.living($0.key) != nil }.mapValues { $0.map { $0 + [view] } }
    }

    func violation(of shard: Int, log: LogTree, in cluster: SimulatedCluster) -> String? {
        let readers = dropped.filter { process, views in
            cluster.living(process)?.node.hasLease(shard) == true
                && views?.contains { hasEntryAtAllMembers($0, of: shard, log: log, in: cluster) } ?? true
        }
        return readers.keys.min().flatMap(cluster.living).map { "has dropped \($0.name), which holds a lease" }
    }

    /// A view may end before its primary has made an entry. The entries of the next view need that view's members.
    private func hasEntryAtAllMembers(
        _ view: ShardView,
        of shard: Int,
        log: LogTree,
        in cluster: SimulatedCluster
    ) -> Bool {
        !view.members.isEmpty && log.entries[Version(view: view.number, count: 1)] != nil
            && view.members.allSatisfy { member in
                let last = cluster.living(member.process)?.node.observedReplica(of: shard).last ?? .none
                return last > Version(view: view.number, count: 0)
            }
    }
}
