import KVCore
import KVMetadata
import KVShardMap

/// Computes a shard's next view (its replica list) from this node's `ClusterState`.
///
/// A view's members are its in-sync replicas, and the first one is the primary. A member serves reads only with a grant
/// from every other replica. A group is a set of members that can all reach each other.
///
/// Tags such as R8 and S7 name rules of docs/internals/replication.md.
struct ViewRules {
    enum Decision: Equatable {
        case stay
        /// No change now. Decide again later, even without new input.
        case wait
        case change(ShardView)
    }

    private let known: ClusterState
    private let replica: Replica
    /// Whether the registry's response to an earlier proposal for the shard was lost, so that its outcome is unknown.
    private let isInDoubt: Bool

    private var roster: Roster { known.roster }
    private var links: LinkMonitor { known.links }
    private var node: String { known.node }
    private var owners: [String] { roster.owners(of: replica.shard) }

    init(_ replica: Replica, _ known: ClusterState, isInDoubt: Bool = false) {
        self.known = known
        self.replica = replica
        self.isInDoubt = isInDoubt
    }

    var decision: Decision {
        guard roster.map != nil, roster.incarnation > 0, !roster.isReplaced else { return .stay }
        let decision = decideReplicas()
        guard case .change(var next) = decision else { return decision }
        next.minMembers = minMembers(of: next)
        if next.members.count >= next.minMembers { next.lastWritable = next.number }
        next.durableCopies = next.members.isEmpty ? 0 : next.flushQuorum
        next.resigned = nil
        if var view = replica.view, !view.members.isEmpty {
            if replica.hasSeenCommit { view.noteCommit() }
            next.durableCopies = durableCopies(after: view, in: next)
            next.former = former(after: view, in: next)
            let isRecovery = next.logStart != view.logStart
            if replica.joined > 0, next.replica(node)?.process != roster.process {
                next.resigned = roster.process
            }
            next.dropped = isRecovery ? [] : dropped(after: view, in: next)
            if replica.hasSeenCommit, view.isDurable, !isRecovery { next.lastCommitted = view.number }
            next.needsPause = view.needsPause || isRecovery && replica.recovery?.plan.leavesOutReader == true
            if isRecovery, let plan = replica.recovery?.plan, !plan.leavesGap, let winner = plan.winner {
                next.noteCut(at: winner.position)
            }
        }
        return .change(next)
    }

    /// Checks the safety invariants of a view that this node is about to propose.
    func checkInvariants(of next: ShardView) {
        precondition(next.number > replica.view?.number ?? 0, "R2: views follow each other")
        precondition(Set(next.replicas.map(\.node)).count == next.replicas.count, "a node has one replica of a shard")
        precondition(next.replicas.allSatisfy { $0.joined <= next.number }, "R2: no replica joins in a later view")
        precondition(
            next.hasTooFewMembers || next.durableCopies <= next.flushQuorum,
            "R18: a view claims no more copies than its commits have"
        )
        guard let view = replica.view, !view.members.isEmpty, !next.members.isEmpty else { return }
        precondition(next.isDurable || !view.isDurable, "R18: a durable shard stays durable")
        precondition(next.former.allSatisfy { next.member($0.replica.node) == nil }, "R18: no disk counts twice")
        if next.durableCopies > 0, !next.recordsNewLoss, known.keeps(.holders) {
            precondition(view.members.allSatisfy { next.holder($0.node) != nil }, "R18: a dropped member is a holder")
        }
        if let loss = view.loss, next.loss == nil {
            precondition(loss.view <= replica.primary?.acknowledgedThrough ?? 0, "R10: only an operator clears a loss")
        }
        if next.logStart != view.logStart {
            precondition(next.replicas.count == 1, "R10: the winner of a recovery begins alone")
            return precondition(ShardRecovery.isNeeded(in: view, known), "R10: no recovery while a member is in reach")
        }
        for member in next.members where !view.members.contains(member) {
            let isComplete = member.node == node && replica.joiner?.progress == .complete
            precondition(isComplete, "S9: only a complete replica makes itself a member")
        }
        for member in view.members where member.node != node && !next.members.contains(member) {
            precondition(replica.member != nil, "R8: only a member drops another node")
            let isListed = next.dropped.contains(member) || roster.hasExited(member.process)
            precondition(isListed, "P5: a view lists the dropped members that may hold leases")
        }
    }

