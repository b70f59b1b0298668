internal import KVCore
internal import KVHistory
internal import KVRegistry
internal import KVNode
internal import KVSharding
internal import KVWire

/// Does to a cluster what its scenario says, until it is stopped; counts it by kind.
final class Faults {
    private let cluster: SimulatedCluster
    private(set) var scenario: Scenario
    private(set) var counts: [String: Int] = [:]
    private var random: SeededRandom
    private var isStopped = false
    /// For how long faults have stood still, or will have when the standstill is over.
    private var postponedMilliseconds: UInt64 = 0

    init(_ scenario: Scenario, _ cluster: SimulatedCluster) {
        self.scenario = scenario
        self.cluster = cluster
        random = SeededRandom.stream(2, of: scenario.seed)
    }

    func start() {
        let rates = scenario.rates
        for (pause, act) in [
            (rates.crash, crash), (rates.stop, stop), (rates.hang, hang), (rates.suspension, suspend), (rates.cut, cut),
            (rates.refusal, refuse), (rates.slow, slow), (rates.map, changeMap), (rates.clock, setClock),
            (rates.registry, troubleRegistry), (rates.recovery, giveUp), (rates.stranger, intrude),
            (rates.power, cutPower), (rates.disk, troubleDisk), (rates.twin, startTwice), (rates.restore, restore),
            (rates.killOfAll, killAll), (rates.stopsInTurn, stopInTurn), (rates.level, changeLevel),
        ] {
            if let pause { plan(pause, act) }
        }
    }

    /// All machines lose their power, and start again. One node stays away until the standstill is over.
    func begin(_ outage: Scenario.Outage) {
        let absent = scenario.nodes.randomElement(using: &random)!
        let others = scenario.nodes.filter { $0 != absent }
        happened("outage")
        cluster.log("outage: \(absent) \(outage)")
        cluster.cutPower(outage == .runsCutOff ? others : scenario.nodes)
        for name in outage == .restartsCutOff ? scenario.nodes : others { cluster.start(name) }
        guard outage != .staysDown else { return restartLater(absent) }
        let links = others.flatMap { [Link(absent, $0), Link($0, absent)] }
        for link in links { cluster.cut(link, holds: false) }
        later(duration()) { [self] in for link in links { cluster.mend(link) } }
    }

    /// What is broken now stays so for this long, and nothing else breaks.
    func standStill(_ milliseconds: UInt64) {
        happened("standstill")
        cluster.log("nothing changes for \(milliseconds) ms")
        postponedMilliseconds += milliseconds
    }

    /// Everything is well again.
    func heal() {
        isStopped = true
        cluster.log("all is mended")
        cluster.mendAll()
        cluster.registry.heal()
        cluster.repairRegistry()
        cluster.memoryLimits = [:]
        cluster.mendDisks()
        cluster.hasSlowUpkeep = false
        for name in scenario.nodes {
            cluster.processes[name]?.liftLimit()
            cluster.endTwin(name)
            cluster.resume(name)
            if cluster.processes[name] == nil { cluster.start(name) }
        }
        cluster.tellNodes()
    }

    private func plan(_ pause: ClosedRange<Int>, _ act: @escaping () -> Void) {
        later(UInt64(random.number(pause))) { [self] in
            act()
            plan(pause, act)
        }
    }

    /// How long a fault lasts: most are over soon, compared with a lease.
    private func duration() -> UInt64 {
        let lease = Int(scenario.leaseMilliseconds)
        return UInt64(random.chance(0.6) ? random.number(1...2 * lease) : random.number(2 * lease...8 * lease))
    }

    private func happened(_ kind: String) { counts[kind, default: 0] += 1 }

    private func later(_ milliseconds: UInt64, _ body: @escaping () -> Void) {
        cluster.after(milliseconds) { [self, before = postponedMilliseconds] in
            if isStopped { return }
            if postponedMilliseconds == before { body() } else { later(postponedMilliseconds - before, body) }
        }
    }

    private func anyNode(where condition: (SimulatedProcess) -> Bool = { _ in true }) -> String? {
        scenario.nodes.filter { cluster.processes[$0].map(condition) ?? false }.randomElement(using: &random)
    }

    // MARK: Processes

    private func crash() {
        guard let name = anyNode() else { return }
        happened("crash")
        cluster.crash(name, isDark: !scenario.isLocal && random.chance(0.4))
        restartLater(name)
    }

