internal import KVMembership
internal import KVMetadata
internal import KVShardMap
internal import SimulatedDisk

/// Records the faults that were injected, and derives from them which promises of docs/concepts/consistency.md apply.
/// It asks no server for its opinion.
final class FaultLedger {
    enum Subject: Hashable {
        case node(String)
        /// The far end of a faulty node's broken link. No node can tell which of the two ends is at fault.
        case linkEnd(String)
        /// A node that loses messages at random, or new connections. By chance that may show on only one of its links.
        case lossyNode(String)
        /// The registry, the whole network, or several nodes at once.
        case cluster
    }

    private struct Episode {
        var openFaults = 0
        /// When the last effects of the faults that have ended are over.
        var quietAt: UInt64 = 0
    }

    private unowned let cluster: SimulatedCluster
    private var episodes: [Subject: Episode] = [:]
    /// When each link has first lost a message, or held it for longer than healthy nodes stall, in these episodes.
    private var firstLosses: [Link: UInt64] = [:]
    /// When each link's last such message was lost or arrives, by the time that the machines were awake.
    private var lastLosses: [Link: UInt64] = [:]
    /// When the nodes have forgotten that they missed each other at their start.
    private let warmAt: UInt64
    private(set) var counts: [Fault: Int] = [:]
    /// The machines whose disks have lost flushed data.
    private(set) var harmedDisks: Set<String> = []
    /// The disks that snapshots have replaced.
    private(set) var rolledBackDisks: [SimulatedDisk] = []
    /// The nodes whose wall clocks have been wrong.
    private(set) var wrongClocks: Set<String> = []
    /// The nodes have had so little working memory that they may refuse any call, or drop records from their logs.
    private(set) var lacksWorkingMemory = false
    /// Every map has given each shard at least three replicas, and the default minimum of members.
    private var hasThreeReplicas = true

    init(_ cluster: SimulatedCluster) {
        self.cluster = cluster
        warmAt = cluster.now + 4 * cluster.times.lease
    }

    // MARK: What was injected

    func count(_ fault: Fault) { counts[fault, default: 0] += 1 }

    func begin(_ subjects: [Subject]) {
        for subject in subjects { episodes[subject, default: Episode()].openFaults += 1 }
        let ends = episodes.keys.count { if case .linkEnd = $0 { true } else { false } }
        if faultyNodes.count > 1 || ends > 1, episodes[.cluster] == nil { episodes[.cluster] = Episode() }
    }

    /// - Parameter aftermath: for how many milliseconds the fault may still have effects, such as late messages.
    func end(_ subjects: [Subject], aftermath: UInt64) {
        for subject in subjects {
            guard let episode = episodes[subject] else { continue }
            let quietAt = max(episode.quietAt, cluster.now + aftermath)
            episodes[subject] = Episode(openFaults: episode.openFaults - 1, quietAt: quietAt)
        }
    }

    /// - Parameter delay: after how many milliseconds the message still arrives, and so holds up later ones.
    func noteLoss(on link: Link, delay: UInt64 = 0) {
        if firstLosses[link] == nil { firstLosses[link] = cluster.now }
        lastLosses[link] = max(cluster.awake + delay, lastLosses[link] ?? 0)
    }

    /// From now on only later losses tell which of the node's links are broken.
    func forgetLosses(of node: String) { firstLosses = firstLosses.filter { $0.key.from != node && $0.key.to != node } }

    func noteHarm(toDiskOf node: String) { harmedDisks.insert(node) }

    func noteRollback(of disk: SimulatedDisk, on node: String) {
        noteHarm(toDiskOf: node)
        rolledBackDisks.append(disk)
    }

    func noteLackOfWorkingMemory() {
        lacksWorkingMemory = true
        begin([.cluster])
    }

    func noteWrongClock(of node: String) { wrongClocks.insert(node) }

    func note(_ map: ShardMap, hasDefaultMinimum: Bool) {
        if !hasDefaultMinimum || map.shards.contains(where: { map.members(of: $0).count < 3 }) {
            hasThreeReplicas = false
        }
    }

