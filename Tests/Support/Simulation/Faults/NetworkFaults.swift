internal import KVCore
internal import KVHistory
internal import KVShardMap
internal import KVWire

/// Links that fail, between nodes and to clients and the registry. Faults may overlap on a link.
final class NetworkFaults {
    private enum Defect: Hashable {
        case cut, refusal, delay, retransmission
    }

    private let schedule: FaultSchedule
    /// How many faults have given each link a defect.
    private var causes: [Defect: [Link: Int]] = [:]
    private var filters: [(number: Int, holds: (Network.Packet) -> Bool)] = []
    private var lastFilter = 0

    private var cluster: SimulatedCluster { schedule.cluster }
    private var scenario: Scenario { schedule.scenario }
    private var lease: Int { schedule.lease }

    init(_ schedule: FaultSchedule) {
        self.schedule = schedule
        if scenario.pauses[.noNewConnections] != nil || scenario.pauses[.deadConnections] != nil {
            cluster.trackConnections()
        }
    }

    // MARK: One node

    func cut(sending: Bool, receiving: Bool) {
        let node = schedule.target()
        let links = links(of: node, sending, receiving)
        var mends = [apply(.cut, to: links)]
        // Behind a firewall that rejects packets, the node is dropped while it still has a lease (P6).
        if receiving, schedule.random.chance(0.4) { mends.append(apply(.refusal, to: links.filter { $0.to == node })) }
        schedule.hold([.node(node)]) { for mend in mends { mend() } }
        if schedule.random.chance(0.5) { cutFromRegistry(node) }
    }

    /// A node reaches nobody. What is sent meanwhile arrives afterwards, as TCP retransmits it.
    func cutOffAndHoldPackets() {
        let node = schedule.target()
        let others = scenario.nodes.filter { $0 != node } + scenario.clients + [LateWriter.machine]
        let links = others.flatMap { [Link(node, $0), Link($0, node)] }
        schedule.hold([.node(node)], mend: apply(.cut, to: links, alwaysHolds: true))
        cutFromRegistry(node)
    }

    /// No request reaches a node until the fault ends, whether from its peers or its clients.
    func blockPorts() {
        let node = schedule.target()
        let others = scenario.nodes.filter { $0 != node } + scenario.clients + [LateWriter.machine]
        cluster.log("the ports of \(node) are blocked")
        schedule.hold([.node(node)], mend: holdRequests(on: others.map { Link($0, node) }))
    }

    /// This link heals at its own time, so a node may reach its peers again before it hears from the registry.
    private func cutFromRegistry(_ node: String) {
        cluster.log("\(node) does not reach the registry")
        cluster.registry.brokenLinks[node, default: 0] += 1
        schedule.hold([.node(node)], for: schedule.duration() + schedule.duration()) { [cluster] in
            cluster.log("a fault of the link from \(node) to the registry ends")
            cluster.registry.brokenLinks[node]! -= 1
            cluster.tellNodes()
        }
    }

    /// No connection begins: it is refused, or its packets are dropped.
    func blockConnections(outgoing: Bool) {
        let node = schedule.target()
        let links = links(of: node, outgoing, !outgoing)
        let isRefused = schedule.random.chance(0.5)
        let mend = isRefused ? apply(.refusal, to: links) : holdRequests(on: links)
        schedule.hold([.node(node)], mend: mend)
    }

    /// Holds up the requests on these links, but no responses, until the returned function is called.
    private func holdRequests(on links: [Link]) -> () -> Void {
        let release = filter { !$0.isAnswer && links.contains($0.link) }
        for link in links { cluster.checkers?.lateWrites.noteCut(of: link) }
        return { [cluster] in
            for link in links { cluster.checkers?.lateWrites.noteMending(of: link) }
            release()
        }
    }

    func blockNewConnections() {
        let node = schedule.target()
        let directions = schedule.random.number(1...3)
        let links = links(of: node, directions != 1, directions != 2)
        cluster.log("no new connections on \(links.map { "\($0.from)>\($0.to)" })")
        if schedule.random.chance(0.8) { cluster.connections?.closeIdle(on: links) }
        for link in links { cluster.connections?.blocks[link, default: 0] += 1 }
        // A node that has just started may have all connections with one neighbor, and too few with the other.
        schedule.ledger.forgetLosses(of: node)
        schedule.hold([.node(node), .lossyNode(node)], for: 4 * lease + schedule.duration()) { [cluster] in
            cluster.log("a fault of the new connections of \(node) ends")
            for link in links { cluster.connections?.blocks[link]? -= 1 }
        }
    }