    private func restartLater(_ name: String) {
        later(random.chance(0.3) ? UInt64(random.number(1...50)) : duration()) { [self] in
            if cluster.processes[name] == nil { cluster.start(name) }
        }
    }

    private func killAll() {
        happened("kill of all")
        for name in scenario.nodes { cluster.crash(name) }
        for name in scenario.nodes { restartLater(name) }
    }

    private func stop() {
        guard let name = anyNode(where: { !$0.isHung }) else { return }
        happened("stop")
        terminate(name) { self.restartLater(name) }
    }

    /// Each node starts again before the next one is stopped, or all start when the last one has exited.
    private func stopInTurn() {
        let (names, isRolling) = (scenario.nodes.shuffled(using: &random), random.chance(0.4))
        happened("stops in turn")
        func next(_ index: Int) {
            guard index < names.count else { return names.forEach(restartLater) }
            terminate(names[index]) { [self] in
                if isRolling, cluster.processes[names[index]] == nil { cluster.start(names[index]) }
                later(UInt64(random.number(0...(isRolling ? 500 : 100)))) { next(index + 1) }
            }
        }
        next(0)
    }

    /// SIGTERM: the node hands over what others can take, and exits. Once all is mended, it starts again at once.
    private func terminate(_ name: String, then next: @escaping () -> Void) {
        guard let process = cluster.processes[name], !process.isHung else { return next() }
        cluster.log("\(name) is to end")
        process.isEnding = true
        process.node.beginDraining(milliseconds: 20 * scenario.leaseMilliseconds)
        let end = cluster.now + 20 * scenario.leaseMilliseconds
        func poll() {
            guard cluster.processes[name] === process else { return isStopped ? () : next() }
            if process.node.isHandoverPending && cluster.now < end { return cluster.after(20, poll) }
            cluster.exit(name)
            if isStopped { cluster.start(name) } else { next() }
        }
        cluster.after(20, poll)
    }

    private func hang() {
        guard let name = anyNode(where: { !$0.isHung }) else { return }
        happened("hang")
        cluster.hang(name)
        later(duration()) { self.cluster.resume(name) }
    }

    /// The machines sleep.
    private func suspend() {
        happened("suspension")
        cluster.sleep(UInt64(random.number(1000...900_000)))
    }

    private func setClock() {
        let name = (scenario.nodes + scenario.clients).randomElement(using: &random)!
        happened("clock")
        // Some are set wrong by decades.
        let most = random.chance(0.3) ? 1_000_000_000_000 : 100_000
        cluster.setClock(of: name, offset: Int64(random.number(-100_000...most)))
    }

    // MARK: Machines with disks

    /// Of one machine, or of all.
    private func cutPower() {
        let names = random.chance(0.6) ? scenario.nodes : [scenario.nodes.randomElement(using: &random)!]
        happened(names.count == 1 ? "power cut of one" : "power cut of all")
        cluster.cutPower(names)
        for name in names { restartLater(name) }
    }

    private func troubleDisk() {
        guard let name = anyNode() else { return }
        happened("disk")
        let isFull = random.chance(0.4)
        cluster.log("the disk of \(name) \(isFull ? "is full" : "fails")")
        cluster.setDiskFaults(
            name,
            failures: isFull ? 0 : [0.02, 0.3, 1].randomElement(using: &random)!,
            isFull: isFull
        )
        later(duration()) { [self] in
            cluster.log("the disk of \(name) is well")
            cluster.setDiskFaults(name, failures: 0, isFull: false)
        }
    }

    // MARK: Links

    private func links() -> [Link] {
        let all = scenario.nodes + scenario.clients
        let one = scenario.nodes.randomElement(using: &random)!
        // One of them, or all of a node, in one direction or both.
        let others =
            random.chance(0.6) ? [all.filter { $0 != one }.randomElement(using: &random)!] : all.filter { $0 != one }
        let (isTo, isFrom) = random.chance(0.5) ? (true, true) : random.chance(0.5) ? (true, false) : (false, true)
        return others.flatMap { other in (isTo ? [Link(other, one)] : []) + (isFrom ? [Link(one, other)] : []) }
    }

    private func describe(_ links: [Link]) -> String { links.map { "\($0.from)>\($0.to)" }.joined(separator: " ") }

