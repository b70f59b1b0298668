import KVCore
import KVMetadata
import KVShardMap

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
/// written. Tags such as R10 name rules of docs/internals/replication.md.
struct RecoveryPlan: Sendable {
    /// The nodes and disks that an operator has declared permanently lost, with `shardkv recover`.
    struct WriteOffs: Sendable {
        var nodes: Set<String> = []
        /// Whether the missing data directories of restarted members are declared lost.
        var missingDisks = false
        /// The outcome that the operator has seen and confirmed. It does not cover any other loss.
        var accepted: Winner?
    }

    struct Winner: Sendable, Equatable {
        let node: String
        let position: Version
        /// The kind of possible data loss, or nil if the copy has every acknowledged write.
        let loss: ShardView.Loss.Kind?

        /// Whether this is the outcome that an operator has accepted, or the consistent form of that copy.
        func isCovered(by accepted: Winner?) -> Bool {
            self == accepted
                || loss == .olderCopy && accepted?.loss == .inconsistentCopy && position == accepted?.position
        }
    }

    /// Whether every member has restarted, lost its copy or been declared lost. A member that is merely silent does not
    /// count, because it may still be running.
    let hasLostAllMembers: Bool
    /// The nodes that may have a better copy than the winner, and have not answered.
    let awaited: [String]
    /// Whether the shard may continue without the awaited nodes after a grace period.
    let mayLeaveOutAwaited: Bool
    /// See `CopyEvidence.isConfirmed`.
    let isConfirmed: Bool
    /// The nodes that have started without the data directories that the shard needs.
    let missingDisks: [String]
    /// If a durable shard would lose writes that no operator has given up, the holders that had them. Otherwise empty.
    let incompleteDisks: [String]
    /// The best copy reported so far, or nil if no node has answered yet.
    let winner: Winner?
    /// Whether another copy may have committed records beyond the winner's position. Such a copy is backed up
    /// before it rejoins (R16).
    let leavesGap: Bool
    /// Whether a member that has not been heard may still answer reads, by a lease from the registry (R7).
    let leavesOutReader: Bool
    /// Whether a process that has not been heard may still answer reads, by the grants of the members (P5).
    let leavesOutGrantee: Bool
    /// The reported copies, by node.
    let copies: [String: CopyState]
    /// The newest view number found in any copy. It exceeds the registry's only if the registry has lost writes, as
    /// after a restore from a backup (R12).
    let newestView: UInt64

    init(_ view: ShardView, of shard: Int, reports: [String: CopyReport], writeOffs: WriteOffs, _ known: ClusterState) {
        let roster = known.roster
        let owners = roster.owners(of: shard)
        let evidence = CopyEvidence(view, reports: reports, known)
        let winner = Self.choose(reports, evidence, owners: owners, known)
        let isDurable = view.durableCopies > 0
        let isLossless = winner != nil && winner?.loss == nil

        // Wait for a former replica only if it may have newer data. It has no entries from the view in which it left,
        // or later.
        let bestView = winner?.position.view ?? 0
        let former = view.former.filter { bestView < max($0.leftIn, 1) && known.keeps(.formerReplicas) }
        let isUnseen = { (replica: ShardView.Replica) in !roster.hasCopy(replica) || reports[replica.node] == nil }
        let unseen = (view.replicas + former.map(\.replica)).filter(isUnseen)
        let notYetRestarted = view.members.filter { member in
            !roster.hasRestarted(member) && roster.hasCopy(member) && !writeOffs.nodes.contains(member.node)
        }
        let unanswered = owners.filter { known.reaches($0) && reports[$0] == nil }
        let awaited = Set((notYetRestarted + unseen.filter(roster.hasCopy)).map(\.node) + unanswered).subtracting(
            writeOffs.nodes
        )
        self.awaited = awaited.sorted()
        hasLostAllMembers = notYetRestarted.isEmpty

        // An absent member cannot commit meanwhile: it would need a replica that has reported here, or a new view,
        // which would conflict with this recovery's. It may be serving reads, so take the shard from it only with
        // enough nodes to commit again.
        let present = reports.keys.count { owners.contains($0) || $0 == winner?.node }
        isConfirmed = evidence.isConfirmed || !known.keeps(.secondVoucher)
        mayLeaveOutAwaited =
            !awaited.isEmpty && !awaited.contains(where: known.reaches)
            && (isDurable && isLossless && isConfirmed || !known.keeps(.absentMembers))
            && present >= roster.map?.minMembers(of: shard) ?? 1

        let needsDisks = !isLossless && known.keeps(.missingDisks)
        let better = evidence.lastMembers + former.filter { $0.leftIn > 0 }.map(\.replica)
        let missing = better.filter { needsDisks && !writeOffs.missingDisks && $0.hasDisk && !roster.hasCopy($0) }
        missingDisks = Set(missing.map(\.node)).subtracting(writeOffs.nodes).sorted()

        if let winner, isDurable, needsDisks, !winner.isCovered(by: writeOffs.accepted) {
            if awaited.isEmpty { RareBranch.lossNeedsOperator.reach() }
            let ahead = evidence.missingHolders(beyond: winner.position)
            incompleteDisks = Set(winner.loss == .inconsistentCopy || ahead.isEmpty ? ahead + [winner.node] : ahead)
                .sorted()
        } else {
            incompleteDisks = []
        }

        self.winner = winner
        copies = reports.mapValues(\.copy)
        leavesGap = !isLossless || !isDurable && unseen.contains { $0.hasDisk || !roster.hasExitedOrRestarted($0) }
        let mayRun = { (replica: ShardView.Replica) in isUnseen(replica) && !roster.hasExited(replica.process) }
        leavesOutReader = view.readsNeedRegistry && view.members.contains(where: mayRun)
        let hasHadGrantors = view.replicas.count + view.former.count > 1
        leavesOutGrantee =
            hasHadGrantors && view.members.contains(where: mayRun) || view.dropped.contains(where: mayRun)
        newestView = reports.values.map(\.copy.newest.view).max() ?? 0
    }

    /// Picks the best copy by these criteria, in order: it is known to have every acknowledged write; it has the
    /// greatest position; it is consistent (neither catching up nor damaged); it has the newest record; the shard map
    /// lists its node first.
    private static func choose(
        _ reports: [String: CopyReport],
        _ evidence: CopyEvidence,
        owners: [String],
        _ known: ClusterState
    ) -> Winner? {
        let candidates = reports.sorted { $0.key < $1.key }.map { node, report in
            let copy = report.copy
            let position = report.copy.position
            let loss = evidence.loss(with: copy)
            let rank = (
                loss == nil ? 1 : 0,
                position.version,
                position.isInconsistent || position.version.isNone ? 0 : 1,
                copy.newest,
                -(owners.firstIndex(of: node) ?? owners.count)
            )
            return (winner: Winner(node: node, position: position.version, loss: loss), rank: rank)
        }
        guard known.keeps(.greatestPosition) else { return candidates.first?.winner }
        return candidates.max { $0.rank < $1.rank }?.winner
    }
}
