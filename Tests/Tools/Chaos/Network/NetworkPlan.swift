internal import KVHistory
internal import KVSharding
internal import TestCluster

/// One cluster on machines of its own, and the faults that it gets, one after the other. The seed decides all of it.
struct NetworkPlan {
    /// A node that is dropped again and again waits longer each time, so a cluster gets only a few faults.
    static let runsPerCluster = 4
    static let shardCount = 6
    static let replicaCount = 3

    let seed: UInt64
    /// The first three machines also run the members of etcd.
    let nodes: [String]
    let faults: [NetworkFault]
    /// The node whose machine is lost for good during the last fault.
    let lost: String

    var hasTLS: Bool { seed % 2 == 0 }
    var hasDisks: Bool { seed % 4 >= 2 }
    var hasLittleCPU: Bool { seed % 5 == 0 }
    /// The planner places the shards, and replaces a silent node while its fault lasts.
    var isPlanned: Bool { seed % 3 == 0 }
    var etcdHosts: [String] { Array(nodes.prefix(3)) }

    /// - Parameter kinds: the faults take these kinds in turn, so that consecutive seeds cover all of them.
    init(seed: UInt64, runs: Int, kinds: [NetworkFault.Kind]) {
        var random = SeededRandom.stream(1, of: seed)
        let nodes = (1...random.number(3...5)).map { "n\($0)" }
        let order = nodes.shuffled(using: &random)
        let first = Int(seed % UInt64(kinds.count)) * Self.runsPerCluster
        self.seed = seed
        self.nodes = nodes
        faults = (0..<runs).map { index in
            let node = order[index % order.count]
            return NetworkFault(
                kind: kinds[(first + index) % kinds.count],
                node: node,
                other: nodes.filter { $0 != node }.randomElement(using: &random)!,
                isWide: random.chance(0.5),
                hasRegistryOutage: index % 2 == 1
            )
        }
        lost = nodes.randomElement(using: &random)!
    }

    var summary: String {
        let traits = [(isPlanned, "planned"), (hasTLS, "TLS"), (hasDisks, "disks"), (hasLittleCPU, "little CPU")]
        return (["\(nodes.count) nodes"] + traits.filter(\.0).map(\.1)).joined(separator: ", ")
    }

    var lines: [String] { ["seed \(seed), \(summary)"] + faults.map(\.description) + ["\(lost) is lost for good"] }
}

/// What is wrong with one node, or with one link, during a run.
struct NetworkFault: CustomStringConvertible {
    /// Their number has no common divisor with the runs of a cluster, so each kind is sometimes the last, and
    /// comes with and without an outage of the registry.
    enum Kind: String, CaseIterable {
        case cutOff = "cut-off"
        case sendsNothing = "sends-nothing"
        case receivesNothing = "receives-nothing"
        /// Two nodes do not reach each other, and all others reach both.
        case bridge
        /// The connections that one node opens to one other node fail.
        case oneWayLink = "one-way-link"
        case cannotDial = "cannot-dial"
        case cannotBeDialled = "cannot-be-dialled"
        /// Three packets in ten are lost.
        case loss
        /// A wrong MTU: large packets from and to the node are lost. Those of etcd pass: its leader would keep
        /// its place, and commit nothing.
        case losesLargePackets = "loses-large-packets"
        case sendsNoLargePackets = "sends-no-large-packets"
        /// The node is cut off and connected again, about once a second.
        case flapping
        /// One node after the other stands still for about as long as a lease.
        case pausesInTurn = "pauses-in-turn"
        /// The node gets a hundredth of a core.
        case throttled
        case clientCut = "client-cut"
        /// The machine is switched off, with its member of etcd.
        case machineDies = "machine-dies"
    }

    static let nodePort = Cluster.standardPort
    static let etcdPort = Etcd.standardPort

    let kind: Kind
    let node: String
    /// The other end of a broken link.
    let other: String
    /// The fault hits more than the traffic between nodes: that of etcd too, or that of the clients.
    let isWide: Bool
    /// At first no node reaches etcd. The faulty node reaches it again up to a lease before the others.
    let hasRegistryOutage: Bool

    var description: String {
        "\(kind.rawValue) \(suspects.joined(separator: "–"))\(isWide ? ", wide" : "")"
            + (hasRegistryOutage ? ", without etcd" : "")
    }

    var needsLargeValues: Bool { kind == .losesLargePackets || kind == .sendsNoLargePackets }

    /// The faulty node, or the ends of the broken link. One of them may leave its shards.
    var suspects: [String] { kind == .bridge || kind == .oneWayLink ? [node, other] : [node] }

    /// Only one node or link is faulty, so the others must stay members, and no call may fail.
    var isSingle: Bool { kind != .pausesInTurn }

    /// `status` must name the suspects.
    var isBetweenNodes: Bool { ![.pausesInTurn, .throttled, .clientCut].contains(kind) }

    /// The node works part of the time, so `status` may find nothing wrong.
    var isIntermittent: Bool { kind == .loss || kind == .flapping }

    /// The machines whose members of etcd are hit.
    var disturbedEtcdHosts: [String] {
        switch kind {
        case .machineDies: [node]
        case .cutOff, .sendsNothing, .receivesNothing, .bridge, .loss, .flapping:
            isWide ? suspects : []
        case .oneWayLink, .cannotDial, .cannotBeDialled, .pausesInTurn, .throttled, .clientCut, .losesLargePackets,
            .sendsNoLargePackets:
            []
        }
    }

    /// What the switch drops.
    /// - Parameter nodes: all that have a machine.
    func packets(among nodes: [String]) -> [Packets] {
        let peers = nodes.filter { $0 != node }
        let everybody = peers + [Hosts.clients]
        let toNode = "tcp dport \(Self.nodePort)"
        let ofNodes = [toNode, "tcp sport \(Self.nodePort)"]
        func sent(from: [String], to: [String], _ conditions: [String]) -> [Packets] {
            conditions.map { Packets(from: from, to: to, condition: $0) }
        }
        func between(_ others: [String], _ conditions: [String]) -> [Packets] {
            sent(from: [node], to: others, conditions) + sent(from: others, to: [node], conditions)
        }
        let (others, traffic) = isWide ? (everybody, [""]) : (peers, ofNodes)
        switch kind {
        case .cutOff, .flapping: return between(others, traffic)
        case .sendsNothing: return sent(from: [node], to: others, traffic)
        case .receivesNothing: return sent(from: others, to: [node], traffic)
        case .bridge: return between([other], traffic)
        case .oneWayLink: return sent(from: [node], to: [other], [toNode])
        case .cannotDial:
            return sent(from: [node], to: peers, [toNode] + (isWide ? ["tcp dport \(Self.etcdPort)"] : []))
        case .cannotBeDialled: return sent(from: others, to: [node], [toNode])
        case .loss: return between(others, traffic.map { "\($0) numgen random mod 10 < 3" })
        case .losesLargePackets: return between(others, ofNodes.map { "\($0) ip length > 1400" })
        case .sendsNoLargePackets: return sent(from: [node], to: others, ofNodes.map { "\($0) ip length > 1400" })
        case .clientCut: return between([Hosts.clients], ofNodes)
        case .machineDies: return between(everybody, [""])
        case .pausesInTurn, .throttled: return []
        }
    }
}
