import KVCore
package import KVSharding

/// One run of the planner, on what the node knew at its start.
package struct PlanningRound: Sendable {
    package var planner: Planner
    /// The revision of the map that it starts from.
    package let epoch: UInt64
    /// The node may write a map. Otherwise it only watches whether another node does.
    package let mayWrite: Bool
    fileprivate let situation: PlanningSchedule.Situation
}

/// Decides when a node of a planned cluster runs the planner, and what it tells it of the other nodes.
///
/// The primary of shard 1 plans. The next two primaries step in when a plan stays undone. Rivals do no harm, because
/// the map changes by compare-and-set.
struct PlanningSchedule: Sendable {
    /// A time in which a node did not answer. It goes on through short returns, so a node that flaps is replaced too.
    private struct Absence {
        let since: MonotonicTime
        /// The node has been absent for two leases or more.
        var isLong = false
        /// Nil = the node is silent now.
        var returnedAt: MonotonicTime?
    }

    /// All that decides a plan, apart from the nodes' memory.
    fileprivate struct Situation: Equatable {
        let revision: UInt64
        let change: UInt64
        let conditions: [String: Planner.Condition]
        let isPaused: Bool
        let turn: Int
    }

    private static let plannerCount = 3

    /// The time between two rounds: a lease, and up to ten where many shards make a plan expensive.
    private let period: UInt64
    private var absences: [String: Absence] = [:]
    /// A map has named this process's node.
    private var wasMapped = false
    /// When the next round is due; `max` while one runs.
    private var roundAt: MonotonicTime
    /// That of the last round, if it had nothing to do.
    private var settled: Situation?
    /// The map that this node has wanted to change, and since when.
    private var undone: (epoch: UInt64, since: MonotonicTime)?
    /// This node is the first of the planners, so it reports what their plans leave undone.
    private(set) var isFirstPlanner = false

    init(shardCount: Int, times: ReplicationTimes, now: MonotonicTime) {
        period = times.lease * UInt64(min(10, 1 + shardCount / 1024))
        roundAt = now + times.lease
    }

    mutating func noteAbsences(_ known: Knowledge) {
        guard let policy = known.roster.policy else { return (absences, isFirstPlanner) = ([:], false) }
        let now = known.now
        for name in known.links.calledNodes {
            if known.links.isSilent(name) {
                var absence = absences[name] ?? Absence(since: now)
                absence.isLong = absence.isLong || now >= absence.since + 2 * known.times.lease
                absence.returnedAt = nil
                absences[name] = absence
            } else if var absence = absences[name], known.links.isInContact(name) {
                let returnedAt = absence.returnedAt ?? now
                absence.returnedAt = returnedAt
                absences[name] = absence.isLong && now < returnedAt + policy.steadyAfterMilliseconds ? absence : nil
            }
        }
    }

    /// Nil = no round is due. Otherwise the caller runs it, and calls `end`.
    /// - Parameters:
    ///   - revision: the greatest one of the registry that the node has seen.
    ///   - change: the node's count of view changes.
    mutating func begin(_ known: Knowledge, _ replicas: [Replica], revision: UInt64, change: UInt64) -> PlanningRound? {
        let roster = known.roster
        guard let policy = roster.policy, roster.incarnation > 0, known.now >= roundAt else { return nil }
        roundAt = known.now + period
        wasMapped = wasMapped || roster.isInMap(known.node)
        // A node that the others have given up is cut off from them. They take it back when they hear it.
        guard roster.isInMap(known.node) || !wasMapped, let turn = Self.turn(known, replicas) else {
            (isFirstPlanner, settled, undone) = (false, nil, nil)
            return nil
        }
        var conditions = [known.node: Planner.Condition.steady]
        for name in known.links.calledNodes { conditions[name] = condition(of: name, policy, known) }
        let situation = Situation(
            revision: revision,
            change: change,
            conditions: conditions,
            isPaused: known.wall.milliseconds < policy.pausedUntilMilliseconds,
            turn: turn
        )
        if situation == settled { return nil }
        roundAt = .max
        let planner = Planner(
            policy: policy,
            map: roster.map,
            views: replicas.map(\.view),
            registrations: roster.registrations.mapValues { ($0.node, $0.incarnation) },
            conditions: conditions,
            wallMilliseconds: known.wall.milliseconds
        )
        let waited = undone.flatMap { $0.epoch == roster.epoch ? known.now.milliseconds(since: $0.since) : nil } ?? 0
        let mayWrite = waited >= 3 * UInt64(turn) * period
        return PlanningRound(planner: planner, epoch: roster.epoch, mayWrite: mayWrite, situation: situation)
    }

    /// - Parameter wantsChange: the plan had a next map, written or not.
    mutating func end(_ round: PlanningRound, wantsChange: Bool, _ known: Knowledge) {
        // Memory changes without notice, so a plan that it has stopped is tried again.
        let lacksMemory = !wantsChange && round.planner.memory != nil
        roundAt = known.now + (lacksMemory ? 10 * known.times.lease : period)
        settled = wantsChange || lacksMemory ? nil : round.situation
        isFirstPlanner = round.situation.turn == 0 && known.roster.policy != nil
        if !wantsChange {
            undone = nil
        } else if undone?.epoch != round.epoch {
            undone = (round.epoch, known.now)
        }
    }

    private func condition(of name: String, _ policy: ClusterPolicy, _ known: Knowledge) -> Planner.Condition {
        let (absence, links) = (absences[name], known.links)
        if links.isInContact(name) {
            return absence == nil && !links.condition(of: name).isLeaving ? .steady : .returned
        }
        guard let absence, absence.isLong, links.isSilent(name) else { return .silent }
        return known.now.milliseconds(since: absence.since) >= policy.replaceAfterMilliseconds ? .overdue : .silent
    }

    /// This node's place among the planners; nil = it is none. The primaries come first, by their shards, and then the
    /// other nodes. Silent ones do not count.
    private static func turn(_ known: Knowledge, _ replicas: [Replica]) -> Int? {
        guard !known.isLeaving, !known.roster.isReplaced else { return nil }
        let primaries = replicas.lazy.compactMap { $0.view?.primary?.node }
        var before: Set<String> = []
        for names in [AnySequence(primaries), AnySequence(known.roster.registrations.keys.sorted())] {
            for name in names {
                if name == known.node { return before.count }
                if known.links.isInContact(name) { before.insert(name) }
                if before.count == plannerCount { return nil }
            }
        }
        return nil
    }
}
