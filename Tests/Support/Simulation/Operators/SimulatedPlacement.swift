internal import KVAdmin
internal import KVHistory
internal import KVMetadata
internal import KVShardMap
internal import KVStatus
internal import KVWire

/// The operator's commands that decide where the shards are: the cluster's start, its nodes, its policy and its maps.
final class SimulatedPlacement {
    private let schedule: FaultSchedule
    private let console: SimulatedConsole
    private let verdict: Verdict
    /// Its series of maps grows.
    private var scenario: Scenario
    private var commandCount = 0

    private var cluster: SimulatedCluster { schedule.cluster }
    private var lease: Int { schedule.lease }

    init(_ schedule: FaultSchedule, _ console: SimulatedConsole, _ verdict: Verdict) {
        self.schedule = schedule
        self.console = console
        self.verdict = verdict
        scenario = schedule.scenario
    }

    /// Starts the first nodes, and waits for the first map.
    func startCluster() {
        guard let planning = scenario.planning else {
            cluster.publish(scenario.lastMap)
            return scenario.nodes.forEach(cluster.start)
        }
        cluster.zones = planning.zones
        if planning.beginsWithFile {
            cluster.publish(scenario.lastMap)
            schedule.later(2 * lease...9 * lease) { self.resumePlanning() }
        } else {
            let bootstrap = Bootstrap(
                nodeCount: planning.policy.nodeCount,
                shardCount: planning.policy.shardCount,
                policy: plannedMode(planning),
                settings: SettingsChange(durability: cluster.hasDisks ? .durable : .memory)
            )
            cluster.administerAtOnce { service, _ in _ = try await bootstrap.run(on: service) }
        }
        for name in scenario.nodes.prefix(planning.policy.nodeCount) { cluster.start(name) }
        _ = cluster.run(atMost: 100 * scenario.leaseMilliseconds) { cluster.map != nil }
    }

    /// Lets the planner of a planned cluster work, if it has been paused or replaced by a map file.
    /// - Returns: whether that needs a command.
    @discardableResult
    func resumePlanning() -> Bool {
        guard let planning = scenario.planning, case let policy = cluster.policy,
            policy?.isPlanned != true || policy?.pausedUntilMilliseconds != 0
        else { return false }
        var request = policy?.isPlanned == true ? ChangePolicyRequest() : plannedMode(planning)
        request.pauseMilliseconds = 0
        changePolicy(request, "--mode planned --pause 0")
        return true
    }

    private func plannedMode(_ planning: Scenario.Planning) -> ChangePolicyRequest {
        // Nodes may have been removed while the cluster followed a map file.
        let wanted = (cluster.policy ?? planning.policy).replicas
        let replicas = min(wanted, cluster.map?.nodes.count ?? wanted)
        return ChangePolicyRequest(
            mode: .planned,
            replicas: replicas,
            minMembers: min(replicas, planning.policy.minMembers ?? 0),
            replaceAfterMilliseconds: max(1000, planning.policy.replaceAfterMilliseconds)
        )
    }

    // MARK: Changes

    func change() {
        if scenario.planning == nil { changeMap() } else { changePlan() }
    }

    private func changePlan() {
        let name = anyNode()
        let removed = cluster.policy?.removed.sorted().first
        switch schedule.random.number(1...10) {
        case 1...3: scenario.nodes.last(where: cluster.isDown).map(cluster.start)
        case 4 where removed != nil: changeNodes(ChangePolicyRequest(add: [removed!]))
        case 4, 5: changeNodes(ChangePolicyRequest(remove: [absentNode ?? name]))
        case 6 where scenario.reach == .everything:
            let replicas = cluster.policy?.replicas == 3 ? 2 : 3
            changePolicy(ChangePolicyRequest(replicas: replicas), "--replicas \(replicas)")
        case 7:
            let pause = UInt64(schedule.random.number(1...6) * lease)
            changePolicy(ChangePolicyRequest(pauseMilliseconds: pause), "--pause \(pause)ms")
        case 8: changeNodes(ChangePolicyRequest(remove: [name], add: [removed ?? anyNode()]))
        default:
            changePolicy(ChangePolicyRequest(mode: .file), "--mode file")
            schedule.later(1...4 * lease) { self.resumePlanning() }
        }
    }

