internal import KVCore
internal import KVHistory
internal import KVSharding
internal import KVWire

/// The only fault of a history: one node is sick for a while, and each shard has three replicas.
package struct Sickness: Sendable {
    package enum Kind: Sendable, CaseIterable {
        /// Nothing that the node sends arrives.
        case sendsNothing
        /// Nothing arrives at the node.
        case receivesNothing
        /// Its requests arrive, and so do those of the others, but their answers to it do not.
        case unanswered
        /// It and one other node do not reach each other. Either may go.
        case bridge
        case cannotDial
        case cannotBeDialled
        case loss
        case flapping
        /// The nodes pause one after the other, each when the one before is back.
        case pausesInTurn
        /// It runs only for moments.
        case throttled
        /// A client does not reach it. Nobody may go.
        case clientCut
        /// Its connections lose packets, and each stands still until TCP has sent them again.
        case stalls
        /// It sends no large packets: no Stores with entries, and no heartbeats with padding.
        case wrongMTU
    }

    package var kind: Kind
    package var node: String

    package init(_ kind: Kind, of node: String) {
        self.kind = kind
        self.node = node
    }
}

extension Scenario {
    /// Some histories have a sick node in the place of all other faults, and some lose machines and volumes.
    mutating func drawFaultsOfCopies() {
        var random = SeededRandom.stream(30, of: seed)
        if nodes.count >= 3, random.chance(0.2) {
            let kind = Sickness.Kind.allCases.randomElement(using: &random)!
            return makeSick(Sickness(kind, of: nodes.randomElement(using: &random)!))
        }
        hasOperator = random.chance(0.4)
        if hasOperator { machineLossMilliseconds = UInt64(random.number(milliseconds / 3...milliseconds)) }
        if hasDisks, random.chance(0.25) { unmountMilliseconds = UInt64(random.number(100...milliseconds)) }
    }

    /// Needs three nodes.
    package mutating func makeSick(_ sickness: Sickness) {
        self.sickness = sickness
        (rates, standstill, memoryLimits, minMembers) = (Rates(), nil, [:], nil)
        (hasOperator, machineLossMilliseconds, unmountMilliseconds, slowDisks) = (false, nil, nil, [:])
        network = Network.Conditions(delayMilliseconds: 0...3)
        // A lease is long compared with a tick, as on real machines.
        leaseMilliseconds = 500
        milliseconds = 6000
        load.pauseMilliseconds = max(load.pauseMilliseconds, 40)
        series = MapSeries(nodes: nodes, shardCount: min(shardCount, 3), replicas: 3, minReplicas: 1)
    }
}

/// Makes a node sick, and checks the copies: the healthy nodes stay members.
final class SickNode {
    /// One direction of a connection.
    private struct Lane: Hashable {
        var link: Link
        var method: KVWire.Method
        var isAnswer: Bool

        init(_ packet: Network.Packet) { (link, method, isAnswer) = (packet.link, packet.method, packet.isAnswer) }
    }

    private let cluster: SimulatedCluster
    private let scenario: Scenario
    private let sickness: Sickness
    private var random: SeededRandom
    /// The nodes that a view may drop.
    private var faulty: Set<String> = []
    private var stalled: Set<Lane> = []
    private var isStopped = false
    private(set) var failures: [String] = []

    private var lease: Int { Int(scenario.leaseMilliseconds) }

    init(_ sickness: Sickness, _ scenario: Scenario, _ cluster: SimulatedCluster) {
        self.cluster = cluster
        self.scenario = scenario
        self.sickness = sickness
        random = SeededRandom.stream(31, of: scenario.seed)
    }

    /// The sickness begins when the nodes have forgotten that they missed each other at their start.
    func start() { later(2 * lease...3 * lease, begin) }

    func stop() { isStopped = true }

    func evaluate(_ shard: Int, from old: ShardView, to view: ShardView) {
        let dropped = old.members.filter { !view.members.contains($0) && !faulty.contains($0.node) }.map(\.node)
        if !dropped.isEmpty { failures.append("shard \(shard) drops the healthy \(dropped), with \(sickness)") }
    }

    private func later(_ range: ClosedRange<Int>, _ body: @escaping () -> Void) {
        cluster.after(UInt64(random.number(range))) { if !self.isStopped { body() } }
    }

    private func begin() {
        let node = sickness.node
        let others = scenario.nodes.filter { $0 != node }
        let (from, to) = (others.map { Link(node, $0) }, others.map { Link($0, node) })
        cluster.log("\(sickness) begins")
        faulty = [node]
        switch sickness.kind {
        case .sendsNothing: cut(from)
        case .receivesNothing: cut(to)
        case .unanswered: cluster.network.holds = { $0.isAnswer && $0.link.to == node }
        case .bridge:
            let other = others.randomElement(using: &random)!
            faulty.insert(other)
            cut([Link(node, other)] + (random.chance(0.5) ? [Link(other, node)] : []))
        case .cannotDial: block(Set(from))
        case .cannotBeDialled: block(Set(to))
        case .loss:
            let (links, share) = (Set(from + to), Double.random(in: 0.3...0.7, using: &random))
            cluster.network.holds = { [unowned self] in links.contains($0.link) && random.chance(share) }
        case .flapping: flap(from + to)
        case .pausesInTurn: pause(scenario.nodes.firstIndex(of: node)!)
        case .throttled: throttle()
        case .clientCut:
            faulty = []
            cut([Link(node, "c1"), Link("c1", node)])
        case .wrongMTU: cluster.network.holds = { $0.link.from == node && $0.isLarge }
        case .stalls:
            cluster.network.holds = { [unowned self] packet in
                let lane = Lane(packet)
                let isOfNode = from.contains(packet.link) || to.contains(packet.link)
                if isOfNode, !stalled.contains(lane), random.chance(0.3) { stall(lane, timeout: lease / 5) }
                return stalled.contains(lane)
            }
        }
    }

    private func cut(_ links: [Link]) {
        let holds = random.chance(0.5)
        for link in links { cluster.cut(link, holds: holds) }
    }

    /// No connection begins on these links: it is refused, or its packets are dropped.
    private func block(_ links: Set<Link>) {
        if random.chance(0.5) { return cluster.network.refused = links }
        cluster.network.holds = { !$0.isAnswer && links.contains($0.link) }
    }

    /// A lost packet holds up its lane for the timeout, which doubles with each loss in a row.
    private func stall(_ lane: Lane, timeout: Int) {
        stalled.insert(lane)
        later(timeout...timeout) { [self] in
            if random.chance(0.3) { return stall(lane, timeout: 2 * timeout) }
            stalled.remove(lane)
            let losesPackets = cluster.network.holds
            cluster.release { self.stalled.contains(Lane($0)) }
            cluster.network.holds = losesPackets
        }
    }

    private func flap(_ links: [Link]) {
        cut(links)
        later(lease / 4...2 * lease) { [self] in
            for link in links { cluster.mend(link) }
            later(lease / 10...lease) { self.flap(links) }
        }
    }

    private func pause(_ turn: Int) {
        guard cluster.isSettled(scenario.lastMap) else { return later(20...50) { self.pause(turn) } }
        let node = scenario.nodes[turn % scenario.nodes.count]
        faulty = [node]
        cluster.hang(node)
        later(lease / 2...2 * lease) { [self] in
            cluster.resume(node)
            later(lease / 2...lease) { self.pause(turn + 1) }
        }
    }

    private func throttle() {
        cluster.hang(sickness.node)
        later(lease / 10...lease) { [self] in
            cluster.resume(sickness.node)
            later(1...lease / 8, throttle)
        }
    }
}