    private func cut() {
        let links = links()
        let holds = random.chance(0.5)
        happened("cut")
        cluster.log("cut \(describe(links))\(holds ? ", held" : "")")
        for link in links { cluster.cut(link, holds: holds) }
        later(duration()) { [self] in
            cluster.log("mended \(describe(links))")
            for link in links { cluster.mend(link) }
        }
    }

    /// A living node, or a firewall before it, refuses connections.
    private func refuse() {
        let links = links()
        happened("refusal")
        cluster.log("refused \(describe(links))")
        cluster.network.refused.formUnion(links)
        later(duration()) { [self] in
            cluster.log("accepted \(describe(links))")
            cluster.network.refused.subtract(links)
        }
    }

    private func slow() {
        let links = links()
        happened("slow")
        let delay = UInt64(random.number(5...Int(2 * scenario.leaseMilliseconds)))
        cluster.log("slow, \(delay) ms, \(describe(links))")
        for link in links { cluster.network.slow[link] = delay / 2...delay }
        later(duration()) { [self] in
            for link in links { cluster.network.slow[link] = nil }
        }
    }

    // MARK: People

    /// `shardkv recover --shard N --without NODE`, for a node that is really gone.
    private func giveUp() {
        let gone = scenario.nodes.filter { cluster.processes[$0] == nil && cluster.twins[$0] == nil }
        guard let node = gone.randomElement(using: &random), let name = anyNode() else { return }
        happened("recovery")
        let shard = random.number(1...scenario.shardCount)
        let request = RecoverRequest(shard: shard, without: node, isConfirmed: true, withoutDisks: node.isEmpty)
        // It takes effect later, perhaps also without an answer.
        cluster.copyCheckers?[shard].giveUp(node)
        cluster.send(request, from: name, to: name, timeoutMilliseconds: 1000) { [cluster] result in
            cluster.log("recover shard \(shard) without \(node): \(result)")
        }
    }

    private func changeLevel() {
        happened("change of the level")
        cluster.setDurability(cluster.durability != .durable ? .durable : random.chance(0.7) ? .logged : .memory)
    }

    /// On one machine, and with one disk, a lock prevents it.
    private func startTwice() {
        guard !scenario.isLocal, !scenario.hasDisks, cluster.registry.lost == nil,
            let name = anyNode(where: { !$0.isHung && cluster.twins[$0.name] == nil })
        else { return }
        happened("second process")
        cluster.startTwin(name, callers: Set((scenario.nodes + scenario.clients).filter { _ in random.chance(0.5) }))
        later(duration()) { self.cluster.endTwin(name) }
    }

    /// Takes a backup of the registry, and restores it later.
    private func restore() {
        let backup = cluster.registry.table
        later(duration()) { [self] in
            guard cluster.restoreRegistry(backup) else { return }
            happened("restored registry")
            later(duration()) { self.cluster.repairRegistry() }
        }
    }

    /// R1: without a proof of membership nobody may call a method for servers.
    private func intrude() {
        guard let name = anyNode() else { return }
        happened("stranger")
        let sender = SimulatedCluster.strangers.randomElement(using: &random)!
        cluster.send(GetCommitsRequest(), from: sender, to: name, timeoutMilliseconds: 1000) { [cluster] result in
            if case .success = result { cluster.faults.append("\(name) lets a stranger call a method for servers") }
        }
    }

    // MARK: Maps and the registry

    private func changeMap() {
        happened("map")
        cluster.publish(scenario.change(&random))
    }

    private func troubleRegistry() {
        happened("registry")
        switch random.number(1...4) {
        case 1:
            cluster.log("the registry is away")
            cluster.registry.cutOff = nil
        case 2:
            let names = Set(scenario.nodes.filter { _ in random.chance(0.4) })
            cluster.log("the registry is away for \(names.sorted())")
            cluster.registry.cutOff = names
        case 3:
            cluster.log("the registry's answers get lost")
            cluster.registry.lossProbability = 0.5
        default:
            cluster.log("the registry is slow")
            cluster.registry.delayMilliseconds = 10...scenario.leaseMilliseconds
        }
        later(duration()) { [self] in
            cluster.log("the registry is well")
            cluster.registry.heal()
            cluster.tellNodes()
        }
    }
}
