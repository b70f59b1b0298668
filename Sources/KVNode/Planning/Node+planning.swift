import KVMembership
import KVRegistry
package import KVSharding
package import KVWire
import Synchronization

/// Runs the rounds of the planner: it plans, measures the nodes if the plan copies shards, and writes the next map.
extension Node {
    /// Nil = the cluster follows a map file.
    package var policy: ClusterPolicy? { membership { $0.policy } }

    func planIfDue() {
        guard var round = replication.withLock({ $0.beginRound() }) else { return }
        round.planner.hashTags = cluster.hashTags
        // A large plan must not delay the heartbeats.
        environment.after(milliseconds: 0) { [round] in self.run(round) }
    }

    private func run(_ round: PlanningRound) {
        let plan: Plan
        do throws(ShardMapError) { plan = try round.planner.plan() } catch {
            return endRound(round, wantsChange: false, problems: [.plannerFails(error)])
        }
        let problems = Problem.of(plan, round.planner.policy)
        @Sendable func end() { endRound(round, wantsChange: plan.map != nil, problems: problems) }
        let copies = round.mayWrite && plan.moves.contains { $0.to != nil }
        if round.planner.memory == nil, round.planner.map != nil, copies || round.needsSizes { return measure(round) }
        guard let map = plan.map, round.mayWrite else { return end() }
        let change = RegistryChange(key: "map", expected: round.epoch, value: Array(map.json().utf8))
        environment.replace([change]) { [self] result in
            // The map of a conflict comes with the registry's other changes: a new policy may be among them.
            if case .written(let revision)? = try? result.get().first {
                step(.registry([RegistryEntry(key: change.key, value: change.value, revision: revision)]))
                report(.planned(epoch: revision, plan.summary(after: round.planner.map)))
            }
            end()
        }
    }

    private func endRound(_ round: PlanningRound, wantsChange: Bool, problems: [Problem]) {
        info.statusInputs.withLock { $0.plannerProblems = problems }
        replication.withLock { $0.endRound(round, wantsChange: wantsChange) }
    }

    /// Asks the nodes what they hold, and runs the round again.
    private func measure(_ round: PlanningRound) {
        survey(round.planner.conditions) { [self] statuses in
            var measured = round
            measured.planner.memory = Dictionary(statuses.map { ($0.node, Planner.Memory($0)) }) { $1 }
            environment.after(milliseconds: 0) { [measured] in self.run(measured) }
        }
    }

    /// What this node would tell the planner of the nodes.
    package var plannerObservation: Planner.Observation { membership { $0.plannerObservation } }

    /// Collects the statuses of this node, and of the others that are not silent.
    package func survey(
        _ conditions: [String: Planner.Condition],
        _ completion: @escaping @Sendable ([GetStatusResponse]) -> Void
    ) {
        let others = conditions.filter { $0.key != name && $0.value.answers }.keys.sorted()
        let survey = Survey(awaited: others.count + 1)
        @Sendable func take(_ status: GetStatusResponse?) {
            if let statuses = survey.take(status) { completion(statuses) }
        }
        for other in others {
            environment.send(GetStatusRequest(), to: other, timeoutMilliseconds: UInt32(times.isolation)) {
                take(try? $0.get())
            }
        }
        take(status(now: environment.now))
    }
}

/// Collects the answers of several nodes.
private final class Survey: Sendable {
    private let state: Mutex<(awaited: Int, statuses: [GetStatusResponse])>

    init(awaited: Int) { state = Mutex((awaited, [])) }

    /// - Returns: all answers, after the last one.
    func take(_ status: GetStatusResponse?) -> [GetStatusResponse]? {
        state.withLock { state in
            if let status { state.statuses.append(status) }
            state.awaited -= 1
            return state.awaited == 0 ? state.statuses : nil
        }
    }
}

extension Planner.Memory {
    package init(_ status: GetStatusResponse) {
        self.init(usedBytes: status.memoryBytes, limitBytes: status.memoryLimitBytes)
        for shard in status.shards { add(shard: shard.shard, keys: shard.keys + shard.tombstones, bytes: shard.bytes) }
    }
}