    /// A connection fails only when it is next used, so the node counts as faulty until the end.
    func killConnections() {
        let node = schedule.target()
        let links = links(of: node)
        cluster.log("the open connections of \(node) are dead")
        cluster.connections?.kill(on: links)
        schedule.ledger.begin([.node(node)])
    }

    func flap() {
        let node = schedule.target()
        var isOver = false
        func cut() {
            if isOver { return }
            let mend = apply(.cut, to: links(of: node))
            schedule.hold([.node(node)], for: schedule.random.number(lease / 4...3 * lease)) { [self] in
                mend()
                schedule.later(lease / 10...lease, cut)
            }
        }
        schedule.hold([.node(node)], for: 4 * lease + schedule.duration()) { isOver = true }
        cut()
    }

    func loseMessages() {
        let share = Double.random(in: 0.3...0.7, using: &schedule.random)
        let node = schedule.target()
        cluster.log("\(Int(100 * share)) % of the packets of \(node) are held")
        let mend = filter { [cluster] in
            ($0.link.from == node || $0.link.to == node) && cluster.noise[$0].chance(share)
        }
        schedule.hold([.node(node), .lossyNode(node)], mend: mend)
    }

    func holdPackets(_ holds: @escaping (Network.Packet, _ node: String) -> Bool) {
        let node = schedule.target()
        cluster.log("packets of \(node) are held")
        schedule.hold([.node(node)], mend: filter { holds($0, node) })
    }

    func retransmit() {
        let node = schedule.target()
        schedule.hold([.node(node), .lossyNode(node)], mend: apply(.retransmission, to: links(of: node)))
    }

    func slowDown() {
        let (node, directions) = (schedule.target(), schedule.random.number(1...4))
        schedule.hold([.node(node)], mend: apply(.delay, to: links(of: node, directions != 1, directions != 2)))
    }

    // MARK: One link

    func breakLink() {
        let node = schedule.target()
        guard let other = scenario.nodes.filter({ $0 != node }).randomElement(using: &schedule.random) else { return }
        schedule.hold([.node(node), .linkEnd(other)], mend: disturb(node, other))
    }

    func cutClient() {
        schedule.hold([], mend: disturb(schedule.target(), scenario.clients.randomElement(using: &schedule.random)!))
    }

    private func disturb(_ one: String, _ other: String) -> () -> Void {
        let links = [Link(one, other), Link(other, one)].shuffled(using: &schedule.random)
        let defect = [Defect.cut, .cut, .refusal, .delay].randomElement(using: &schedule.random)!
        return apply(defect, to: Array(links.prefix(schedule.random.number(1...2))))
    }

    // MARK: The whole cluster

    /// Both sides reach the registry, and both have a planner.
    func partition() {
        let count = schedule.random.number(1...max(1, scenario.nodes.count / 2))
        separate(Array(scenario.nodes.shuffled(using: &schedule.random).prefix(count)))
    }

    func separate(_ side: [String]) {
        let others = scenario.nodes.filter { !side.contains($0) }
        let links = side.flatMap { one in others.flatMap { [Link(one, $0), Link($0, one)] } }
        schedule.hold(side.map { .node($0) }, mend: apply(.cut, to: links))
    }

    func degradeAll() {
        schedule.ledger.begin([.cluster])
        let kind = schedule.random.number(1...3)
        if kind != 1 { cluster.network.conditions.lossProbability = .random(in: 0.002...0.05, using: &schedule.random) }
        if kind != 2 { cluster.network.conditions.delayMilliseconds = 0...UInt64(schedule.random.number(3...40)) }
        cluster.log("\(cluster.network.conditions)")
    }

    /// The nodes stay healthy, so the ledger gets no entry.
    func loseReports() { cluster.network.reportLossProbability = .random(in: 0.3...1, using: &schedule.random) }

