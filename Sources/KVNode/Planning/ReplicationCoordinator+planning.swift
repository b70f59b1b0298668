import KVCore
import KVRegistry
import KVSharding

/// What a node of a planned cluster keeps for the planner.
struct PlanningState: Sendable {
    /// A time in which a node did not answer. It goes on through short returns, so a node that flaps is replaced too.
    struct Absence {
        let since: MonotonicTime
        /// It was more than a stall.
        var isLong = false
        /// Nil = the node is silent now.
        var returnedAt: MonotonicTime?
    }

    /// All that decides a plan, apart from the nodes' memory.
    struct Situation: Equatable {
        let revision: UInt64
        let change: UInt64
        let conditions: [String: Planner.Condition]
        let isPaused: Bool
        let turn: Int
    }

    /// Nil = the cluster follows a map file.
    var policy: ClusterPolicy?
    var revision: UInt64 = 0
    var absences: [String: Absence] = [:]

    /// A map has named this process's node.
    var wasMapped = false
    /// When the next round is due; `max` while one runs.
    var roundAt = MonotonicTime.zero
    /// That of the last round, if it had nothing to do.
    var settled: Situation?
    /// The map that this node has wanted to change, and since when.
    var undone: (epoch: UInt64, since: MonotonicTime)?
    /// Why the planner does not do more.
    var problems: [Problem] = []
}

/// One run of the planner, on what the node knew at its begin.
struct PlanningRound: Sendable {
    var planner: Planner
    /// The revision of the map that it starts from.
    let epoch: UInt64
    /// The node may write a map. Otherwise it only watches whether another node does.
    let mayWrite: Bool
    let situation: PlanningState.Situation
}

/// Decides when this node runs the planner, and what it tells it of the other nodes.
///
/// The primary of shard 1 plans. The next two primaries step in when a plan stays undone. Rivals do no harm, because
/// the map changes by compare-and-set.
extension ReplicationCoordinator {
    private static let plannerCount = 3

    /// The time between two rounds: a lease, and up to ten where many shards make a plan expensive.
    private var roundMilliseconds: UInt64 { times.lease * UInt64(min(10, 1 + replicas.count / 1024)) }

    mutating func takePolicy(_ entry: RegistryEntry) {
        guard entry.revision > planning.revision, let policy = ClusterPolicy(json: entry.value) else { return }
        planning.revision = entry.revision
        planning.policy = policy.isPlanned ? policy : nil
        if !policy.isPlanned { (planning.absences, planning.problems) = ([:], []) }
        markAll()
    }

    /// Where a node is. In a planned cluster its registration counts, so a name may move.
    func address(of name: String) -> NodeAddress? {
        let (mapped, registered) = (map?.nodes[name], registrations[name]?.node.address)
        return planning.policy == nil ? mapped ?? registered : registered ?? mapped
    }

    // MARK: Absences

    mutating func noteAbsences() {
        guard let policy = planning.policy else { return }
        for index in peers.indices where peers[index].isCalled {
            let name = peers[index].name
            if isSilent(index) {
                var absence = planning.absences[name] ?? PlanningState.Absence(since: now)
                absence.isLong = absence.isLong || now >= absence.since + 2 * times.lease
                absence.returnedAt = nil
                planning.absences[name] = absence
            } else if var absence = planning.absences[name], isInContact(name) {
                absence.returnedAt = absence.returnedAt ?? now
                let isOver = !absence.isLong || now >= absence.returnedAt! + policy.steadyAfterMilliseconds
                planning.absences[name] = isOver ? nil : absence
            }
        }
    }

    private func condition(of peer: Peer, _ policy: ClusterPolicy) -> Planner.Condition {
        let absence = planning.absences[peer.name]
        if isInContact(peer.name) { return absence == nil && !peer.isLeaving ? .steady : .returned }
        guard let absence, absence.isLong, isSilent(peer.name) else { return .silent }
        return now.milliseconds(since: absence.since) >= policy.replaceAfterMilliseconds ? .overdue : .silent
    }

    // MARK: Rounds

    /// Nil = no round is due. Otherwise the caller runs it, and calls `endRound`.
    mutating func beginRound() -> PlanningRound? {
        guard let policy = planning.policy, incarnation > 0, now >= max(planning.roundAt, startedAt + times.lease)
        else { return nil }
        planning.roundAt = now + roundMilliseconds
        let isMapped = map?.nodes[node] != nil
        planning.wasMapped = planning.wasMapped || isMapped
        // A node that the others have given up is cut off from them. They take it back when they hear it.
        guard isMapped || !planning.wasMapped, let turn = planningTurn else {
            (planning.problems, planning.settled, planning.undone) = ([], nil, nil)
            return nil
        }
        var conditions = [node: Planner.Condition.steady]
        for peer in peers where peer.isCalled { conditions[peer.name] = condition(of: peer, policy) }
        let situation = PlanningState.Situation(
            revision: registryRevision,
            change: changeCount,
            conditions: conditions,
            isPaused: wall.milliseconds < policy.pausedUntilMilliseconds,
            turn: turn
        )
        if situation == planning.settled { return nil }
        planning.roundAt = .max
        let planner = Planner(
            policy: policy,
            map: map,
            views: replicas.map(\.view),
            registrations: registrations.mapValues { ($0.node, $0.incarnation) },
            conditions: conditions,
            wallMilliseconds: wall.milliseconds
        )
        let undone = planning.undone.flatMap { $0.epoch == epoch ? now.milliseconds(since: $0.since) : nil } ?? 0
        let mayWrite = undone >= 3 * UInt64(turn) * roundMilliseconds
        return PlanningRound(planner: planner, epoch: epoch, mayWrite: mayWrite, situation: situation)
    }

    /// - Parameter wantsChange: the plan had a next map, written or not.
    mutating func endRound(_ round: PlanningRound, wantsChange: Bool, problems: [Problem]) {
        // Memory changes without notice, so a plan that it has stopped is tried again.
        let lacksMemory = !wantsChange && round.planner.memory != nil
        planning.roundAt = now + (lacksMemory ? 10 * times.lease : roundMilliseconds)
        planning.settled = wantsChange || lacksMemory ? nil : round.situation
        planning.problems = round.situation.turn == 0 && planning.policy != nil ? problems : []
        if !wantsChange {
            planning.undone = nil
        } else if planning.undone?.epoch != round.epoch {
            planning.undone = (round.epoch, now)
        }
    }

    /// This node's place among the planners; nil = it is none. The primaries come first, by their shards, and then the
    /// other nodes. Silent ones do not count.
    private var planningTurn: Int? {
        guard !isLeaving, !isReplaced else { return nil }
        let primaries = replicas.lazy.compactMap { $0.view?.primary?.node }
        var before: Set<String> = []
        for names in [AnySequence(primaries), AnySequence(registrations.keys.sorted())] {
            for name in names {
                if name == node { return before.count }
                if isInContact(name) { before.insert(name) }
                if before.count == Self.plannerCount { return nil }
            }
        }
        return nil
    }
}