    /// All nodes count as healthy again once every fault is over, and every shard has the members that the map wants.
    func refresh() {
        guard !isCalm, episodes.values.allSatisfy({ $0.openFaults == 0 && $0.quietAt <= cluster.now }),
            let map = cluster.map,
            map.shards.allSatisfy({ Set(cluster.runningMembers(of: $0)) == Set(map.members(of: $0)) })
        else { return }
        cluster.log("all nodes count as healthy")
        (episodes, firstLosses) = ([:], [:])
    }

    // MARK: What is promised

    var isCalm: Bool { episodes.isEmpty }

    var faultyNodes: [String] { episodes.keys.compactMap { if case .node(let name) = $0 { name } else { nil } } }

    var isDurable: Bool { cluster.durability == .durable }

    /// On how many disks a value must be before a caller sees it, in a cluster that `isDurable`.
    var promisedCopies: Int { hasThreeReplicas ? 2 : 1 }

    /// No write that a caller has seen may be lost, unless an operator gives it up.
    var promisesDurability: Bool { isDurable && harmedDisks.count < promisedCopies }

    /// A member has no disk, or disks have been made to refuse writes or to fall behind.
    func mayLackDisks(in view: ShardView) -> Bool {
        view.members.contains { !$0.hasDisk } || lacksWorkingMemory
            || [.writeErrors, .fullDisk, .stalledFlushes, .narrowDisk].contains { counts[$0] != nil }
    }

    /// No value may expire early. Only deadlines on disks depend on wall clocks.
    var promisesDeadlines: Bool { !cluster.hasDisks || hasCorrectClocks }

    /// Most nodes of every shard have always had the right time.
    var hasCorrectClocks: Bool { wrongClocks.count <= (hasThreeReplicas ? 1 : 0) }

    /// The history has stayed within the faults that the reference cluster tolerates.
    var isTolerated: Bool {
        hasThreeReplicas && promisesDurability && hasCorrectClocks && !counts.keys.contains { $0.reach == .everything }
    }

    /// The members of a view that must stay members. There are none unless two are healthy, and so is the registry.
    func protectedMembers(of view: ShardView) -> [String] {
        // The timers tick every 50 ms, so a shorter lease than this is not to scale.
        guard episodes[.cluster] == nil, cluster.now >= warmAt, cluster.times.lease >= 10 * ReplicationTimes.tick else {
            return []
        }
        let healthy = view.members.map(\.node).filter { episodes[.node($0)] == nil }
        return healthy.count < 2 ? [] : healthy.filter { episodes[.linkEnd($0)] == nil }
    }

    /// Whether the random losses of a faulty member have so far broken only its link to this one. That is exactly one
    /// broken link, of which either end counts as the third. A loss counts once a node can have reported it:
    /// after the timeout of half a lease, and the stalls of the nodes on the way.
    func isEndOfOnlyLossyLink(_ name: String, in view: ShardView) -> Bool {
        let members = view.members.map(\.node)
        guard let faulty = members.first(where: { episodes[.lossyNode($0)] != nil }) else { return false }
        func firstLoss(_ other: String) -> UInt64 {
            min(firstLosses[Link(faulty, other)] ?? .max, firstLosses[Link(other, faulty)] ?? .max)
        }
        let noticed = cluster.now - 3 * cluster.times.lease / 2
        return firstLoss(name) <= cluster.now && members.allSatisfy { $0 == name || firstLoss($0) > noticed }
    }

    /// Whether two nodes' links are not slow, and have lost nothing since that time of `SimulatedCluster.awake`.
    func areConnected(_ one: String, _ other: String, since: UInt64) -> Bool {
        [Link(one, other), Link(other, one)].allSatisfy {
            cluster.network.slow[$0] == nil && lastLosses[$0] ?? 0 < since
        }
    }

    /// The members of a shard at which calls must succeed.
    func availableMembers(of shard: Int) -> [String] {
        let members = cluster.views[shard].map(protectedMembers) ?? []
        return members.count < 2 ? [] : members
    }
}