    private func decideReplicas() -> Decision {
        guard let view = replica.view, !view.members.isEmpty else { return decideWithoutMembers() }
        guard let recovery = replica.recovery else { return decideByRole(view) }
        if replica.interruptedRecovery?.view.number == view.number {
            var next = view
            next.number = known.viewNumber(after: view.number)
            next.joining.removeAll { $0.node == node }
            return .change(next)
        }
        if let winner = recovery.decision(known) { return recover(view, recovery.plan, with: winner) }
        guard !recovery.plan.hasLostAllMembers, case .change(let next) = decideByRole(view) else { return .wait }
        return .change(next)
    }

    private func decideByRole(_ view: ShardView) -> Decision {
        var next = view
        next.number = known.viewNumber(after: view.number)
        switch replica.role {
        case .outside(let outsider) where outsider.hasUnreportedLoss:
            let wall = known.wall.milliseconds
            next.loss = .init(
                kind: .savedWrites,
                view: view.number,
                nodes: [node],
                source: node,
                wallMilliseconds: wall
            )
            return .change(next)
        case .outside(let outsider): return join(next, as: outsider)
        case .joining(let joiner): return decide(next, as: joiner)
        case .member: return decideAsMember(next, after: view)
        }
    }

    // MARK: A new replication log

    /// Decides the view of a shard that is new, or that the map had assigned to no node.
    private func decideWithoutMembers() -> Decision {
        guard known.wants(replica.shard) else { return .stay }
        guard replica.outsider?.copy == Replica.Outsider.KeptCopy.none else { return .wait }
        if let view = replica.view {
            let number = known.viewNumber(after: view.number)
            guard let mine = roster.replica(at: node, joined: number) else { return .stay }
            var next = view.restarted(by: mine, at: .none, leavesGap: true)
            next.isDurable = known.isDurable
            return .change(next)
        }
        // Nodes that started empty bootstrap the shard together. A node with old data joins later, because it must
        // first back up or erase that data.
        let number = known.viewNumber(after: 0)
        let founders = owners.filter {
            $0 == node || links.isInContact($0) && roster.registrations[$0]?.node.hasStartedEmpty == true
        }
        var first = ShardView(number: number, members: founders.compactMap { roster.replica(at: $0, joined: number) })
        first.isDurable = known.isDurable
        return .change(first)
    }

    /// Builds the view that recovers the shard, with the node that has the best copy as its only member (R10).
    private func recover(_ view: ShardView, _ plan: RecoveryPlan, with winner: RecoveryPlan.Winner) -> Decision {
        // A write's version begins with its view's number. Choose a number above that of every copy, so that versions
        // keep growing even if the registry has lost views.
        let number = known.viewNumber(after: max(view.number, plan.newestView))
        guard let member = roster.replica(at: winner.node, joined: number) else { return .wait }
        // A holder that has kept running reports the position of its memory, which its disk may not have reached.
        let running = view.holder(winner.node).flatMap { $0.replica.process == member.process ? $0 : nil }
        let position = plan.leavesGap ? winner.position : running?.minPosition ?? winner.position
        var next = view.restarted(by: member, at: position, leavesGap: plan.leavesGap)
        let branches: [(RareBranch, isReached: Bool)] = [
            (.recoveryWithoutSilentNode, !plan.awaited.isEmpty), (.formerReplicaWins, view.member(winner.node) == nil),
            (.runningHolderWins, running != nil), (.winnerPauses, plan.leavesOutReader),
            (.recoveryFromOlderCopy, winner.loss == .olderCopy),
            (.recoveryFromInconsistentCopy, winner.loss == .inconsistentCopy),
            (.copyAheadOfRegistry, plan.newestView > view.number),
        ]
        for (branch, isReached) in branches where isReached { branch.reach() }
        guard let kind = winner.loss else { return .change(next) }
        let nodes = view.members.map(\.node).sorted()
        var loss = ShardView.Loss(kind: kind, view: number, nodes: nodes, source: winner.node, wallMilliseconds: 0)
        // A report of lost data stays in the view until an operator acknowledges it, so a milder loss must not replace
        // it.
        if let earlier = view.loss, earlier.kind.isWorse(than: kind) { loss = earlier }
        loss.view = number
        loss.wallMilliseconds = known.wall.milliseconds
        next.loss = loss
        return .change(next)
    }

