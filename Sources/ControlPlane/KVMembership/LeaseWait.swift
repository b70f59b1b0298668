import KVCore
import KVMetadata
import KVShardMap

/// A replica's wait for the leases of the replicas that have been dropped from its shard (rule P3 of
/// docs/internals/replication.md).
///
/// Suppose that n1 and n2 drop n3, which is cut off and still answers reads. Each of them makes and takes no entry
/// until its own last grant to n3 is no longer fresh. A commit needs both, so by then n3 lacks two fresh grants. A lone
/// member waits until its grant is no longer valid. Later grants do not count, because they tell n3 of its drop.
struct LeaseWait: Sendable {
    /// For each dropped process, the grants that it had from this node when this node learned of the drop.
    private var grants: [UInt64: LeaseGrants.Ends] = [:]

    /// Notes the replicas that have left. Call it at the moment at which the node adopts `next`.
    mutating func follow(from view: ShardView, to next: ShardView, _ known: ClusterState) {
        if !known.keeps(.lastingWait) { grants = [:] }
        // A replica that is joining in `view` may have become a member in a view that this node has skipped.
        for old in view.replicas where old.process != next.resigned {
            grants[old.process] = known.grants.ends(givenTo: old.process)
        }
        // A process that has joined again knows of its drop.
        let current = next.replicas
        grants = grants.filter { process, ends in known.now < ends.valid && !current.contains { $0.process == process }
        }
    }

    /// When a member of this view may make and take entries again, or nil if it may do so now.
    func end(in view: ShardView, _ known: ClusterState) -> MonotonicTime? {
        guard !grants.isEmpty else { return nil }
        let isAlone = view.members.count == 1 && known.keeps(.loneWait)
        let ends = grants.filter { !known.roster.hasExited($0.key) }.values.map { isAlone ? $0.valid : $0.fresh }
        return ends.max().flatMap { known.now < $0 ? $0 : nil }
    }
}
