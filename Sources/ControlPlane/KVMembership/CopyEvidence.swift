import KVCore
import KVMetadata
import KVShardMap

/// What the copies that nodes have reported to a recovery prove about a shard's committed entries (rule R10 of
/// docs/internals/replication.md). A copy's position is the version of its last entry.
///
/// There are two proofs that a copy has all of them. Each entry is on the disks of `ShardView.copies` holders, so one
/// is that fewer holders than that may be ahead of the copy. The other is that the copy reaches an intact voucher.
struct CopyEvidence {
    /// A replica without which nothing was committed, and whose node has reported its copy.
    private struct Voucher {
        let position: Version
        /// Whether the node has kept its memory or closed its write-ahead log. Otherwise it has only the entries that
        /// it flushed.
        let isIntact: Bool
    }

    /// The members, and the replicas that left when commits had already stopped.
    let lastMembers: [ShardView.Replica]

    private let view: ShardView
    /// Each holder, with its position unless it is silent, damaged or on another disk.
    private let holders: [(holder: ShardView.Holder, position: Version?)]
    private let vouchers: [Voucher]
    private let countsHolders: Bool
    private let lastCommitted: UInt64
    /// Whether no view of this durable shard has accepted writes, and no reported copy is from a later view, which the
    /// registry would have lost. The copies may have no-op entries.
    private let wasNeverWritable: Bool
    /// Whether, in addition, no reported copy has an entry. An interrupted catch-up has then left an empty copy, which
    /// is as good as a consistent one.
    private let isUnwritten: Bool

    init(_ view: ShardView, reports: [String: CopyReport], _ known: ClusterState) {
        let lastWritable = known.keeps(.lastWritable) ? view.lastWritable : 0
        let newest: Version = reports.values.map(\.copy.newest).max() ?? .none
        wasNeverWritable = view.durableCopies > 0 && view.lastWritable == 0 && newest.view <= view.number
        let isUnwritten = wasNeverWritable && newest.isNone
        func position(of replica: ShardView.Replica) -> Version? {
            guard let copy = reports[replica.node]?.copy, known.roster.hasCopy(replica), !view.hasAbandoned(copy.newest)
            else { return nil }
            let isDamaged = copy.position.isInconsistent && copy.position.version.isNone && !isUnwritten
            // A replica flushes before it becomes a member, so a disk with less was erased or restored from a snapshot.
            let minPosition = view.holder(replica.node)?.minPosition ?? Version(view: replica.joined, count: 0)
            guard isDamaged || copy.position.version < minPosition else { return copy.position.version }
            (isDamaged ? RareBranch.damagedHolder : .holderBelowMinPosition).reach()
            return nil
        }
        self.view = view
        self.isUnwritten = isUnwritten
        countsHolders = known.keeps(.missingHolders)
        lastCommitted = known.keeps(.lastWritable) ? view.lastCommitted : 0
        lastMembers = view.members + view.former.filter { $0.leftIn > lastWritable }.map(\.replica)
        holders = view.holders.map { ($0, position(of: $0.replica)) }
        vouchers = lastMembers.compactMap { replica in
            let isIntact = reports[replica.node]?.intactSince ?? .max <= replica.incarnation
            return position(of: replica).map { Voucher(position: $0, isIntact: isIntact) }
        }
    }

    /// Whether the evidence holds even if one disk was rolled back or has lost its last flush unnoticed. Only a second
    /// one of the `lastMembers` can tell that, because no other replica has to have the last entries.
    var isConfirmed: Bool { vouchers.count >= 2 || wasNeverWritable }

    /// The nodes of the holders that may have flushed a committed entry beyond `version`. A former member has none
    /// from the view in which it left, or from a later one.
    func missingHolders(beyond version: Version) -> [String] {
        holders.filter { holder, position in
            version.view < holder.leftIn && position.map { $0 > version } ?? true
        }.map(\.holder.replica.node)
    }

    /// Returns the kind of data loss that continuing with this copy may cause, or nil if nothing is lost.
    func loss(with copy: CopyState) -> ShardView.Loss.Kind? {
        let version = copy.position.version
        if copy.position.isInconsistent, !isUnwritten { return copy.newest.isNone ? .everything : .inconsistentCopy }
        // All disks may have been restored from snapshots, and then agree with each other.
        let isRolledBack = view.durableCopies > 0 && version.view < lastCommitted
        if !view.hasAbandoned(copy.newest), !isRolledBack {
            let reached = vouchers.filter { $0.position <= version }
            if missingHolders(beyond: version).count < view.durableCopies || reached.contains(where: \.isIntact) {
                return nil
            }
            if !reached.isEmpty, view.durableCopies == 0 { return .recentWrites }
            if !reached.isEmpty, !countsHolders { return nil }
        }
        return version.isNone ? .everything : .olderCopy
    }
}