    private func changeMap() {
        let name = anyNode()
        let idle = scenario.nodes.first { cluster.map?.shards(of: $0).isEmpty == true }
        let address = cluster.address(of: idle ?? name).description
        switch schedule.random.number(1...10) {
        case 1: changeNodes(ChangePolicyRequest(remove: [name]))
        case 2: changeNodes(ChangePolicyRequest(add: [idle ?? name], address: address))
        case 3 where idle != nil: changeNodes(ChangePolicyRequest(remove: [name], add: [idle!], address: address))
        case 4: publish(schedule.scenario.lastMap, isChange: false)
        case 5, 6: changeNodes(ChangePolicyRequest(shardMap: scenario.change(&schedule.random).json()))
        default: publish(scenario.change(&schedule.random), isChange: true)
        }
    }

    /// What a server does with an edit of its map file, or else with the stale file that it finds at its start.
    private func publish(_ map: ShardMap, isChange: Bool) {
        commandCount += 1
        console.run(isChange ? "edit the map file" : "offer the first map file") { [cluster] _, nodes in
            let publisher = MapPublisher(RegistryConnection(nodes.task))
            let outcome = try await publisher.publish(map, isChange: isChange, routing: map.routing)
            cluster.log("the map file: \(outcome)")
        }
    }

    private func changePolicy(_ request: ChangePolicyRequest, _ options: String) {
        commandCount += 1
        console.run("policy \(options)", mayUseRegistry: true) { admin, _ in try await admin.call(request) }
    }

    /// `shardkv node`, or `shardkv shardmap publish`.
    private func changeNodes(_ request: ChangePolicyRequest) {
        commandCount += 1
        let number = commandCount
        let wait = Duration.milliseconds(schedule.random.chance(0.2) ? 0 : schedule.random.number(1...8) * lease)
        let title = request.shardMap.isEmpty ? "node add \(request.add) remove \(request.remove)" : "shardmap publish"
        console.run(title, mayUseRegistry: true) { [self] admin, _ in
            if let change = try await MapChange(request, admin) {
                cluster.log("\(title) \(change.undoing == nil ? "repeats a change" : "can be undone")")
                let map = try await change.apply(wait: wait, published: { _ in }, observed: { _ in })
                if wait > .zero, number == commandCount { checkReadiness(with: map, after: request) }
            } else if request.remove.isEmpty {
                try await admin.call(request)
            } else {
                try await NodeRemoval(request, wait: wait, admin).run()
            }
            if wait > .zero, number == commandCount { checkRemoval(of: request.remove) }
        }
    }

    /// A command has said that the cluster is ready with this map.
    private func checkReadiness(with map: ShardMap, after request: ChangePolicyRequest) {
        verdict.count(.commands)
        if request.remove.contains(where: map.nodeNames.contains) {
            verdict.report(.wrongCommand, "\(request) ends with a map of \(map.nodeNames)")
        }
        guard schedule.ledger.isCalm, map == cluster.map else { return }
        for shard in map.shards where !Set(map.members(of: shard)).isSubset(of: cluster.runningMembers(of: shard)) {
            verdict.report(.wrongCommand, "\(request) ends before shard \(shard) has its members")
        }
    }

    /// A command has said that these nodes can be switched off, and no later one has changed its mind.
    private func checkRemoval(of names: [String]) {
        for (shard, view) in cluster.views.sorted(by: { $0.key < $1.key }) {
            for member in view.members where names.contains(member.node) {
                verdict.report(.wrongAnswer, "\(member.node) is removed, but is still a member of shard \(shard)")
            }
        }
        // A node that is down is no member anyway. Its replicas must have found other nodes.
        for name in names where cluster.policy?.removed.contains(name) == true && cluster.registry.lost == nil {
            guard let shards = cluster.map?.shards(of: name), !shards.isEmpty else { continue }
            verdict.report(.wrongCommand, "\(name) is removed, but the map still gives it the shards \(shards)")
        }
    }

    /// A node of the map that its shards have dropped, which an operator is likely to remove.
    private var absentNode: String? {
        cluster.map?.nodeNames.first { name in
            !cluster.views.values.contains { $0.member(name) != nil }
        }
    }

    private func anyNode() -> String { scenario.nodes.randomElement(using: &schedule.random)! }
}
