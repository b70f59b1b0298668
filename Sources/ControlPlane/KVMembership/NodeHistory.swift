import KVCore
import KVMetadata
import KVPlanner
import KVShardMap

/// Why a new node lacks its share of the shards.
package enum PlacementWaitReason: Sendable {
    case coming, plannerIsPaused, nodeIsRemoved
}

/// Tracks each node's health over time, and summarizes it as a `Planner.Condition` for the planner, which assigns
/// shards to nodes. Every node keeps this history, because any node may have to run the planner.
struct NodeHistory: Sendable {
    /// A period in which a node did not answer, or made no progress with its shards. Brief returns do not end a long
    /// absence, so that a flapping node is eventually replaced too.
    private struct Absence {
        let since: MonotonicTime
        /// Whether the absence has lasted two lease periods or more.
        var isLong = false
        /// When the node came back, or nil if it is still absent.
        var returnedAt: MonotonicTime?
    }

    /// A comparison of the shard map's assignments with the shards' actual members (in-sync replicas).
    private struct Census: Equatable {
        /// How many shards the map gives to each node that has any.
        var shardCounts: [String: Int] = [:]
        /// The nodes that have not joined a shard assigned to them, although they could copy it from a reachable
        /// member.
        var lacking: Set<String> = []
        /// Whether every node is a member of all shards that the map assigns to it.
        var isWhole = true

        init() {}

        init(_ known: ClusterState, _ replicas: [Replica]) {
            for replica in replicas {
                let members = replica.view?.members.filter { !known.roster.hasExitedOrRestarted($0) }.map(\.node) ?? []
                for name in known.roster.owners(of: replica.shard) {
                    shardCounts[name, default: 0] += 1
                    if members.contains(name) { continue }
                    isWhole = false
                    if members.contains(where: known.reaches) { lacking.insert(name) }
                }
            }
        }

        /// Whether the node has no shard, although another one has several.
        func owesShards(to name: String) -> Bool { shardCounts[name] == nil && shardCounts.values.contains { $0 > 1 } }
    }

    /// The planner counts as idle once it has moved nothing for this many milliseconds.
    private let restMilliseconds: UInt64
    private var census = Census()
    /// The registry revision and the count of membership changes at the last census, and the earliest time for the
    /// next.
    private var counted = (revision: UInt64(0), change: UInt64(0), nextAt: MonotonicTime.zero)
    private var absences: [String: Absence] = [:]
    /// For each node that answers but makes no progress with its shards, the time at which that began.
    private var stallingSince: [String: MonotonicTime] = [:]
    /// For each node that recently had no shards, the time until which the planner treats it as new.
    private var newUntil: [String: MonotonicTime] = [:]
    /// The time until which this node still expects to receive its share of the shards, or nil before the first map.
    private var expectsShardsUntil: MonotonicTime?

    init(restMilliseconds: UInt64) { self.restMilliseconds = restMilliseconds }

    /// Whether some node has yet to copy a shard that the map assigns to it.
    var isMoving: Bool { !census.lacking.isEmpty }

    /// Returns why this node, which started without shards, is still waiting for its share. Returns nil if it is not
    /// waiting.
    func awaitedShare(_ known: ClusterState) -> PlacementWaitReason? {
        guard let policy = known.roster.policy,
            !known.roster.isInMap(known.node) || known.now < expectsShardsUntil ?? .max
        else { return nil }
        return policy.removed.contains(known.node) ? .nodeIsRemoved : known.isPlannerPaused ? .plannerIsPaused : .coming
    }

    /// Updates the history. Call it at each timer tick.
    /// - Parameters:
    ///   - revision: the greatest registry revision that the node has seen.
    ///   - change: the node's count of view changes.
    mutating func observe(_ known: ClusterState, _ replicas: [Replica], revision: UInt64, change: UInt64) {
        guard let policy = known.roster.policy else {
            self = NodeHistory(restMilliseconds: restMilliseconds)
            return
        }
        let now = known.now
        let before = census
        if now >= counted.nextAt, !census.isWhole || (revision, change) != (counted.revision, counted.change) {
            census = Census(known, replicas)
            counted = (revision, change, now + known.times.heartbeat)
        }
        for name in [known.node] + known.links.calledNodes { noteAbsence(of: name, policy, known) }
        guard !census.shardCounts.isEmpty else { return }

        let restsAt = now + restMilliseconds
        newUntil = newUntil.filter { now < $0.value }
        if isMoving || census != before { newUntil = newUntil.mapValues { _ in restsAt } }
        for name in [known.node] + known.links.calledNodes where census.shardCounts[name] == nil {
            newUntil[name] = restsAt
        }
        // The planner does not rebalance for a while after another node's restart, which may have preceded this node's
        // start. So a short rest of the planner does not prove that this node will get nothing.
        let expectedBy = census.owesShards(to: known.node) ? restsAt + policy.steadyAfterMilliseconds : restsAt
        guard let until = expectsShardsUntil else {
            expectsShardsUntil = census.shardCounts[known.node] == nil ? expectedBy : .zero
            return
        }
        let isCopying = census.lacking.contains { known.reaches($0) && !isStalled($0, known) }
        if now < until, isCopying || census != before || !known.roster.isInMap(known.node) || known.isPlannerPaused {
            expectsShardsUntil = expectedBy
        }
    }

    func condition(of name: String, _ policy: ClusterPolicy, _ known: ClusterState) -> Planner.Condition {
        let absence = absences[name]
        let isOverdue = absence.map { $0.isLong && known.now >= $0.since + policy.replaceAfterMilliseconds } ?? false
        guard known.reaches(name) else { return isOverdue && known.links.isDown(name) ? .overdue : .silent }
        if name != known.node, !known.isStaying(name) { return .draining }
        if isStalled(name, known) {
            return !isOverdue ? .stalled : known.capacity(of: name).diskFails ? .diskFailed : .unfit
        }
        return absence != nil ? .returned : newUntil[name] != nil ? .new : .steady
    }

    /// Whether the node is reachable but has made no progress for two lease periods: either its disk is failing, or it
    /// lacks an assigned shard and is not copying any.
    private func isStalled(_ name: String, _ known: ClusterState) -> Bool {
        stallingSince[name].map { known.now >= $0 + 2 * known.times.lease } ?? false
    }

    private mutating func noteAbsence(of name: String, _ policy: ClusterPolicy, _ known: ClusterState) {
        let now = known.now
        let capacity = known.capacity(of: name)
        let isStalling =
            known.reaches(name) && (capacity.diskFails || census.lacking.contains(name) && !capacity.isCopying)
        stallingSince[name] = isStalling ? stallingSince[name] ?? now : nil
        if name != known.node && known.links.isDown(name) || isStalled(name, known) {
            var absence = absences[name] ?? Absence(since: now)
            absence.isLong = absence.isLong || now >= absence.since + 2 * known.times.lease
            absence.returnedAt = nil
            absences[name] = absence
        } else if var absence = absences[name], known.reaches(name) {
            let returnedAt = absence.returnedAt ?? now
            absence.returnedAt = returnedAt
            absences[name] = absence.isLong && now < returnedAt + policy.steadyAfterMilliseconds ? absence : nil
        }
    }
}
