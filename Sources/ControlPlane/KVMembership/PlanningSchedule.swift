import KVCore
import KVMetadata
package import KVPlanner
import KVShardMap

/// One run of the planner, with a snapshot of its inputs.
package struct PlanningRound: Sendable {
    package var planner: Planner
    /// The revision of the map that the round starts from.
    package let epoch: UInt64
    /// Whether this node may write the resulting map. A standby planner first waits for the leading one to do so.
    package let mayWrite: Bool
    fileprivate let situation: PlanningSchedule.Situation

    /// Whether the planner needs the shards' sizes because some node is nearly full, even if no other move is due.
    package var needsSizes: Bool { !situation.nearlyFull.isEmpty }
}

/// Decides when this node runs the planner, which assigns shards to nodes, and collects the planner's inputs.
///
/// The leading planner is normally the primary of shard 1. Two more nodes stand by, and write the map themselves if the
/// leader fails to. Competing planners do no harm, because the map changes by compare-and-set.
struct PlanningSchedule: Sendable {
    /// The inputs that determine a plan, apart from the sizes of the shards.
    fileprivate struct Situation: Equatable {
        let revision: UInt64
        let change: UInt64
        let conditions: [String: Planner.Condition]
        /// The memory usage of each nearly full node, in units of five percent.
        let nearlyFull: [String: Int]
        let isPaused: Bool
        let turn: Int
    }

    private static let plannerCount = 3

    /// The time between two rounds: one lease period, or up to ten if many shards make planning expensive.
    private let period: UInt64
    private var history: NodeHistory
    /// Whether any shard map has listed this node since the process started.
    private var wasMapped = false
    /// When the next round is due; `max` while one runs.
    private var roundAt: MonotonicTime
    /// The inputs of the last round, if it changed nothing. Rounds with the same inputs are skipped until the given
    /// time.
    private var settled: (situation: Situation, until: MonotonicTime)?
    /// The nodes whose last heartbeat response announced a shutdown.
    private var draining: [String] = []
    /// The epoch of the map that this node's plans keep wanting to change, and when they first did. A standby planner
    /// writes the map itself once that has lasted long enough.
    private var undone: (epoch: UInt64, since: MonotonicTime)?
    /// Whether this node is the leading planner, which reports the obstacles to the plan.
    private(set) var isFirstPlanner = false

    init(shardCount: Int, times: ReplicationTimes, now: MonotonicTime) {
        period = times.lease * UInt64(min(10, 1 + shardCount / 1024))
        roundAt = now + times.lease
        history = NodeHistory(restMilliseconds: 3 * period)
    }

    func awaitedShare(_ known: ClusterState) -> PlacementWaitReason? { history.awaitedShare(known) }

    func observation(_ known: ClusterState) -> Planner.Observation {
        var conditions: [String: Planner.Condition] = [:]
        for name in [known.node] + known.links.calledNodes {
            let planned = known.roster.policy.map { history.condition(of: name, $0, known) }
            conditions[name] = planned ?? (known.reaches(name) ? .steady : .silent)
        }
        return Planner.Observation(conditions: conditions, stopped: Set(draining))
    }

    /// Updates the nodes' history. Call it at each timer tick, with the same arguments as `begin`.
    mutating func observe(_ known: ClusterState, _ replicas: [Replica], revision: UInt64, change: UInt64) {
        history.observe(known, replicas, revision: revision, change: change)
        guard known.roster.policy != nil else {
            isFirstPlanner = false
            return
        }
        // Plan at once when the set of nodes that are shutting down changes, because they cannot wait for the next
        // round.
        let names = known.links.calledNodes.filter { known.links.condition(of: $0).isLeaving }
        if exchange(&draining, with: names) != names, roundAt != .max { roundAt = known.now }
    }

