internal import TestCluster

/// One thing that is done to the cluster, and undone later.
struct Fault: CustomStringConvertible {
    /// The one list of faults. The comments say what the *wide* form of each does.
    enum Kind: String, CaseIterable {
        /// SIGKILL; wide: of several nodes.
        case kill
        /// SIGTERM: the node hands over its shards, and ends.
        case cleanStop = "clean-stop"
        /// A rolling restart.
        case stopsInTurn = "stops-in-turn"
        /// A node is started a second time. Only one of the two processes may stay.
        case secondProcess = "second-process"
        /// The machine is switched off, with its member of etcd, and drops all its packets.
        case machineDies = "machine-dies"
        /// SIGKILL, and the disk loses what was not flushed.
        case powerCut = "power-cut"
        /// Wide: etcd is killed too.
        case powerCutOfAll = "power-cut-of-all"
        /// A node comes back from a power cut with this fault; wide: all nodes had that power cut.
        case flippedBits = "flipped-bits"
        case readErrors = "read-errors"
        case replacedDisk = "replaced-disk"
        case wrongClockAtBoot = "wrong-clock-at-boot"

        /// SIGSTOP; wide: of all nodes.
        case pause
        /// One node after the other stands still for about as long as a lease.
        case pausesInTurn = "pauses-in-turn"
        /// The node gets a hundredth of a core.
        case throttled
        /// All nodes stall for up to a third of their time, in pauses under a quarter of a lease.
        case shortStalls = "short-stalls"

        /// Packets between the nodes are dropped; wide: also those of etcd and of the clients. See also `hidesEtcd`.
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
        /// A wrong MTU. The packets of etcd pass: its leader would keep its place, and commit nothing.
        case losesLargePackets = "loses-large-packets"
        case sendsNoLargePackets = "sends-no-large-packets"
        /// The node is cut off and connected again, about once a second.
        case flapping
        case clientCut = "client-cut"
        /// Connections to the node are reset, and new ones are refused.
        case refusal
        /// A machine's packets wait in a queue for up to 600 ms.
        case slowLink = "slow-link"

        /// Wide: all disks.
        case fullDisk = "full-disk"
        case slowFlushes = "slow-flushes"
        case stalledFlushes = "stalled-flushes"

        case clockJump = "clock-jump"

        /// The next map of the series, or a node joins a planned cluster and is removed again.
        case mapChange = "map-change"
        /// The map's file is an earlier map; wide: a new one that lacks the line of a shard.
        case badMap = "bad-map"

        /// No node reaches etcd. One reaches it again up to a lease before the others.
        case etcdCut = "etcd-cut"
        case etcdPause = "etcd-pause"
        case etcdKill = "etcd-kill"
        case etcdCompaction = "etcd-compaction"

        /// Large values, and scripts that run for long.
        case costlyRequests = "costly-requests"
        /// A token for another prefix uses the keys and the call ids of the other callers.
        case hostileToken = "hostile-token"

        // The rest are incidents: faults of a cluster that has run for long, each a procedure of several steps.

        /// All clocks skip days, again and again, while the clients stay connected.
        case daysPass = "days-pass"
        /// A wall clock is so wrong that its node finds no certificate valid.
        case clockBreaksTLS = "clock-breaks-tls"
        /// Only open connections work between a node and the others; wide: between all nodes, and then that one dies.
        case noNewConnections = "no-new-connections"
        /// A node's open connections lose all packets, but new ones work; wide: also those of clients and to etcd.
        case deadConnections = "dead-connections"
        /// A node of a nearly full cluster returns after all sessions have been replaced; wide: it was only paused.
        case returnAfterTurnover = "return-after-turnover"
        /// A node returns at another address; wide: all do, after a power cut.
        case newAddress = "new-address"
        /// A node comes back from a power cut with an older snapshot of its disk; wide: all nodes had that power cut.
        case rolledBackDisk = "rolled-back-disk"
        /// etcd comes back empty; wide: all nodes restart meanwhile, with root at other addresses.
        case lostRegistry = "lost-registry"
        /// A disk is rolled back, and the only one with the later writes returns a minute later.
        case betterDiskReturnsLate = "better-disk-returns-late"
        /// As `lostRegistry`, but etcd comes back from an older snapshot.
        case restoredRegistry = "restored-registry"
        /// Both of those in either order, with or without a rebuild in between.
        case registryLostTwice = "registry-lost-twice"
    }

