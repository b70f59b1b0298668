import KVCore
import KVMetadata
import KVPlanner
import KVShardMap
import KVStatus
import KVWire

/// Answers GetPlan: runs the planner on the registry's content and the nodes' statuses, and writes nothing.
struct Forecast {
    private let record: ClusterRecord
    private let statuses: [GetStatusResponse]
    private let observation: Planner.Observation?
    private let wall: WallTime

    /// - Parameter observation: the nodes' health as the planning node sees it, or nil if that node is unreachable.
    init(_ record: ClusterRecord, statuses: [GetStatusResponse], observation: Planner.Observation?, at wall: WallTime) {
        self.record = record
        self.statuses = statuses
        self.observation = observation
        self.wall = wall
    }

    /// Computes the moves that the planner would make, as if the nodes in `request.without` were removed.
    /// - Throws: INVALID_ARGUMENT for an unknown node; FAILED_PRECONDITION if there is no cluster, or no valid map.
    func answer(_ request: GetPlanRequest) throws(RPCError) -> GetPlanResponse {
        let policy: ClusterPolicy
        if !record.isPlanned, let kept = record.policyKeepingMap {
            policy = kept
        } else {
            policy = try record.plannedPolicy()
        }
        try record.requireKnown(request.without)
        var answer = GetPlanResponse(isPlanned: record.isPlanned, nodes: record.nodeNames)
        if let map = record.map {
            do throws(ShardMapError) { try fill(&answer, planner(policy, map), without: request.without) } catch {
                throw RPCError(.failedPrecondition, "the planner cannot find a valid shard map: \(error.summary)")
            }
        } else {
            answer.awaitedNodes = policy.nodeCount
        }
        guard !request.without.isEmpty else { return answer }
        var removal = answer.removal ?? RemovalReport()
        removal.isInForce = record.isPlanned && policy.removed.isSuperset(of: request.without)
        do throws(RPCError) {
            _ = try record.applying(ChangePolicyRequest(remove: request.without), to: policy, at: wall)
        } catch { removal.refusal = error.message }
        answer.removal = removal
        return answer
    }

    /// Creates a planner that treats each node with a status as healthy, unless it is draining or its disk is failing.
    private func planner(_ policy: ClusterPolicy, _ map: ShardMap) -> Planner {
        var conditions = map.nodes.mapValues { _ in Planner.Condition.silent }
        for status in statuses {
            let diskFails = status.problems.contains { Problem($0).kind == .diskFails }
            conditions[status.node] = status.isDraining ? .draining : diskFails ? .diskFailed : .steady
        }
        var planner = Planner(
            policy: policy,
            map: map,
            views: map.shards.map { record.views[$0] },
            registrations: record.registrations,
            conditions: conditions,
            wallMilliseconds: wall.milliseconds
        )
        planner.stopped = observation?.stopped ?? []
        planner.memory = Dictionary(statuses.map { ($0.node, Planner.Memory($0)) }) { $1 }
        return planner
    }

    private func fill(_ answer: inout GetPlanResponse, _ planner: Planner, without: [String]) throws(ShardMapError) {
        var planner = planner
        planner.policy.removed.formUnion(without)
        answer.silent = answer.nodes.filter { planner.conditions[$0] == .silent }
        let epoch = statuses.map(\.mapEpoch).max() ?? 0
        let shards = statuses.filter { $0.mapEpoch == epoch }.flatMap(\.shards)
        answer.mapEpoch = epoch
        answer.servingReplicas = shards.count { $0.state == .serving }
        answer.copyingReplicas = shards.count { $0.state == .joining }
        answer.copiedBytes = shards.reduce(0) { $0 + $1.copiedBytes }
        if !without.isEmpty {
            let removal = try Removal(of: without, planner)
            answer.removal = RemovalReport(
                replicasLeft: removal.replicaCount,
                obstacles: removal.obstacles,
                lastCopies: removal.lastCopies
            )
        }

        var present = planner
        present.conditions = observation?.conditions ?? planner.conditions
        let waits = record.isPlanned ? Problem.of(try present.plan(), planner.policy).map(\.text) : []

        planner.isPaused = false
        for name in answer.silent { planner.conditions[name] = .overdue }
        var plan = try planner.plan()
        let moves = (plan.moves + exchange(&plan.laterMoves, with: [])).sorted { $0.shard < $1.shard }
        answer.moves = moves.map { ReplicaMove(shard: $0.shard, source: $0.from ?? "", target: $0.to ?? "") }
        answer.summary = moves.isEmpty ? "no replica needs to move" : Plan.summary(of: moves)
        answer.notes = waits + Problem.of(plan, planner.policy).map(\.text).filter { !waits.contains($0) }
    }
}
