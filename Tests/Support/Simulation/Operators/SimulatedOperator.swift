internal import KVAdmin
internal import KVCore
internal import KVHistory
internal import KVMetadata
internal import KVNode
internal import KVRegistry
internal import KVShardMap
internal import KVStatus
internal import KVWire

/// Changes the cluster, makes mistakes, and does what `shardkv status` advises.
final class SimulatedOperator {
    private let schedule: FaultSchedule
    private let checkers: Checkers
    private let console: SimulatedConsole
    let placement: SimulatedPlacement
    let rebuilder: SimulatedRebuilder
    let backups: SimulatedBackups
    private var lastOwnRepair: UInt64 = 0
    /// The last command that followed advice.
    private var recovery: SimulatedTask?

    /// When it last had to repair something.
    var lastRepair: UInt64 { max(lastOwnRepair, rebuilder.lastBusy) }

    private var cluster: SimulatedCluster { schedule.cluster }
    private var scenario: Scenario { schedule.scenario }
    private var lease: Int { schedule.lease }

    init(_ schedule: FaultSchedule, _ checkers: Checkers) {
        self.schedule = schedule
        self.checkers = checkers
        console = SimulatedConsole(schedule)
        placement = SimulatedPlacement(schedule, console, checkers.verdict)
        rebuilder = SimulatedRebuilder(schedule, console)
        backups = SimulatedBackups(schedule, console, checkers)
        console.onRecovery = { [weak self] in self?.noteRecovery($0, $1, beganAfterFaults: $2) }
    }

    func heal() {
        console.interruptAll()
        placement.resumePlanning()
    }

    /// All replicas serve again, and no command runs.
    func review() { SimulatedReview(schedule, console, checkers.verdict).run() }

    // MARK: Changes

    func maintain(stop: @escaping (String) -> Void) {
        let name = schedule.target()
        let wait = Duration.milliseconds(schedule.random.number(0...4) * lease)
        console.run("maintenance of \(name)", mayUseRegistry: true) { [self] admin, _ in
            let plan = try await admin.plan(without: [name])
            _ = try await admin.change(SettingsChange())
            let (map, startCount, others) = (
                cluster.map, cluster.starts.count, cluster.processes.keys.count { $0 != name }
            )
            let verdict = try await admin.verdict(onStopping: name, wait: wait)
            if verdict.mayStop, let map, map == cluster.map, startCount == cluster.starts.count {
                checkStop(of: name, in: map, leaving: others)
            }
            cluster.log("without \(name), \(plan.summary); \(verdict.text)")
            if verdict.mayStop { stop(name) }
        }
    }

    /// A command has allowed a node to stop, while at most so many others ran.
    private func checkStop(of name: String, in map: ShardMap, leaving others: Int) {
        checkers.verdict.count(.commands)
        for shard in map.shards(of: name)
        where others < min(map.members(of: shard).count - 1, map.minMembers(of: shard)) {
            checkers.verdict.report(.wrongCommand, "\(name) may stop, but shard \(shard) then has too few members")
        }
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
            if rebuilder.isBusy { return rebuilder.lose(leaving: backup) }
            guard cluster.restoreRegistry(backup) else { return }
            schedule.hold([.cluster], mend: cluster.repairRegistry)
        }
    }

    /// Gives up the copy of a node that is down. Half of these requests skip the checks of `shardkv recover`, as those
    /// of a gRPC client do.
    func giveUpNode() {
        let gone = scenario.nodes.filter { cluster.isDown($0) && cluster.twins[$0] == nil }
        guard let node = gone.randomElement(using: &schedule.random) else { return }
        let (name, shard) = (schedule.target(), schedule.random.number(1...scenario.shardCount))
        let isChecked = schedule.random.chance(0.5)
        console.run("recover --shard \(shard) --without \(node)") { admin, nodes in
            guard isChecked else {
                let request = RecoverRequest(shard: shard, without: node, isConfirmed: true)
                _ = try await nodes.send(request, to: name, timeoutMilliseconds: nodes.shortMilliseconds)
                return
            }
            let recovery = try Recovery(shard: shard, status: await nodes.status(of: nil), admin, nodes)
            let steps = try await nodes.preview { try await recovery.steps(without: .node(node)) }
            try await recovery.apply(steps, without: .node(node)) { _ in }
        }
    }

    // MARK: Advice

    /// All faults are over. Replaces the damaged disks from which no node starts, and ends the waits of shards.
    func repair() {
        for name in schedule.ledger.harmedDisks.sorted() {
            // A node in a crash loop may be in the middle of another start.
            if cluster.nodesThatFailedToLoad.contains(name) { cluster.crash(name) }
            guard cluster.isDown(name) else { continue }
            cluster.log("\(name) gets a new disk")
            cluster.replaceDisk(name)
            cluster.nodesThatFailedToLoad.remove(name)
            cluster.start(name)
            lastOwnRepair = cluster.now
        }
        if placement.resumePlanning() { lastOwnRepair = cluster.now }
        if cluster.now >= lastRepair + 3 * scenario.leaseMilliseconds { followAdvice() }
    }

    /// Gives up what shards wait for. If none waits, it acknowledges the reported losses.
    func followAdvice() {
        // The command waits for a node that hangs.
        guard recovery?.isFinished != false, cluster.twins.isEmpty, !cluster.processes.values.contains(where: \.isHung)
        else { return }
        let isServed = (1...scenario.shardCount).allSatisfy { shard in
            cluster.processes.values.contains { [.serving, .leaving].contains($0.node.state(of: shard)) }
        }
        guard !isServed || cluster.views.values.contains(where: { $0.loss != nil }) else { return }
        recovery = console.run(isServed ? "recover --acknowledge" : "recover") { admin, nodes in
            let status = try await nodes.status(of: nil)
            let recovery = try Recovery(shard: nil, status: status, admin, nodes)
            if isServed { return try await recovery.acknowledge { _ in } }
            let missing = Set(status.problems.filter { $0.kind == .disksMissing }.flatMap(\.shards))
            for (loss, steps) in try await nodes.preview(recovery.choices) {
                let advised = steps.filter { loss != .disks || missing.contains($0.shard) }
                try await recovery.apply(advised, without: loss) { _ in }
            }
        }
    }

    /// Giving up disks declares the volumes lost that are not mounted.
    private func noteRecovery(_ request: RecoverRequest, _ response: RecoverResponse, beganAfterFaults: Bool) {
        cluster.log("recover shard \(request.shard): \(response.text)")
        lastOwnRepair = cluster.now
        if beganAfterFaults { checkers[request.shard].noteWaitForOperator() }
        let lost = request.withoutDisks ? Array(cluster.unmounted.keys) : [request.node]
        checkers[request.shard].giveUp(lost, isByName: !request.withoutDisks)
    }
}

extension Recovery {
    init(shard: Int?, status: ClusterStatus, _ admin: Admin, _ nodes: ConsoleConnections) throws {
        try self.init(shard: shard, status: status, admin, sender: nodes, timeoutMilliseconds: nodes.shortMilliseconds)
    }
}