    /// Faults of one category wait for each other. Those of different categories overlap.
    enum Category: CaseIterable { case processes, pauses, links, disks, clocks, maps, etcd, callers }

    let kind: Kind
    let node: String
    /// The other end of a broken link.
    let other: String
    let isWide: Bool
    /// Decides the details, such as the error of a clock.
    let seed: UInt64
    /// When it begins, in milliseconds since the start of its round.
    var start = 0
    /// How long it lasts, or nil if it lasts as long as its round. An incident then ends its round.
    var milliseconds: Int?

    /// Half of the nodes that are cut off, but still have clients, lose etcd too. Such a node cannot learn that it was
    /// dropped, so only the end of its lease prevents stale reads.
    private var hidesEtcd: Bool { kind == .cutOff && !isWide && seed % 2 == 0 }

    var description: String {
        let target = suspects?.count == 2 ? "\(node)–\(other)" : node
        let form = isWide ? " wide" : hidesEtcd ? " without etcd" : ""
        return "\(kind.rawValue) \(target)\(form)\(milliseconds.map { " for \($0) ms" } ?? "")"
    }

    /// The faulty node, or the ends of the broken link. It is empty if all nodes count as healthy, and nil if more than
    /// one may be faulty.
    var suspects: [String]? {
        switch kind {
        case .shortStalls, .costlyRequests, .hostileToken, .etcdCompaction, .etcdCut: []
        case .daysPass: []
        case .noNewConnections: isWide ? [node] : []
        case .lostRegistry: isWide ? nil : []
        case .clockBreaksTLS, .returnAfterTurnover: [node]
        case .betterDiskReturnsLate: nil
        case .bridge, .oneWayLink: [node, other]
        case .stopsInTurn, .powerCutOfAll, .pausesInTurn, .slowLink, .mapChange, .badMap, .etcdPause, .etcdKill: nil
        default: isWide && kind.category != .links ? nil : [node]
        }
    }

    /// The machines whose members of etcd are hit.
    var disturbedEtcdHosts: [String] {
        switch kind {
        case .machineDies: [node]
        case .cutOff, .sendsNothing, .receivesNothing, .bridge, .loss, .flapping: isWide ? suspects ?? [] : []
        default: []
        }
    }

    /// The packets that do not arrive.
    /// - Parameter nodes: all that have a machine.
    func packets(among nodes: [String]) -> [Packets] {
        let peers = nodes.filter { $0 != node }
        let everybody = peers + [Hosts.clients]
        let toNode = "tcp dport \(Cluster.standardPort)"
        let ofNodes = [toNode, "tcp sport \(Cluster.standardPort)"]
        let action: Packets.Action = kind == .refusal ? .reset : kind == .deadConnections ? .forget : .drop
        func sent(from: [String], to: [String], _ conditions: [String]) -> [Packets] {
            conditions.map { Packets(from: from, to: to, condition: $0, action: action) }
        }
        func between(_ others: [String], _ conditions: [String]) -> [Packets] {
            sent(from: [node], to: others, conditions) + sent(from: others, to: [node], conditions)
        }
        let (others, traffic) = isWide ? (everybody, [""]) : (peers, ofNodes)
        switch kind {
        case .cutOff where hidesEtcd:
            return between(others, traffic) + sent(from: [node], to: nodes, ["tcp dport \(Etcd.standardPort)"])
                + sent(from: nodes, to: [node], ["tcp sport \(Etcd.standardPort)"])
        case .cutOff, .flapping: return between(others, traffic)
        case .sendsNothing: return sent(from: [node], to: others, traffic)
        case .receivesNothing: return sent(from: others, to: [node], traffic)
        case .bridge: return between([other], traffic)
        case .oneWayLink: return sent(from: [node], to: [other], [toNode])
        case .cannotDial:
            return sent(from: [node], to: peers, [toNode] + (isWide ? ["tcp dport \(Etcd.standardPort)"] : []))
        case .cannotBeDialled, .refusal: return sent(from: others, to: [node], [toNode])
        case .loss: return between(others, traffic.map { "\($0) numgen random mod 10 < 3" })
        case .losesLargePackets: return between(others, ofNodes.map { "\($0) ip length > 1400" })
        case .sendsNoLargePackets: return sent(from: [node], to: others, ofNodes.map { "\($0) ip length > 1400" })
        case .clientCut: return between([Hosts.clients], ofNodes)
        case .machineDies: return between(everybody, [""])
        case .noNewConnections:
            let openings = ["\(toNode) tcp flags & (syn | ack) == syn"]
            return isWide ? sent(from: nodes, to: nodes, openings) : between(peers, openings)
        case .deadConnections:
            let ofEtcd = ["tcp dport \(Etcd.standardPort)", "tcp sport \(Etcd.standardPort)"]
            return between(others, ofNodes + (isWide ? ofEtcd : []))
        default: return []
        }
    }
}