    // MARK: Joining (R9)

    private func join(_ view: ShardView, as outsider: Replica.Outsider) -> Decision {
        guard known.wants(replica.shard), let mine = roster.replica(at: node, joined: view.number) else { return .stay }
        // R17: a node stays out until its disk has proved itself, unless the shard needs it.
        let isNeeded = known.disk == .onProbation && !hasEnoughWorkingDisks(view)
        guard known.disk == .good || isNeeded || !known.keeps(.failedDisk) else { return .stay }
        // A winner sends no entries during its pause, so joining now would only mix this node's copy.
        let isPaused = view.needsPause && replica.view?.number == view.logStart && known.keeps(.winnerPause)
        let start = replica.learnedAt + (isPaused ? known.times.winnerPause : 0)
        guard known.now >= start else { return .wait }
        if keepsSpareCopy(in: view, since: start) {
            RareBranch.spareCopyKept.reach()
            return .wait
        }
        // Shorten the backoff if the shard already refuses writes, because another failed join cannot make that worse.
        let earliest = view.hasTooFewMembers ? replica.learnedAt + known.times.rejoin.lowerBound : .max
        guard !outsider.isBusy, known.now >= min(earliest, outsider.joinAt) else { return .wait }
        var next = view
        if let earlier = view.member(node) {
            guard roster.hasExited(earlier.process) else { return .wait }
            next.members.removeAll { $0 == earlier }
        }
        // Join only with working links to all members, or they would drop this node again (R8).
        let isWelcome = next.members.allSatisfy {
            !roster.hasExitedOrRestarted($0) && links.isInContact($0.node)
                && known.grants.isGranted(by: $0.node, at: known.now) && !links.isUnreached(by: $0.node)
        }
        guard isWelcome, !next.members.isEmpty, links.matrix.connects(node, to: next.members.map(\.node)) else {
            return .wait
        }
        // The earlier replica first becomes a former holder, in a view of its own.
        if view.durableCopies > 0, next.members != view.members { return .change(next) }
        next.joining.removeAll { $0.node == node }
        if isNeeded { RareBranch.diskOnProbationJoins.reach() }
        next.joining.append(mine)
        return .change(next)
    }

    /// Whether this node should delay joining, to preserve a copy that a recovery may need. A copy is inconsistent
    /// while it catches up. So only as many such copies catch up as the next commit needs (R9).
    /// A node with a disk keeps the copy there, and need not wait.
    private func keepsSpareCopy(in view: ShardView, since start: MonotonicTime) -> Bool {
        guard !roster.hasDisk(node), known.keeps(.spareCopy) else { return false }
        let spares = view.spares.map(\.replica).filter(roster.hasCopy).map(\.node)
        guard spares.contains(node) else { return false }
        // A commit or a join that takes longer than this has probably failed, so the shard needs this copy after all.
        guard view.hasTooFewMembers else { return known.now < start + known.times.settling }
        let ahead = spares.compactMap(view.joiner).count { $0.node != node && !roster.hasExitedOrRestarted($0) }
        return view.members.count + ahead >= view.minMembers && known.now < start + known.times.absence
    }

    private func decide(_ view: ShardView, as joiner: Replica.Joiner) -> Decision {
        guard let mine = view.joiner(node) else { preconditionFailure("the view names a joining replica") }
        var next = view
        next.joining.removeAll { $0 == mine }
        if !known.wants(replica.shard) || joiner.progress == .outOfMemory || leavesForDisk(view) {
            return .change(next)
        }
        guard joiner.progress == .complete else { return .stay }
        next.members.append(mine)
        return .change(next)
    }

