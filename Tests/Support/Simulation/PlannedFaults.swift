internal import KVHistory
internal import KVRegistry
internal import KVSharding

/// What happens only to a planned cluster, beside the usual faults; counts it by kind.
final class PlannedFaults {
    private let cluster: SimulatedCluster
    private let scenario: Scenario
    private let planning: Scenario.Planning
    private let lease: Int
    private var random: SeededRandom
    private var isStopped = false
    private(set) var counts: [String: Int] = [:]

    /// Returns nil if the scenario has no planner.
    init?(_ scenario: Scenario, _ cluster: SimulatedCluster) {
        guard let planning = scenario.planning else { return nil }
        self.cluster = cluster
        self.scenario = scenario
        self.planning = planning
        lease = Int(scenario.leaseMilliseconds)
        random = SeededRandom.stream(33, of: scenario.seed)
    }

    /// Starts the first nodes, and waits for the first map.
    func beginCluster() {
        // A dictionary is printed in another order by each process.
        var shown = planning
        shown.zones = [:]
        cluster.log("\(shown)")
        cluster.log("with the zones \(scenario.nodes.compactMap { planning.zones[$0] })")
        cluster.zones = planning.zones
        var policy = planning.policy
        policy.isPlanned = !planning.beginsWithFile
        cluster.setPolicy(policy)
        if planning.beginsWithFile { cluster.publish(scenario.lastMap) }
        for name in scenario.nodes.prefix(policy.nodeCount) { cluster.start(name) }
        _ = cluster.run(atMost: 100 * scenario.leaseMilliseconds) { cluster.map != nil }
    }

    func start() {
        later(random.number(1...5 * lease)) { self.changePolicy { $0.isPlanned = true } }
        let events = [
            (planning.death, die), (planning.flapping, flap), (planning.partition, split),
            (planning.operation, operate),
        ]
        for (pause, act) in events { if let pause { plan(pause, act) } }
    }

    /// The usual faults have healed before: all nodes run, and all links work.
    func heal() {
        isStopped = true
        changePolicy { ($0.isPlanned, $0.pausedUntilMilliseconds) = (true, 0) }
    }

    private func plan(_ pause: ClosedRange<Int>, _ act: @escaping () -> Void) {
        later(random.number(pause)) { [self] in
            act()
            plan(pause, act)
        }
    }

    private func later(_ milliseconds: Int, _ body: @escaping () -> Void) {
        cluster.after(UInt64(milliseconds)) { [self] in if !isStopped { body() } }
    }

    private func happened(_ kind: String) { counts[kind, default: 0] += 1 }

    private func changePolicy(_ change: (inout ClusterPolicy) -> Void) {
        cluster.repairRegistry()
        guard var policy = cluster.policy else { return }
        change(&policy)
        if policy != cluster.policy { cluster.setPolicy(policy) }
    }

    /// The first planner is chosen more often than the other nodes.
    private func victim() -> String? {
        let running = scenario.nodes.filter { cluster.processes[$0] != nil }
        let planner = cluster.view(of: 1)?.primary?.node
        return random.chance(0.3) ? running.first { $0 == planner } : running.randomElement(using: &random)
    }

    private func die() {
        guard let name = victim() else { return }
        happened("death")
        cluster.crash(name, isDark: !scenario.isLocal)
        later(Int(planning.policy.replaceAfterMilliseconds) + random.number(1...20) * lease) { [self] in
            if cluster.processes[name] == nil { cluster.start(name) }
        }
    }

    private func cut(_ side: [String], for milliseconds: Int) {
        let others = scenario.nodes.filter { !side.contains($0) }
        let links = side.flatMap { one in others.flatMap { [Link(one, $0), Link($0, one)] } }
        cluster.log("\(side) are cut off for \(milliseconds) ms")
        for link in links { cluster.cut(link, holds: false) }
        later(milliseconds) { [cluster] in for link in links { cluster.mend(link) } }
    }

    private func flap() {
        guard let name = victim() else { return }
        happened("flapping")
        var start = 0
        for _ in 1...4 {
            let away = random.number(lease...3 * lease)
            later(start) { self.cut([name], for: away) }
            start += away + random.number(lease / 4...lease)
        }
    }

    private func split() {
        happened("partition")
        let count = random.number(1...scenario.nodes.count / 2)
        cut(Array(scenario.nodes.shuffled(using: &random).prefix(count)), for: random.number(2...12) * lease)
    }

    private func operate() {
        let name = scenario.nodes.randomElement(using: &random)!
        switch random.number(1...8) {
        case 1...3:
            guard let absent = scenario.nodes.last(where: { cluster.processes[$0] == nil }) else { return }
            happened("join")
            cluster.start(absent)
        case 4, 5:
            happened("removal")
            changePolicy { policy in
                if policy.removed.remove(name) == nil, scenario.nodes.count - policy.removed.count > 3 {
                    policy.removed.insert(name)
                }
            }
        case 6:
            happened("number of replicas")
            changePolicy { $0.replicas = $0.replicas == 3 ? 2 : 3 }
        case 7:
            happened("pause")
            let end = cluster.wall(name) + UInt64(random.number(1...6) * lease)
            changePolicy { $0.pausedUntilMilliseconds = end }
        default:
            happened("change of mode")
            changePolicy { $0.isPlanned = false }
            later(random.number(1...4 * lease)) { self.changePolicy { $0.isPlanned = true } }
        }
    }
}
