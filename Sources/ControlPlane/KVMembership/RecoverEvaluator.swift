import KVCore
import KVMetadata
import KVShardMap
import KVWire

/// Evaluates an operator's `shardkv recover` for one shard: whether the request applies at this node, and what its
/// outcome would be.
struct RecoverEvaluator {
    let replica: Replica
    let known: ClusterState

    private var shard: String { "shard \(replica.shard)" }

    /// Returns the response and, if the request applies, the replica's state after carrying it out.
    func evaluate(_ request: RecoverRequest) -> (answer: RecoverResponse, changed: Replica?) {
        let isAcknowledgement = request.acknowledgedView > 0
        if let text = isAcknowledgement
            ? objection(through: request.acknowledgedView) : objection(without: request.node)
        {
            return (RecoverResponse(text: text, applies: false), nil)
        }
        var next = replica
        if isAcknowledgement {
            next.primary?.acknowledgedThrough = request.acknowledgedView
            return (RecoverResponse(text: "\(shard) no longer reports its loss", applies: true), next)
        }
        next.recovery?.writeOff(request.node.isEmpty ? nil : request.node, known)
        let (outcome, text) = consequence(for: next)
        return (RecoverResponse(text: text, applies: true, outcome: outcome), next)
    }

    private func objection(through view: UInt64) -> String? {
        guard let loss = replica.view?.loss else { return "\(shard) reports no loss; nothing to do" }
        if loss.view > view { return "\(shard) has lost records again: see shardkv status" }
        return replica.primary == nil ? "\(known.node) is not the primary of \(shard): try again" : nil
    }

    /// Returns why the shard cannot be recovered without the named node, or nil if it can. An empty name asks to
    /// recover without the missing and incomplete disks.
    private func objection(without name: String) -> String? {
        let plan = replica.recovery?.plan
        if name.isEmpty {
            let waits = plan.map { !$0.missingDisks.isEmpty || $0.awaited.isEmpty && !$0.incompleteDisks.isEmpty }
            return waits == true ? nil : "\(shard) is not waiting for a missing disk; nothing to do"
        }
        guard let view = replica.view, view.member(name) != nil || plan?.awaited.contains(name) == true else {
            return "\(shard) is not waiting for \(name); nothing to do"
        }
        if known.reaches(name) { return "\(name) is running and responding; nothing to do" }
        if let registration = known.roster.registrations[name], known.now < registration.learnedAt + known.times.silence
        {
            return "\(name) or \(known.node) has just started: see shardkv status in a second"
        }
        guard plan == nil else { return nil }
        let serving = view.members.filter { !known.roster.hasExitedOrRestarted($0) && known.reaches($0.node) }.map(
            \.node
        )
        return serving.isEmpty
            ? "no other node is assigned to \(shard): assign one in the shard map first"
            : "\(shard) is still served by \(serving.listed); nothing to do"
    }

    /// Describes the outcome of the recovery. The text omits the shard, so that the command can print it once for many
    /// shards.
    private func consequence(for replica: Replica) -> (RecoveryOutcome, String) {
        guard let plan = replica.recovery?.plan, let view = replica.view else { return (.noRecovery, "") }
        guard let winner = plan.winner else { return (.stillWaits, "then waits for \(plan.awaited.listed)") }
        var (outcome, text) = consequence(of: winner, in: view)
        if winner.loss == nil, !plan.isConfirmed {
            text += ", unless a disk was restored from a snapshot or is corrupt"
        }
        let ahead = plan.copies.filter { $0.key != winner.node && $0.value.newest > winner.position }.keys.sorted()
        if winner.loss != nil, !ahead.isEmpty {
            text += "; the incomplete copy of \(ahead.listed) has newer records, and is quarantined for shardkv restore"
        }
        if plan.awaited.isEmpty, plan.missingDisks.isEmpty { return (outcome, text) }
        let rest = plan.awaited.isEmpty ? "the missing disk of \(plan.missingDisks.listed)" : plan.awaited.listed
        return (.stillWaits, "then waits for \(rest); if you continue without that too: \(text)")
    }

    private func consequence(of winner: RecoveryPlan.Winner, in view: ShardView) -> (RecoveryOutcome, String) {
        let older = "no other node has all records, so the shard continues with OLDER ones, from"
        switch winner.loss {
        case nil: return (.nothingLost, "continues with the copy of \(winner.node), which has every acknowledged write")
        case .recentWrites?:
            let lack = "may lack the writes of the last second"
            return (.recentWritesLost, "continues with the disk of \(winner.node), which \(lack)")
        case .olderCopy? where view.member(winner.node).map({ winner.position.view >= $0.joined }) == true:
            let lack = "which was an in-sync replica until the end; the last writes are lost if its disk lagged behind"
            return (.olderCopy, "continues with the disk of \(winner.node), \(lack)")
        case .olderCopy?, .savedWrites?:
            let left = view.former.first { $0.replica.node == winner.node && $0.leftIn > 0 }
            let age = left.map { "which was complete until \(self.age(of: $0)) ago" } ?? "whose age is unknown"
            return (.olderCopy, "\(older) the copy of \(winner.node), \(age); what was written later is lost")
        case .inconsistentCopy?:
            let damage = "the missing records are lost, and transactions may be partially applied"
            return (.incompleteCopy, "\(older) an incomplete copy on \(winner.node); \(damage)")
        case .everything?:
            return (.allLost, "no other node has a copy, so the shard restarts EMPTY, and all of its records are lost")
        }
    }

    /// The age is coarse because the command asks about one shard after the other, and groups them by equal texts.
    private func age(of former: ShardView.Former) -> String {
        let seconds = known.wall.milliseconds(since: WallTime(milliseconds: former.wallMilliseconds)) / 1000
        return switch seconds {
        case ..<120: "less than 2 minutes"
        case ..<7200: "\(seconds / 60) minutes"
        case ..<172_800: "\(seconds / 3600) hours"
        default: "\(seconds / 86_400) days"
        }
    }
}