    /// Returns a planning round if one is due. The caller runs it, and then calls `end`.
    /// - Parameters:
    ///   - revision: the greatest registry revision that the node has seen.
    ///   - change: the node's count of view changes.
    mutating func begin(_ known: ClusterState, _ replicas: [Replica], revision: UInt64, change: UInt64)
        -> PlanningRound?
    {
        let roster = known.roster
        guard let policy = roster.policy, roster.incarnation > 0, known.now >= roundAt else { return nil }
        roundAt = known.now + pause
        wasMapped = wasMapped || roster.isInMap(known.node)
        // A node that was dropped from the map is partitioned from the others, and must not plan. The other nodes add
        // it to the map again when they hear from it.
        guard roster.isInMap(known.node) || !wasMapped, let turn = Self.turn(known, replicas) else {
            isFirstPlanner = false
            settled = nil
            undone = nil
            return nil
        }
        let conditions = observation(known).conditions
        var nearlyFull: [String: Int] = [:]
        for name in conditions.keys {
            let percent = known.capacity(of: name).memoryPercent
            if known.reaches(name), percent >= Planner.Fill.limit { nearlyFull[name] = percent / 5 }
        }
        let situation = Situation(
            revision: revision,
            change: change,
            conditions: conditions,
            nearlyFull: nearlyFull,
            isPaused: known.isPlannerPaused,
            turn: turn
        )
        if let settled, settled.situation == situation, known.now < settled.until { return nil }
        roundAt = .max
        var planner = Planner(
            policy: policy,
            map: roster.map,
            views: replicas.map(\.view),
            registrations: roster.registrations.mapValues { ($0.node, $0.incarnation) },
            conditions: conditions,
            wallMilliseconds: known.wall.milliseconds
        )
        planner.stopped = Set(draining)
        let waited = undone.flatMap { $0.epoch == roster.epoch ? known.now.milliseconds(since: $0.since) : nil } ?? 0
        let mayWrite = waited >= 3 * UInt64(turn) * period
        return PlanningRound(planner: planner, epoch: roster.epoch, mayWrite: mayWrite, situation: situation)
    }

    /// Records the outcome of a round, and schedules the next one.
    /// - Parameter wantsChange: whether the plan produced a new map, even if it was not written.
    mutating func end(_ round: PlanningRound, wantsChange: Bool, _ known: ClusterState) {
        roundAt = known.now + (wantsChange ? period / 4 : pause)
        // Shard sizes are not part of `Situation`, so a plan that depends on them is recomputed after ten periods.
        settled = wantsChange ? nil : (round.situation, round.planner.memory == nil ? .max : known.now + 10 * period)
        isFirstPlanner = round.situation.turn == 0 && known.roster.policy != nil
        if !wantsChange {
            undone = nil
        } else if undone?.epoch != round.epoch {
            undone = (round.epoch, known.now)
        }
    }

    /// The time until the next round. It is shorter while replicas are being copied, so that the next moves follow
    /// promptly.
    private var pause: UInt64 { history.isMoving ? period / 4 : period }

    /// Returns the node that should lead the planning: the first primary, in shard order, that is reachable and not
    /// shutting down. It falls back to this node.
    static func firstPlanner(_ known: ClusterState, _ replicas: [Replica]) -> String {
        let primaries = replicas.lazy.compactMap { $0.view?.primary?.node }
        return primaries.first { $0 == known.node ? !known.isLeaving : known.isStaying($0) } ?? known.node
    }

    /// Returns this node's rank among the planners (0 for the leader), or nil if it is not one of them. Primaries rank
    /// first, in shard order, and then the other nodes by name. Nodes that are silent or shutting down are skipped.
    private static func turn(_ known: ClusterState, _ replicas: [Replica]) -> Int? {
        guard !known.isLeaving, !known.roster.isReplaced else { return nil }
        let primaries = replicas.lazy.compactMap { $0.view?.primary?.node }
        var before: Set<String> = []
        for names in [AnySequence(primaries), AnySequence(known.roster.registrations.keys.sorted())] {
            for name in names {
                if name == known.node { return before.count }
                if known.isStaying(name) { before.insert(name) }
                if before.count == plannerCount { return nil }
            }
        }
        return nil
    }
}