extension Fault.Kind {
    var category: Fault.Category {
        switch self {
        case .kill, .cleanStop, .stopsInTurn, .secondProcess, .machineDies, .powerCut, .powerCutOfAll, .flippedBits,
            .readErrors, .replacedDisk, .wrongClockAtBoot, .returnAfterTurnover, .newAddress, .rolledBackDisk,
            .betterDiskReturnsLate:
            .processes
        case .pause, .pausesInTurn, .throttled, .shortStalls: .pauses
        case .cutOff, .sendsNothing, .receivesNothing, .bridge, .oneWayLink, .cannotDial, .cannotBeDialled, .loss,
            .losesLargePackets, .sendsNoLargePackets, .flapping, .clientCut, .refusal, .slowLink, .noNewConnections,
            .deadConnections:
            .links
        case .fullDisk, .slowFlushes, .stalledFlushes: .disks
        case .clockJump, .daysPass, .clockBreaksTLS: .clocks
        case .mapChange, .badMap: .maps
        case .etcdCut, .etcdPause, .etcdKill, .etcdCompaction, .lostRegistry, .restoredRegistry, .registryLostTwice:
            .etcd
        case .costlyRequests, .hostileToken: .callers
        }
    }

    var needsRoot: Bool { category == .links || [.machineDies, .throttled, .etcdCut, .newAddress].contains(self) }
    var isIncident: Bool { Self.allCases.drop { $0 != .daysPass }.contains(self) }
    /// It takes longer than a storm, and other faults would keep it from having its effect.
    var needsOwnRound: Bool { [.clockBreaksTLS, .returnAfterTurnover, .betterDiskReturnsLate].contains(self) }
    var losesRegistry: Bool { [.lostRegistry, .restoredRegistry, .registryLostTwice].contains(self) }
    /// The disk loses data that it had flushed.
    var harmsDisk: Bool {
        [.flippedBits, .readErrors, .replacedDisk, .rolledBackDisk, .betterDiskReturnsLate].contains(self)
    }
    /// One node's wall clock is wrong.
    var movesClock: Bool { [.clockJump, .wrongClockAtBoot, .clockBreaksTLS].contains(self) }
    /// The first line of `status` must name the suspects.
    var showsInStatus: Bool {
        self == .machineDies || category == .links && !isIncident && ![.clientCut, .refusal, .slowLink].contains(self)
    }
    /// The node works part of the time, so `status` may find nothing wrong.
    var isIntermittent: Bool { self == .loss || self == .flapping }
    /// It consists of many steps, and so needs more time than others.
    var isRepeated: Bool {
        category == .callers || [.stopsInTurn, .pausesInTurn, .shortStalls, .flapping, .daysPass].contains(self)
    }
}
