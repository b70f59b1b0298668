import KVCore
import KVSharding

/// A node's report of how up to date its copy of a shard is.
struct CopyReport: Sendable, Hashable {
    /// The incarnation of the reporting process, a number that grows with each restart of its node.
    var incarnation: UInt64
    /// The incarnation since which the node has lost no data, because each process closed its write-ahead log cleanly.
    var intactSince: UInt64
    var copy: CopyState
}

/// Decides how to recover a shard that has lost all its members (in-sync replicas): which nodes to wait for, which copy
/// wins, and which writes may be lost (R10). A copy's position is the version of the last write that it has applied.
///
/// A view is a numbered list of the shard's replicas, and each version contains the number of the view in which it was
/// written. Tags such as R10 name rules of docs/replication.md.
struct RecoveryPlan: Sendable {
    /// The nodes and disks that an operator has declared permanently lost, with `shardkv recover`.
    struct WriteOffs: Sendable {
        var nodes: Set<String> = []
        /// Whether the missing data directories of restarted members are declared lost.
        var missingDisks = false
    }

    struct Winner: Sendable, Equatable {
        let node: String
        let position: Version
        /// The kind of possible data loss, or nil if the copy has every acknowledged write.
        let loss: ShardView.Loss.Kind?
    }

    /// A replica that had every acknowledged write. Its reported position shows how far the winner must reach.
    private struct Voucher {
        let node: String
        let copy: CopyState
        /// Whether the node has lost no data since it hosted this replica. If false, it has only the contents of its
        /// disk, which include the durable writes.
        let isIntact: Bool
    }

    /// Whether every member has restarted, lost its copy or been declared lost. A member that is merely silent does not
    /// count, because it may still be running.
    let hasLostAllMembers: Bool
    /// The nodes that may have a better copy than the winner, and have not answered.
    let awaited: [String]
    /// Whether the shard may continue without the awaited nodes after a grace period.
    let mayLeaveOutAwaited: Bool
    /// The nodes that have started without the data directories that the shard needs.
    let missingDisks: [String]
    /// The best copy reported so far, or nil if no node has answered yet.
    let winner: Winner?
    /// Whether a copy that was not reported may have records beyond the winner's position. Such a copy is backed up
    /// before it rejoins (R16).
    let leavesGap: Bool
    /// The newest view number found in any copy. It exceeds the registry's only if the registry has lost writes, as
    /// after a restore from a backup (R12).
    let newestView: UInt64

    init(_ view: ShardView, of shard: Int, reports: [String: CopyReport], writeOffs: WriteOffs, _ known: Knowledge) {
        let roster = known.roster
        let owners = roster.owners(of: shard)
        // The replicas that had every acknowledged write: the members, and those that left after writes had stopped.
        let holders =
            view.members
            + view.former.filter { $0.leftIn > (known.keeps(.lastWritable) ? view.lastWritable : 0) }.map(\.replica)
        let vouchers = holders.compactMap { Self.voucher($0, reports[$0.node], in: view, roster) }
        let winner = Self.choose(reports, vouchers: vouchers, in: view, owners: owners, known)

        // Wait for a former replica only if it may have newer data. It has no entries from the view in which it left,
        // or later.
        let bestView = winner?.position.view ?? 0
        let former = view.former.filter { bestView < max($0.leftIn, 1) && known.keeps(.formerReplicas) }
        let unseen = (view.replicas + former.map(\.replica)).filter { !roster.hasCopy($0) || reports[$0.node] == nil }
        let notYetRestarted = view.members.filter { member in
            !roster.hasRestarted(member) && roster.hasCopy(member) && !writeOffs.nodes.contains(member.node)
        }
        let unanswered = owners.filter { known.reaches($0) && reports[$0] == nil }
        let awaited = Set((notYetRestarted + unseen.filter(roster.hasCopy)).map(\.node) + unanswered).subtracting(
            writeOffs.nodes
        )
        self.awaited = awaited.sorted()
        hasLostAllMembers = notYetRestarted.isEmpty

        // The shard may continue without unreachable nodes if its writes are durable and enough members have
        // reported their copies, which then have all durable writes. An absent member cannot serve meanwhile: it would
        // need a read lease from processes that have restarted, or a new view, which would conflict with this
        // recovery's.
        let restarted = vouchers.count { view.member($0.node) != nil }
        mayLeaveOutAwaited =
            !awaited.isEmpty && !awaited.contains(where: known.reaches)
            && (view.durableWrites != .onRequest || !known.keeps(.absentMembers))
            && restarted >= max(1, min(view.minMembers, view.members.count))

        let needsDisks = vouchers.isEmpty && !writeOffs.missingDisks && known.keeps(.missingDisks)
        let better = holders + former.filter { $0.leftIn > 0 }.map(\.replica)
        let missing = better.filter { needsDisks && $0.hasDisk && !roster.hasCopy($0) }
        missingDisks = Set(missing.map(\.node)).subtracting(writeOffs.nodes).sorted()

        self.winner = winner
        leavesGap = winner?.loss != nil || unseen.contains { $0.hasDisk || !roster.hasExitedOrRestarted($0) }
        newestView = reports.values.map(\.copy.newest.view).max() ?? 0
    }