    // MARK: A member

    private func decideAsMember(_ unchanged: ShardView, after view: ShardView) -> Decision {
        var next = unchanged
        // The map gives the shard to no node.
        if owners.isEmpty {
            next.members = []
            next.joining = []
            return .change(next)
        }
        var waits = dropFaultyReplicas(from: &next)
        if replica.primary?.mayHandOver == true, let members = preferredOrder { next.members = members }
        if !known.wants(replica.shard) && isReplaced(in: next) || leavesForDisk(next) {
            if known.disk == .failed { RareBranch.failedDiskLeaves.reach() }
            if next.members[0].node == node {
                // A primary hands over in one view, and leaves in the next (S7).
                next.members.append(next.members.removeFirst())
            } else if replica.owesHandover {
                waits = true
            } else {
                next.members.removeAll { $0.node == node }
            }
        }
        if awaitsSuccessor(in: next) { waits = true }
        // If a proposal's outcome is unknown, write a new view even with the same replicas, to supersede it.
        var isDue = isInDoubt
        if isInDoubt { RareBranch.proposalInDoubt.reach() }
        if let primary = replica.primary {
            if primary.raiseAbove >= view.number {
                next.number = known.viewNumber(after: primary.raiseAbove)
                isDue = true
            }
            if let loss = view.loss, loss.view <= primary.acknowledgedThrough { next.loss = nil }
            if view.lacks(primary.repaired) { next.note(primary.repaired) }
            // A view that release 0.3.0 has stored may not be durable, although its nodes have disks. Its
            // `durableCopies` is 0, so a recovery reports a loss. The primary makes it durable before it takes a write,
            // and claims copies after the next commit.
            if known.isDurable { next.isDurable = true }
            if view.awaitsCommit {
                if replica.hasSeenCommit, !postponesRelease(of: view) {
                    isDue = true
                } else if !view.hasTooFewMembers {
                    waits = true
                }
            } else if !view.former.isEmpty && isComplete(next) {
                isDue = true
            }
            if minMembers(of: next) != view.minMembers { isDue = true }
        }
        return isDue || next != unchanged ? .change(next) : waits ? .wait : .stay
    }

    /// Whether the view that releases the former holders should wait (R18). Nobody waits for it, and it would compete
    /// with the failovers of the other shards. If the node returns meanwhile, its view does the same.
    private func postponesRelease(of view: ShardView) -> Bool {
        view.former.contains(where: \.isHolder) && known.now < replica.learnedAt + known.times.silence
    }

    /// Drops the replicas whose processes have exited, those that all other members accuse, and those that this
    /// member's group leaves out.
    /// - Returns: whether some of these replicas cannot be dropped yet, so that the caller must decide again later.
    private func dropFaultyReplicas(from next: inout ShardView) -> Bool {
        let isOver = { (other: ShardView.Replica) in other.node != node && roster.hasExitedOrRestarted(other) }
        next.members.removeAll(where: isOver)
        next.joining.removeAll(where: isOver)
        if let accused = replicaAccusedByAll(in: next) {
            RareBranch.dropByAgreement.reach()
            next.members.removeAll { $0 == accused }
            next.joining.removeAll { $0 == accused }
        }
        guard let split = known.partitions[replica.shard] else { return false }
        let leftOut = split.leftOut
        let since = split.since
        // Wait longer if the better group's heartbeats arrive: it is alive, and may only be unable to reach the
        // registry.
        let waitFactor = !known.keeps(.betterGroup) ? 0 : leftOut.contains(where: links.isHeard) ? 10 : 1
        guard hasWaited(leases: waitFactor * split.choice.waitLeases, since: since) else { return true }
        // Wait for fresh link reports from the remaining members, because older ones may show only a part of the fault.
        let spread = !known.keeps(.wait) ? 0 : split.choice.hasRival ? known.times.longestSpread : known.times.spread
        let isInformed = next.members.allSatisfy { member in
            leftOut.contains(member.node) || member.node == node
                || links.hasAnswered(member.node, since: since + spread)
        }
        guard links.clock.running(since: since) >= spread, isInformed else { return true }
        next.members.removeAll { leftOut.contains($0.node) }
        next.joining.removeAll { leftOut.contains($0.node) }
        return false
    }

