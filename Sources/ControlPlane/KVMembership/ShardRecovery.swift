import KVCore
import KVMetadata
import KVShardMap

/// One node's recovery of a shard whose members (in-sync replicas) are all unreachable (rule R10 of
/// docs/internals/replication.md). It lasts until the shard's view, its replica list, changes.
///
/// It asks the nodes how up to date their copies are, and a `RecoveryPlan` picks one from the answers. Nothing is
/// merged: the winner becomes the only member, and the others catch up as after any restart.
///
/// Writes resume once the shard has its minimum of members. A recovery loses the table that deduplicates retried
/// writes, so the shard then refuses any write that could be a retry from before the recovery (rule S5).
struct ShardRecovery: Sendable {
    let view: ShardView
    private let shard: Int
    /// Since when no member has been in reach. If all have restarted, it is when this node learned of the view.
    private var beganAt: MonotonicTime
    /// The plan computed from the nodes' reports at the last `advance`.
    private(set) var plan: RecoveryPlan
    private var reports: [String: CopyReport] = [:]
    private var asked: Set<String> = []
    private var retryAt = MonotonicTime.zero
    private var writeOffs = RecoveryPlan.WriteOffs()
    /// When the grace period has begun, for each absent node that the shard may safely continue without. Only that
    /// node's return cancels it: on a busy host, the nodes that are present lose contact now and then.
    private var absentSince: [String: MonotonicTime] = [:]
    /// Since when the plan has had no node or disk left to wait for.
    private var decidedSince: MonotonicTime?

    private static let retryMilliseconds: UInt64 = 100

    /// - Parameters:
    ///   - learnedAt: when this node learned of the view. That may be long before the shard map assigned it the shard.
    ///   - earlier: an interrupted recovery from the loss of the same members, whose write-offs still hold.
    init(
        _ view: ShardView,
        of shard: Int,
        learnedAt: MonotonicTime,
        continuing earlier: ShardRecovery? = nil,
        _ known: ClusterState
    ) {
        self.view = view
        self.shard = shard
        beganAt = view.members.allSatisfy(known.roster.hasRestarted) ? learnedAt : known.now
        if let earlier, earlier.view.members == view.members {
            writeOffs = earlier.writeOffs
            beganAt = earlier.beganAt
        }
        plan = RecoveryPlan(view, of: shard, reports: [:], writeOffs: writeOffs, known)
    }

    /// Whether the view has members, but each of them has exited, has restarted or is unreachable from this node.
    static func isNeeded(in view: ShardView, _ known: ClusterState) -> Bool {
        !view.members.isEmpty
            && !view.members.contains { !known.roster.hasExitedOrRestarted($0) && known.reaches($0.node) }
    }

    // MARK: Asking

    /// Discards the reports of nodes that have restarted or become unreachable, and updates the plan and its timers.
    /// - Returns: the nodes to ask for a report now.
    mutating func advance(_ known: ClusterState) -> [String] {
        reports = reports.filter {
            known.reaches($0.key) && known.roster.incarnation(of: $0.key) == $0.value.incarnation
        }
        plan = RecoveryPlan(view, of: shard, reports: reports, writeOffs: writeOffs, known)
        absentSince = absentSince.filter { !known.reaches($0.key) }
        if plan.mayLeaveOutAwaited {
            for node in plan.awaited where absentSince[node] == nil { absentSince[node] = known.now }
        }
        decidedSince = waits(known) ? nil : decidedSince ?? known.now
        guard known.now >= retryAt else { return [] }
        let listed = (view.replicas + view.former.map(\.replica)).map(\.node) + known.roster.owners(of: shard)
        let due = Set(listed).filter { known.reaches($0) && reports[$0] == nil }.subtracting(asked)
        asked.formUnion(due)
        return due.sorted()
    }

