import KVMembership
package import KVMetadata
package import KVPlanner
import KVRegistry
import KVReplica
import KVShardMap
import KVWire
import Synchronization

/// Runs the rounds of the shard planner. A round computes a plan, measures the nodes' memory if the plan copies
/// shards, and writes the next shard map to the registry.
package struct PlannerDriver: Sendable {
    private let node: NodeContext
    private let membership: MembershipDriver
    private let reporter: StatusReporter

    init(_ node: NodeContext, membership: MembershipDriver, reporter: StatusReporter) {
        self.node = node
        self.membership = membership
        self.reporter = reporter
    }

    /// The condition of all nodes as this node sees it, which is the planner's input.
    package var observation: Planner.Observation { membership.read { $0.plannerObservation } }

    func planIfDue() {
        guard var round = membership.beginPlanning() else { return }
        round.planner.hashTags = node.cluster.hashTags
        // Plan asynchronously, so that a large plan does not delay the timer tick that also sends heartbeats.
        node.environment.after(milliseconds: 0) { [round] in self.run(round) }
    }

    private func run(_ round: PlanningRound) {
        let plan: Plan
        do throws(ShardMapError) { plan = try round.planner.plan() } catch {
            return endRound(round, wantsChange: false, outcome: .failure(error))
        }
        let outcome = PlannerOutcome.plan(plan, round.planner.policy)
        @Sendable func end() { endRound(round, wantsChange: plan.map != nil, outcome: outcome) }
        let copies = round.mayWrite && plan.moves.contains { $0.to != nil }
        if round.planner.memory == nil, round.planner.map != nil, copies || round.needsSizes { return measure(round) }
        guard let map = plan.map, round.mayWrite else { return end() }
        let change = RegistryChange(key: "map", expected: round.epoch, value: Array(map.json().utf8))
        membership.replace([change]) { [self] result in
            if case .failure(let error) = result, error.reason == .tooLarge {
                return endRound(round, wantsChange: true, outcome: .refused(error.message))
            }
            // Apply the map locally only if this node's write won. After a conflict, wait for the registry to deliver
            // the winning map, because a new policy may come with it.
            if case .written(let revision)? = try? result.get().first {
                membership.step(.registry([RegistryEntry(key: change.key, value: change.value, revision: revision)]))
                node.report(.planned(epoch: revision, plan.summary(after: round.planner.map)))
            }
            end()
        }
    }

    private func endRound(_ round: PlanningRound, wantsChange: Bool, outcome: PlannerOutcome) {
        reporter.update { $0.plannerOutcome = outcome }
        membership.endPlanning(round, wantsChange: wantsChange)
    }

    /// Asks the nodes for the sizes of their shards, and runs the round again with these sizes.
    private func measure(_ round: PlanningRound) {
        survey(round.planner.conditions) { [self] statuses in
            var measured = round
            measured.planner.memory = Dictionary(statuses.map { ($0.node, Planner.Memory($0)) }) { $1 }
            node.environment.after(milliseconds: 0) { [measured] in self.run(measured) }
        }
    }

    /// Collects the status of this node, and of every other node that responds.
    package func survey(
        _ conditions: [String: Planner.Condition],
        _ completion: @escaping @Sendable ([GetStatusResponse]) -> Void
    ) {
        let others = conditions.filter { $0.key != node.name && $0.value.answers }.keys.sorted()
        let survey = ResponseCollector<GetStatusResponse>(awaited: others.count + 1)
        @Sendable func take(_ status: GetStatusResponse?) {
            if let statuses = survey.take(status) { completion(statuses) }
        }
        for other in others {
            node.environment.send(GetStatusRequest(), to: other, timeoutMilliseconds: UInt32(node.times.isolation)) {
                take(try? $0.get())
            }
        }
        take(reporter.status(now: node.environment.now))
    }
}