    /// Returns the replica as a voucher, or nil if its node has not reported the copy that the replica had.
    private static func voucher(
        _ replica: ShardView.Replica,
        _ report: CopyReport?,
        in view: ShardView,
        _ roster: Roster
    )
        -> Voucher?
    {
        guard let report, roster.hasCopy(replica), !view.hasAbandoned(report.copy.newest) else { return nil }
        let position = report.copy.position
        let isDamaged = position.isMixed && position.version.isNone
        // Reject a copy that is older than this replica is known to have been. A replica flushes before it becomes a
        // member, so its position must reach the view in which it joined. A member with which the shard was created or
        // recovered need only reach the position at that time, `view.base`.
        let beganStream = replica.joined == view.streamStart && view.members.contains(replica)
        guard !isDamaged, position.version >= (beganStream ? view.base : Version(view: replica.joined, count: 0))
        else { return nil }
        return Voucher(node: replica.node, copy: report.copy, isIntact: report.intactSince <= replica.incarnation)
    }

    /// Picks the best copy by these criteria, in order: it is known to have every acknowledged write; it has the
    /// greatest position; it is consistent (neither catching up nor damaged); it has the newest record; the shard map
    /// lists its node first.
    private static func choose(
        _ reports: [String: CopyReport],
        vouchers: [Voucher],
        in view: ShardView,
        owners: [String],
        _ known: Knowledge
    ) -> Winner? {
        let candidates = reports.sorted { $0.key < $1.key }.map { node, report in
            let (copy, position) = (report.copy, report.copy.position)
            let loss = loss(with: copy, vouchers: vouchers, in: view)
            let rank = (
                loss == nil ? 1 : 0,
                position.version,
                position.isMixed || position.version.isNone ? 0 : 1,
                copy.newest,
                -(owners.firstIndex(of: node) ?? owners.count)
            )
            return (winner: Winner(node: node, position: position.version, loss: loss), rank: rank)
        }
        guard known.keeps(.greatestPosition) else { return candidates.first?.winner }
        return candidates.max { $0.rank < $1.rank }?.winner
    }

    /// Returns the kind of data loss that continuing with this copy may cause, or nil if nothing is lost.
    private static func loss(with copy: CopyState, vouchers: [Voucher], in view: ShardView)
        -> ShardView.Loss.Kind?
    {
        let version = copy.position.version
        if copy.position.isMixed { return copy.newest.isNone ? .everything : .mixedCopy }
        let covered = vouchers.filter { $0.copy.position.version <= version }
        if covered.isEmpty || view.hasAbandoned(copy.newest) { return version.isNone ? .everything : .olderCopy }
        return view.durableWrites == .all || covered.contains(where: \.isIntact) ? nil : .recentWrites
    }
}
