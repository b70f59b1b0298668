import KVCore
import KVMetadata
import KVShardMap

/// Decides which replicas a partition leaves out of this node's shards (rule R8 of docs/internals/replication.md).
/// Shards with the same replicas share one decision and one wait, so they fail over in one batch.
struct PartitionResolver: Sendable {
    /// The nodes of a shard's replicas whose processes still run.
    struct Replicas: Hashable, Sendable {
        let members: Set<String>
        let joiners: Set<String>

        init(_ view: ShardView, _ roster: Roster) {
            func running(_ replicas: [ShardView.Replica]) -> Set<String> {
                Set(replicas.filter { $0.node == roster.node || !roster.hasExitedOrRestarted($0) }.map(\.node))
            }
            members = running(view.members)
            joiners = running(view.joining)
        }
    }

    struct Split: Sendable {
        /// The replicas outside this node's best-connected group.
        let leftOut: Set<String>
        let choice: LinkMatrix.Choice
        /// Since when some of these replicas have been left out, and no other one has returned.
        var since: MonotonicTime
    }

    private let node: String
    private var partitions = ShardGroups<Replicas, Split?>()

    init(node: String) { self.node = node }

    /// The split of a shard, or nil if this node is no member of it, or leaves no replica out.
    subscript(shard: Int) -> Split? { partitions.state(of: shard) ?? nil }

    /// How long a grant to `peer` may be fresh. If rival groups are about to race for a view without it, its freshness
    /// ends when they begin, so that their writes need not wait for it afterwards (P3). If no view has come a lease
    /// period later, the registry is probably away, and the peer may read again.
    func freshness(for peer: String, _ times: ReplicationTimes, now: MonotonicTime) -> UInt64 {
        partitions.groups.values.reduce(times.freshness) { shortest, group in
            guard let split = group.state, split.choice.waitLeases == 0, split.choice.contested.contains(peer) else {
                return shortest
            }
            let race: MonotonicTime = split.since + times.longestSpread
            return now < race + times.lease ? min(shortest, race.milliseconds(since: now)) : shortest
        }
    }

    /// - Parameter replicas: nil if this node is no member of the shard.
    mutating func assign(_ shard: Int, to replicas: Replicas?, _ matrix: LinkMatrix, now: MonotonicTime) {
        partitions.assign(shard, to: replicas) { [node] in
            replicas.flatMap { Self.split($0, at: node, by: matrix, since: now) }
        }
    }

    /// Decides again, after the matrix has changed. A fault also ends link by link, so the wait begins again when only
    /// some of the replicas have returned.
    mutating func follow(_ matrix: LinkMatrix, now: MonotonicTime) {
        partitions.updateEach { [node] replicas, _, split in
            let earlier: Set<String> = split?.leftOut ?? []
            split = Self.split(replicas, at: node, by: matrix, since: split?.since ?? now)
            if split?.leftOut.isStrictSubset(of: earlier) == true { split?.since = now }
        }
    }

    private static func split(_ replicas: Replicas, at node: String, by matrix: LinkMatrix, since: MonotonicTime)
        -> Split?
    {
        guard !matrix.down.isEmpty else { return nil }
        let choice = matrix.choose(for: node, among: Array(replicas.members))
        let joiners = replicas.joiners.filter { !matrix.connects($0, to: choice.kept) }
        let leftOut = replicas.members.subtracting(choice.kept).union(joiners)
        return leftOut.isEmpty ? nil : Split(leftOut: leftOut, choice: choice, since: since)
    }
}