    /// The replica that all other members accuse, if they are at least two, and this node is the first of them (P6).
    private func replicaAccusedByAll(in view: ShardView) -> ShardView.Replica? {
        guard !links.accusations.isEmpty else { return nil }
        return view.replicas.first { suspect in
            guard let accusers = links.accusations[suspect.node] else { return false }
            let others = view.members.map(\.node).filter { $0 != suspect.node }
            return others.count >= 2 && others[0] == node
                && (accusers.isSuperset(of: others.dropFirst()) || !known.keeps(.agreement))
        }
    }

    /// Whether the wait for a better group is over. Only time in which the registry answers counts; otherwise all waits
    /// would expire during a registry outage, and an arbitrary group would win.
    private func hasWaited(leases: Int, since: MonotonicTime) -> Bool {
        if leases == 0 { return true }
        RareBranch.waitForBetterGroup.reach()
        guard let contact = known.keeps(.registryWait) ? known.registry.since(now: known.now) : since else {
            return false
        }
        return known.now >= max(since, contact) + UInt64(leases) * known.times.lease
    }

    private func isReplaced(in view: ShardView) -> Bool {
        guard view.members.count > 1, !awaitsSuccessor(in: view) else { return false }
        // A process that is shutting down need not wait for absent nodes, but must leave a reachable member behind.
        if known.isLeaving, !view.members.contains(where: { links.isInContact($0.node) }) { return false }
        return owners.allSatisfy { $0 == node || view.member($0) != nil } || known.isLeaving && view.joining.isEmpty
    }

    /// Whether this process should delay leaving during its shutdown, because the shard could fall below its minimum of
    /// members and another node could take its place. That node gets three lease periods to start joining.
    func awaitsSuccessor(in view: ShardView) -> Bool {
        guard let drain = known.drain, known.now + known.times.lease < drain.upperBound else { return false }
        if known.awaitsAnswers { return true }
        guard known.now < max(drain.lowerBound, replica.learnedAt) + 3 * known.times.lease,
            view.members.count(where: { known.isStaying($0.node) }) < view.minMembers
        else { return false }
        let candidates = roster.policy.map { Set(links.calledNodes).subtracting($0.removed) } ?? Set(owners)
        return candidates.contains { known.isStaying($0) && view.member($0) == nil }
    }

    /// Whether this node's disk has failed, and the shard can do without it (R17).
    private func leavesForDisk(_ view: ShardView) -> Bool {
        guard known.disk == .failed, known.isDurable, known.keeps(.failedDisk) else { return false }
        return view.joiner(node) != nil || hasEnoughWorkingDisks(view)
    }

    private func hasEnoughWorkingDisks(_ view: ShardView) -> Bool {
        view.members.count { $0.hasDisk && !known.diskFails(at: $0.node) } >= max(1, view.minMembers)
    }

    /// The members in the shard map's order, with slow nodes last. It is nil unless this node is the primary and should
    /// now hand over to the first member in that order (S7).
    var preferredOrder: [ShardView.Replica]? {
        guard replica.primary != nil, known.now >= replica.learnedAt + known.times.settling, let view = replica.view,
            owners.first != node || links.slowNodes.contains(node), !known.isLeaving
        else { return nil }
        let order = owners.filter { !links.slowNodes.contains($0) } + owners.filter(links.slowNodes.contains)
        let members = order.compactMap(view.member)
        guard members.count == view.members.count, members[0].node != node else { return nil }
        // Hand over only if all replicas are healthy, because the next primary must collect their unreplicated writes.
        let areWell = replica.others(than: node).allSatisfy { other in
            let condition = links.condition(of: other.node)
            return links.isInContact(other.node) && !roster.hasExitedOrRestarted(other) && !condition.isLeaving
                && !condition.diskFails
        }
        return areWell ? members : nil
    }

