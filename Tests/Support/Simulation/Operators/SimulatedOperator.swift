internal import KVCluster
internal import KVCore
internal import KVHistory
internal import KVNode
internal import KVRegistry
internal import KVSharding
internal import KVStatus
internal import KVWire

/// Starts the cluster, changes it, makes mistakes, and does what `shardkv status` advises. It reaches all nodes,
/// whatever separates those.
final class SimulatedOperator {
    private let schedule: FaultSchedule
    private let checkers: Checkers
    /// Its series of maps grows.
    private var scenario: Scenario
    let rebuilder: SimulatedRebuilder
    private var lastOwnRepair: UInt64 = 0

    /// When it last had to repair something.
    var lastRepair: UInt64 { max(lastOwnRepair, rebuilder.lastBusy) }

    private var cluster: SimulatedCluster { schedule.cluster }
    private var lease: Int { schedule.lease }

    init(_ schedule: FaultSchedule, _ checkers: Checkers) {
        (self.schedule, self.checkers, scenario) = (schedule, checkers, schedule.scenario)
        rebuilder = SimulatedRebuilder(schedule)
    }

    /// Starts the first nodes, and waits for the first map.
    func startCluster() {
        guard let planning = scenario.planning else {
            cluster.publish(scenario.lastMap)
            return scenario.nodes.forEach(cluster.start)
        }
        cluster.zones = planning.zones
        var policy = planning.policy
        policy.isPlanned = !planning.beginsWithFile
        cluster.setPolicy(policy)
        if planning.beginsWithFile { cluster.publish(scenario.lastMap) }
        for name in scenario.nodes.prefix(policy.nodeCount) { cluster.start(name) }
        _ = cluster.run(atMost: 100 * scenario.leaseMilliseconds) { cluster.map != nil }
        schedule.later(2 * lease...9 * lease) { self.changePolicy { $0.isPlanned = true } }
    }

    func heal() { changePolicy { ($0.isPlanned, $0.pausedUntilMilliseconds) = (true, 0) } }

    // MARK: Changes

    func changePlacement() {
        guard scenario.planning != nil else { return cluster.publish(scenario.change(&schedule.random)) }
        let name = scenario.nodes.randomElement(using: &schedule.random)!
        switch schedule.random.number(1...8) {
        case 1...3: scenario.nodes.last { cluster.processes[$0] == nil }.map(cluster.start)
        case 4, 5:
            changePolicy { policy in
                if policy.removed.remove(name) == nil, scenario.nodes.count - policy.removed.count > 3 {
                    policy.removed.insert(name)
                }
            }
        case 6 where scenario.reach == .everything: changePolicy { $0.replicas = $0.replicas == 3 ? 2 : 3 }
        case 7:
            let end = cluster.now + UInt64(schedule.random.number(1...6) * lease)
            changePolicy { $0.pausedUntilMilliseconds = end }
        default:
            changePolicy { $0.isPlanned = false }
            schedule.later(1...4 * lease) { self.changePolicy { $0.isPlanned = true } }
        }
    }

    private func changePolicy(_ change: (inout ClusterPolicy) -> Void) {
        cluster.repairRegistry()
        guard var policy = cluster.policy else { return }
        change(&policy)
        if policy != cluster.policy { cluster.setPolicy(policy) }
    }

    func changeLevel() {
        let lower: ClusterSettings.Durability = schedule.random.chance(0.7) ? .logged : .memory
        cluster.setDurability(cluster.durability == .durable ? lower : .durable)
    }

    // MARK: Mistakes

    /// On one machine, and with one disk, a lock prevents it.
    func startTwice() {
        let name = schedule.target()
        guard !scenario.isLocal, !scenario.hasDisks, cluster.registry.lost == nil,
            cluster.processes[name]?.isHung == false
        else { return }
        let callers = (scenario.nodes + scenario.clients).filter { _ in schedule.random.chance(0.5) }
        cluster.startTwin(name, callers: Set(callers))
        schedule.hold([.cluster]) { self.cluster.endTwin(name) }
    }

    /// Takes a backup of the registry, and restores it later.
    func restoreRegistry() {
        let backup = cluster.registry.table
        schedule.later(1...4 * lease) { [self] in
            // A registry whose newest state is lost cannot get it back.
            guard !rebuilder.isBusy, cluster.restoreRegistry(backup) else { return }
            schedule.hold([.cluster], mend: cluster.repairRegistry)
        }
    }

    /// `shardkv recover --shard N --without NODE`, for a node that is down.
    func giveUpNode() {
        let gone = scenario.nodes.filter { cluster.processes[$0] == nil && cluster.twins[$0] == nil }
        guard let node = gone.randomElement(using: &schedule.random) else { return }
        let (name, shard) = (schedule.target(), schedule.random.number(1...scenario.shardCount))
        let request = RecoverRequest(shard: shard, without: node, isConfirmed: true)
        // It takes effect later, perhaps also without an answer.
        checkers[shard].giveUp([node])
        cluster.send(request, from: name, to: name, timeoutMilliseconds: 1000) { [cluster] result in
            cluster.log("recover shard \(shard) without \(node): \(result)")
        }
    }

    // MARK: Advice

    /// All faults are over. Replaces the damaged disks from which no node starts, and ends the waits of shards.
    func repair() {
        for name in schedule.ledger.harmedDisks.sorted() where cluster.processes[name] == nil {
            cluster.log("\(name) gets a new disk")
            cluster.replaceDisk(name)
            cluster.start(name)
            lastOwnRepair = cluster.now
        }
        if cluster.now >= lastRepair + 3 * scenario.leaseMilliseconds { followAdvice() }
    }

    func followAdvice() {
        // The command waits for a node that hangs.
        guard cluster.twins.isEmpty, !cluster.processes.values.contains(where: \.isHung) else { return }
        let nodes = cluster.processes.sorted { $0.key < $1.key }.map(\.value.node)
        let unserved = (1...scenario.shardCount).filter { shard in
            !nodes.contains { [.serving, .leaving].contains($0.state(of: shard)) }
        }
        if unserved.isEmpty { return }
        let statuses = nodes.flatMap { $0.status(now: .zero).shards }
        let missing = Set(nodes.flatMap(\.problems).filter { $0.kind == .disksMissing }.flatMap(\.shards))
        for shard in unserved {
            let silent = Set(statuses.filter { $0.shard == shard }.flatMap(\.awaited)).filter {
                cluster.processes[$0] == nil
            }
            for name in silent.sorted() + (missing.contains(shard) ? [""] : []) {
                for node in nodes { recover(shard, without: name, on: node.name) }
            }
        }
    }

    /// What `shardkv recover --yes` sends to each node. No name = `--without-disks`, which declares the
    /// volumes lost that are not mounted.
    private func recover(_ shard: Int, without node: String, on name: String) {
        let request = RecoverRequest(shard: shard, without: node, isConfirmed: true, withoutDisks: node.isEmpty)
        cluster.processes[name]?
            .answer(request, connection: 1 << 62, from: cluster.identity, timeoutMilliseconds: 1000) { [self] result in
                guard let response = try? result.get(), response.applies else { return }
                cluster.log("recover shard \(shard) on \(name): \(response.text)")
                lastOwnRepair = cluster.now
                if schedule.isStopped { checkers[shard].noteWaitForOperator() }
                checkers[shard].giveUp(node.isEmpty ? Array(cluster.unmounted.keys) : [node])
            }
    }
}
