import KVCore
import KVSharding

/// One node's recovery of a shard whose members are out of reach (R10). It lasts until the view changes.
///
/// It asks the nodes how far their copies reach, and a `RecoveryPlan` picks one from the answers. Nothing is merged:
/// the winner becomes the only member, and the others catch up as after any restart.
struct ShardRecovery: Sendable {
    private let view: ShardView
    private let shard: Int
    /// What follows from the answers, as of the last `advance`.
    private(set) var plan: RecoveryPlan
    private var reports: [String: CopyReport] = [:]
    private var asked: Set<String> = []
    private var retryAt = MonotonicTime.zero
    private var writeOffs = RecoveryPlan.WriteOffs()
    /// Since when the plan has waited only for nodes that it can do without.
    private var mayGoOnSince: MonotonicTime?
    /// Since when it has waited for nothing.
    private var decidedSince: MonotonicTime?

    private static let retryMilliseconds: UInt64 = 100

    init(_ view: ShardView, of shard: Int, _ known: Knowledge) {
        self.view = view
        self.shard = shard
        plan = RecoveryPlan(view, of: shard, reports: [:], writeOffs: writeOffs, known)
    }

    /// Whether no member of the view runs and is in reach of this node.
    static func isNeeded(in view: ShardView, _ known: Knowledge) -> Bool {
        !view.members.isEmpty && !view.members.contains { !known.roster.isOver($0) && known.reaches($0.node) }
    }

    // MARK: Asking

    /// Forgets the answers that no longer hold, and runs the timers.
    /// - Returns: the nodes to ask for their positions now.
    mutating func advance(_ known: Knowledge) -> [String] {
        reports = reports.filter {
            known.reaches($0.key) && known.roster.incarnation(of: $0.key) == $0.value.incarnation
        }
        plan = RecoveryPlan(view, of: shard, reports: reports, writeOffs: writeOffs, known)
        mayGoOnSince = plan.mayLeaveOutAwaited ? mayGoOnSince ?? known.now : nil
        decidedSince = waits(known) ? nil : decidedSince ?? known.now
        guard known.now >= retryAt else { return [] }
        let listed = (view.replicas + view.former.map(\.replica)).map(\.node) + known.roster.owners(of: shard)
        let due = Set(listed).filter { known.reaches($0) && reports[$0] == nil }.subtracting(asked)
        asked.formUnion(due)
        return due.sorted()
    }

    /// - Parameter report: nil = the node has not answered, or cannot answer yet.
    mutating func take(_ report: CopyReport?, from node: String, now: MonotonicTime) {
        asked.remove(node)
        reports[node] = report
        if report == nil { retryAt = now + Self.retryMilliseconds }
    }

    // MARK: The operator

    /// - Parameter node: whose copy is lost for good. Nil = the missing data directories are.
    mutating func writeOff(_ node: String?, _ known: Knowledge) {
        if let node { writeOffs.nodes.insert(node) } else { writeOffs.missingDisks = true }
        plan = RecoveryPlan(view, of: shard, reports: reports, writeOffs: writeOffs, known)
    }

    /// The node is back, so what the operator has said no longer holds.
    mutating func cancelWriteOff(of node: String) {
        writeOffs.nodes.remove(node)
        writeOffs.missingDisks = false
    }

    var writtenOff: Set<String> { writeOffs.nodes }

    // MARK: Deciding

    /// The winner, if this node should propose it now.
    func decision(_ known: Knowledge) -> RecoveryPlan.Winner? {
        guard !waits(known), let winner = plan.winner else { return nil }
        // Each node that the map wants comes to the same result. The winner proposes first, to save them the conflicts.
        let defers = winner.node != known.node && known.roster.owners(of: shard).contains(winner.node)
        return defers && known.now < (decidedSince ?? known.now) + 2 * known.times.lease ? nil : winner
    }

    private func waits(_ known: Knowledge) -> Bool {
        if plan.awaited.isEmpty { return !plan.missingDisks.isEmpty }
        return !plan.mayLeaveOutAwaited || known.now < (mayGoOnSince ?? known.now) + known.times.absence
    }
}
