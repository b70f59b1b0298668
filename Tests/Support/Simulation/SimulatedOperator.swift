internal import KVCore
internal import KVHistory
internal import KVNode
internal import KVSharding
internal import KVStatus
internal import KVWire

/// Does what `shardkv status` advises, at random moments. It reaches all nodes, whatever separates those.
final class SimulatedOperator {
    private let cluster: SimulatedCluster
    private let scenario: Scenario
    private var random: SeededRandom
    /// All faults are over: only missing disks are left to give up.
    private var isHealed = false

    init(_ scenario: Scenario, _ cluster: SimulatedCluster) {
        self.cluster = cluster
        self.scenario = scenario
        random = SeededRandom.stream(32, of: scenario.seed)
    }

    func start() {
        if scenario.hasOperator { lookLater() }
        if let time = scenario.machineLossMilliseconds { later(time, loseMachine) }
        if let time = scenario.unmountMilliseconds { later(time, startWithoutVolumes) }
    }

    /// Call it before the other faults end.
    func heal() {
        isHealed = true
        for name in cluster.unmounted.keys.sorted() {
            cluster.crash(name)
            cluster.mount(name)
        }
        if scenario.hasDisks, !scenario.hasOperator { lookLater() }
    }

    private func later(_ milliseconds: UInt64, _ body: @escaping () -> Void) {
        cluster.after(milliseconds) { if !self.isHealed { body() } }
    }

    private func lookLater() {
        let lease = Int(scenario.leaseMilliseconds)
        cluster.after(UInt64(random.number(lease / 2...(isHealed ? lease : 3 * lease)))) { [self] in
            look()
            if !isHealed || cluster.map.map(cluster.isSettled) != true { lookLater() }
        }
    }

    // MARK: Faults

    /// The machine that later takes its place has an empty disk.
    private func loseMachine() {
        let name = scenario.nodes.randomElement(using: &random)!
        cluster.log("the machine of \(name) is lost for good")
        cluster.crash(name, isDark: true)
        cluster.replaceDisk(name)
    }

    private func startWithoutVolumes() {
        let names = random.chance(0.7) ? scenario.nodes : [scenario.nodes.randomElement(using: &random)!]
        cluster.cutPower(names)
        for name in names {
            cluster.unmount(name)
            cluster.start(name)
        }
        var time = UInt64(random.number(1...6)) * scenario.leaseMilliseconds
        for name in names {
            later(time) { [cluster] in
                cluster.crash(name)
                cluster.mount(name)
                cluster.start(name)
            }
            time += UInt64(random.number(1...1000))
        }
    }

    // MARK: Advice

    private func look() {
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
                for node in nodes { cluster.askToRecover(shard, without: name, on: node.name) }
            }
        }
    }
}

extension SimulatedCluster {
    /// What `shardkv recover --yes` sends to each node. No name = `--without-disks`, which declares the
    /// volumes lost that are not mounted.
    func askToRecover(_ shard: Int, without node: String, on name: String) {
        let request = RecoverRequest(shard: shard, without: node, isConfirmed: true, withoutDisks: node.isEmpty)
        processes[name]?.answer(request, connection: 1 << 62, from: identity, timeoutMilliseconds: 1000) {
            [self] result in
            guard let response = try? result.get(), response.applies else { return }
            log("recover shard \(shard) on \(name): \(response.text)")
            for name in node.isEmpty ? Array(unmounted.keys) : [node] { copyCheckers?[shard].giveUp(name) }
        }
    }
}