    /// Records a node's report. Pass nil if the node did not answer or cannot answer yet; it is then asked again.
    mutating func take(_ report: CopyReport?, from node: String, now: MonotonicTime) {
        asked.remove(node)
        reports[node] = report
        if report == nil { retryAt = now + Self.retryMilliseconds }
    }

    // MARK: The operator

    /// Declares a node's copy permanently lost. With nil, declares the missing and incomplete disks lost. If
    /// nothing else is awaited then, this accepts the loss that the plan shows.
    mutating func writeOff(_ node: String?, _ known: ClusterState) {
        if let node { writeOffs.nodes.insert(node) } else { writeOffs.missingDisks = true }
        plan = RecoveryPlan(view, of: shard, reports: reports, writeOffs: writeOffs, known)
        guard plan.awaited.isEmpty, plan.missingDisks.isEmpty else { return }
        writeOffs.accepted = plan.winner
        plan = RecoveryPlan(view, of: shard, reports: reports, writeOffs: writeOffs, known)
    }

    /// Withdraws an operator's declaration of loss, because the node has returned.
    mutating func cancelWriteOff(of node: String) {
        writeOffs.nodes.remove(node)
        writeOffs.missingDisks = false
        writeOffs.accepted = nil
    }

    var writtenOff: Set<String> { writeOffs.nodes }

    // MARK: Deciding

    /// Returns the copy to recover from, if this node should propose it to the registry now.
    func decision(_ known: ClusterState) -> RecoveryPlan.Winner? {
        guard !waits(known), !waitsForLeases(known), let winner = plan.winner else { return nil }
        // All of the shard's nodes reach the same result. Let the winner propose first, to avoid compare-and-set
        // conflicts.
        let defers = winner.node != known.node && known.roster.owners(of: shard).contains(winner.node)
        return defers && known.now < (decidedSince ?? known.now) + 2 * known.times.lease ? nil : winner
    }

    /// Whether the consistent copy on this node's disk would serve the shard better than any that is reported (R9). It
    /// does if it alone is known to have every write, or if the shard would otherwise go on with an inconsistent one.
    ///
    /// Loading that copy ends a catch-up and reads the whole disk, so a member's short stall is no reason for it.
    func needsDiskCopy(_ known: ClusterState) -> Bool {
        guard plan.hasLostAllMembers || known.now >= beganAt + known.times.isolation else { return false }
        guard let own = reports[known.node]?.copy.position, own.isInconsistent, let winner = plan.winner,
            winner.loss != nil
        else { return false }
        return isDiskCopyLossless(known)
            || plan.awaited.isEmpty && plan.missingDisks.isEmpty && winner.position <= own.version
                && plan.copies[winner.node]?.position.isInconsistent == true
    }

    /// Whether the consistent copy on this node's disk is known to have every acknowledged write.
    func isDiskCopyLossless(_ known: ClusterState) -> Bool {
        guard let version = reports[known.node]?.copy.position.version else { return false }
        let copy = CopyState(position: CopyPosition(version: version))
        return CopyEvidence(view, reports: reports, known).loss(with: copy) == nil
    }

    /// Whether a process that has not answered may still hold a lease. The members have stopped granting by the time
    /// that they fell silent or restarted, and a restarted one has forgotten its grants (P5).
    private func waitsForLeases(_ known: ClusterState) -> Bool {
        guard plan.leavesOutGrantee, !plan.leavesOutReader, known.keeps(.recoveryWait) else { return false }
        let restarts = view.members.compactMap { known.roster.registrations[$0.node]?.learnedAt }
        guard known.now < restarts.reduce(beganAt, max) + known.times.validity else { return false }
        RareBranch.recoveryWaitsForLease.reach()
        return true
    }

    private func waits(_ known: ClusterState) -> Bool {
        if plan.awaited.isEmpty { return !plan.missingDisks.isEmpty || !plan.incompleteDisks.isEmpty }
        return !plan.mayLeaveOutAwaited
            || plan.awaited.contains { known.now < (absentSince[$0] ?? known.now) + known.times.absence }
    }
}
