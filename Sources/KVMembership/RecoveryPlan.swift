import KVCore
import KVSharding

/// What a node answers when it is asked how far its copy of a shard reaches.
struct CopyReport: Sendable, Hashable {
    /// Of the process that answers.
    var incarnation: UInt64
    /// The node has all that its processes had from this incarnation on: each of them closed a complete log.
    var intactSince: UInt64
    var copy: CopyState
}

/// R10 as a function: for whom a recovery must wait, which copy wins, and what may be lost with it.
struct RecoveryPlan: Sendable {
    /// What an operator has declared lost for good, with `shardkv recover`.
    struct WriteOffs: Sendable {
        var nodes: Set<String> = []
        /// The data directories without which members have started.
        var missingDisks = false
    }

    struct Winner: Sendable, Equatable {
        let node: String
        let position: Version
        /// Nil = it has every acknowledged write.
        let loss: ShardView.Loss.Kind?
    }

    /// A replica that had every acknowledged write, and whose copy therefore shows where those writes end.
    private struct Voucher {
        let node: String
        let copy: CopyState
        /// It still has all that it had. Otherwise it has what its disk had, which includes the durable writes.
        let isIntact: Bool
    }

    /// Every member is known to have lost its memory. Silence is no proof of that.
    let hasLostAllMembers: Bool
    /// The nodes that may have a better copy than the winner, and have not answered.
    let awaited: [String]
    /// The shard may go on without the awaited nodes, once they have had their time.
    let mayLeaveOutAwaited: Bool
    /// The nodes that have started without the data directories that the shard needs.
    let missingDisks: [String]
    /// Nil = no node has answered yet.
    let winner: Winner?
    /// Some copy that was not seen may have records beyond the winner's position (R16).
    let leavesGap: Bool
    /// The newest view of which any copy has records. It exceeds the registry's only if that has lost writes (R12).
    let newestView: UInt64

    init(_ view: ShardView, of shard: Int, reports: [String: CopyReport], writeOffs: WriteOffs, _ known: Knowledge) {
        let roster = known.roster
        let owners = roster.owners(of: shard)
        // The members since the last view that could acknowledge a write.
        let holders =
            view.members
            + view.former.filter { $0.leftIn > (known.keeps(.lastWritable) ? view.lastWritable : 0) }.map(\.replica)
        let vouchers = holders.compactMap { Self.voucher($0, reports[$0.node], in: view, roster) }
        let winner = Self.choose(reports, vouchers: vouchers, in: view, owners: owners, known)

        // A former replica has no entry of the view in which it left, nor of a later one.
        let bestView = winner?.position.view ?? 0
        let former = view.former.filter { bestView < max($0.leftIn, 1) && known.keeps(.formerReplicas) }
        let unseen = (view.replicas + former.map(\.replica)).filter { !roster.hasCopy($0) || reports[$0.node] == nil }
        let running = view.members.filter { member in
            !roster.hasRestarted(member) && roster.hasCopy(member) && !writeOffs.nodes.contains(member.node)
        }
        let unanswered = owners.filter { known.reaches($0) && reports[$0] == nil }
        let awaited = Set((running + unseen.filter(roster.hasCopy)).map(\.node) + unanswered).subtracting(
            writeOffs.nodes
        )
        self.awaited = awaited.sorted()
        hasLostAllMembers = running.isEmpty

        // No absent member can serve: it needs the grants of the processes that have restarted, or a new view, and
        // that competes with this recovery's. It has no durable write that their disks lack.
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
        leavesGap = winner?.loss != nil || unseen.contains { $0.hasDisk || !roster.isOver($0) }
        newestView = reports.values.map(\.copy.newest.view).max() ?? 0
    }

    /// Nil = the copy that the node has now is not the one that the replica had.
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
        // A replica has flushed its copy before it becomes a member. Only the one that began the stream has not.
        let beganStream = replica.joined == view.streamStart && view.members.contains(replica)
        guard !isDamaged, position.version >= (beganStream ? view.base : Version(view: replica.joined, count: 0))
        else { return nil }
        return Voucher(node: replica.node, copy: report.copy, isIntact: report.intactSince <= replica.incarnation)
    }

    /// A copy that is known to have every acknowledged write wins. Otherwise, and among those, the greatest position
    /// does. In a tie the exact copy wins, then one with witnessed Sets, and then the node that the map lists first.
    private static func choose(
        _ reports: [String: CopyReport],
        vouchers: [Voucher],
        in view: ShardView,
        owners: [String],
        _ known: Knowledge
    ) -> Winner? {
        let candidates = reports.sorted { $0.key < $1.key }.map { node, report in
            let (copy, position) = (report.copy, report.copy.position)
            let loss = loss(with: copy, at: node, vouchers: vouchers, in: view)
            let rank = (
                loss == nil ? 1 : 0,
                position.version,
                position.isMixed || position.version.isNone ? 0 : 1,
                copy.newest,
                copy.hasWitnessedSets ? 1 : 0,
                -(owners.firstIndex(of: node) ?? owners.count)
            )
            return (winner: Winner(node: node, position: position.version, loss: loss), rank: rank)
        }
        guard known.keeps(.greatestPosition) else { return candidates.first?.winner }
        return candidates.max { $0.rank < $1.rank }?.winner
    }

    /// What may be lost if the shard goes on with this copy.
    private static func loss(with copy: CopyState, at node: String, vouchers: [Voucher], in view: ShardView)
        -> ShardView.Loss.Kind?
    {
        let version = copy.position.version
        if copy.position.isMixed { return copy.newest.isNone ? .everything : .mixedCopy }
        let covered = vouchers.filter { $0.copy.position.version <= version }
        if covered.isEmpty || view.hasAbandoned(copy.newest) { return version.isNone ? .everything : .olderCopy }
        if view.durableWrites == .all { return nil }
        // A replicated Set may be acknowledged before it has a place in the stream. Then only the intact members have
        // it, as witnesses, and the streams of later views (S12).
        let isIntact = vouchers.contains { $0.node == node && $0.isIntact }
        let hasAll = covered.contains { voucher in
            voucher.isIntact
                && (isIntact || !voucher.copy.hasWitnessedSets || voucher.copy.position.version.view < version.view)
        }
        return hasAll ? nil : .recentWrites
    }
}