    // MARK: Fields derived from the replica list

    /// Returns the number of members that the next view needs to accept writes. A raised minimum applies only once the
    /// shard has reached it, so that no planned change stops writes. After a recovery it applies at once.
    private func minMembers(of next: ShardView) -> Int {
        let wanted = roster.map?.minMembers(of: replica.shard) ?? 1
        guard let view = replica.view, next.logStart == view.logStart else { return wanted }
        return min(wanted, max(view.minMembers, view.members.count, next.members.count))
    }

    /// Returns on how many holders' disks every committed entry is, including those that `next` will commit (R18).
    private func durableCopies(after view: ShardView, in next: ShardView) -> Int {
        guard next.isDurable, !next.members.isEmpty else { return 0 }
        if next.recordsNewLoss { return min(view.durableCopies, 1) }
        if next.hasTooFewMembers { return view.durableCopies }
        return known.keeps(.raisedLevel) ? min(view.durableCopies, next.flushQuorum) : next.flushQuorum
    }

    /// Returns the processes that are outside the view `next`, and may still hold leases (P5). A node's earlier process
    /// does not count once a later one has been a member, because entries have been replicated without it.
    private func dropped(after view: ShardView, in next: ShardView) -> [ShardView.Replica] {
        let candidates = view.dropped.filter { view.member($0.node) == nil } + view.members
        return candidates.filter { old in
            next.replica(old.node)?.process != old.process && old.process != roster.process
                && !roster.hasExited(old.process)
        }
    }

    /// Returns the replicas that are outside the view `next`, but keep their data: while they are holders (R18), and
    /// until a better copy is complete (R15).
    private func former(after view: ShardView, in next: ShardView) -> [ShardView.Former] {
        var former = view.former
        for old in view.replicas where !next.replicas.contains(old) {
            let earlier = former.firstIndex { $0.replica.node == old.node }.map { former.remove(at: $0) }
            var entry = ShardView.Former(replica: old, leftIn: 0, wallMilliseconds: known.wall.milliseconds)
            if view.members.contains(old) {
                entry.leftIn = next.number
                entry.minPosition = view.holder(old.node)?.minPosition
            } else if let earlier, earlier.isHolder || roster.hasCopy(earlier.replica) {
                // A node that has failed to join still has the copy with which it left.
                entry = earlier
            }
            former.append(entry)
        }
        if next.durableCopies == 0 || next.recordsNewLoss || !known.keeps(.holders) {
            for index in former.indices { former[index].minPosition = nil }
        }
        return former.filter { former in
            let old = former.replica
            let hasEnded = roster.hasExitedOrRestarted(old) || old.node == node && known.isLeaving
            let isGone = !old.hasDisk && hasEnded || replica.recovery?.writtenOff.contains(old.node) == true
            return next.member(old.node) == nil && (former.isHolder || !isGone && !isComplete(next))
        }
    }

    /// Whether all nodes that the map assigns to the shard are members, which makes former replicas' copies
    /// unnecessary.
    private func isComplete(_ view: ShardView) -> Bool { owners.allSatisfy { view.member($0) != nil } }
}

extension ShardView {
    /// The former replicas whose copies a recovery may need: holders (R18) and vouchers (R10).
    var spares: [Former] { former.filter { $0.isHolder || $0.leftIn > lastWritable } }

    /// Whether a recovery may need the copy that this node has had as a member.
    func needsCopy(of node: String) -> Bool { member(node) != nil || spares.contains { $0.replica.node == node } }

    /// Whether this is the view of a recovery that may lose writes. Its winner becomes the only holder.
    fileprivate var recordsNewLoss: Bool { loss?.view == number }
}

extension ShardView.Loss.Kind {
    fileprivate func isWorse(than other: Self) -> Bool { Self.allCases.last { $0 == self || $0 == other } != other }
}