    func slowDownCopies() {
        let longest = scenario.leaseMilliseconds / (scenario.hasSmallPages ? 4 : 1)
        cluster.pageMilliseconds = longest / 4...longest
    }

    /// Wrong clocks on most nodes may make a shard forget a call (S5). `History` allows for that only in open calls.
    func repeatWrites() {
        cluster.onAnsweredWrite = { [self] write, sender in
            guard !write.callerID.isNone, type(of: write).method != .lock, schedule.random.chance(0.2) else { return }
            schedule.later(0...scenario.milliseconds) { [self] in
                if schedule.ledger.hasCorrectClocks { resend(write, from: sender) }
            }
        }
    }

    private func resend(_ write: some MutationRequest, from sender: String) {
        var write = write
        write.view = 0
        let node = scenario.nodes.randomElement(using: &schedule.random)!
        cluster.send(write, from: sender, to: node, timeoutMilliseconds: 1000) { _ in }
    }

    func disturbRegistry() {
        var milliseconds = schedule.duration()
        switch schedule.random.number(1...6) {
        case 1:
            cluster.log("the registry is away")
            cluster.registry.cutOff = nil
        case 2:
            let names = Set(scenario.nodes.filter { _ in schedule.random.chance(0.4) })
            cluster.log("the registry is away for \(names.sorted())")
            cluster.registry.cutOff = names
        case 3:
            cluster.log("the registry's answers get lost")
            cluster.registry.lossProbability = 0.5
        case 4, 5:
            cluster.log("the registry will fail at its next change")
            cluster.registry.failsAtNextChange = true
            milliseconds += 6 * lease
        default:
            cluster.log("the registry is slow")
            cluster.registry.delayMilliseconds = 10...scenario.leaseMilliseconds
        }
        schedule.hold([.cluster], for: milliseconds) { [cluster] in
            cluster.log("the registry is well")
            cluster.registry.heal()
            cluster.tellNodes()
        }
    }

    // MARK: Defects

    /// The node's links to all other nodes, and half of the time those to the clients.
    private func links(of node: String, _ sending: Bool = true, _ receiving: Bool = true) -> [Link] {
        let others = scenario.nodes.filter { $0 != node } + (schedule.random.chance(0.5) ? scenario.clients : [])
        return others.flatMap { (sending ? [Link(node, $0)] : []) + (receiving ? [Link($0, node)] : []) }
    }

    /// - Returns: the function that ends this cause of the defect.
    private func apply(_ defect: Defect, to links: [Link], alwaysHolds: Bool = false) -> () -> Void {
        let (holds, delay) = (schedule.random.chance(0.5), UInt64(schedule.random.number(5...2 * lease)))
        let text = "\(defect) of \(links.map { "\($0.from)>\($0.to)" }.joined(separator: " "))"
        cluster.log(text + (defect == .delay ? ", \(delay) ms" : ""))
        for link in links {
            causes[defect, default: [:]][link, default: 0] += 1
            switch defect {
            case .cut: cluster.cut(link, holds: holds || alwaysHolds)
            case .refusal: cluster.network.refused.insert(link)
            case .delay: cluster.network.slow[link] = delay / 2...delay
            case .retransmission: cluster.network.retransmitting.insert(link)
            }
        }
        return { [self] in
            cluster.log("end of the \(text)")
            for link in links { remove(defect, from: link) }
        }
    }

    private func remove(_ defect: Defect, from link: Link) {
        causes[defect]![link]! -= 1
        guard causes[defect]![link] == 0 else { return }
        switch defect {
        case .cut: cluster.mend(link)
        case .refusal: cluster.network.refused.remove(link)
        case .delay: cluster.network.slow[link] = nil
        case .retransmission: cluster.network.retransmitting.remove(link)
        }
    }

    /// Holds up the chosen packets until the returned function is called.
    func filter(_ holds: @escaping (Network.Packet) -> Bool) -> () -> Void {
        lastFilter += 1
        filters.append((lastFilter, holds))
        cluster.network.holds = isHeld
        return { [self, number = lastFilter] in
            cluster.log("held packets are released")
            filters.removeAll { $0.number == number }
            cluster.release(butHold: isHeld)
        }
    }

    private func isHeld(_ packet: Network.Packet) -> Bool { filters.contains { $0.holds(packet) } }
}
