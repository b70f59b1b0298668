/// The assignment of shards to nodes while the planner changes it. Nodes and shards are numbers from 0.
///
/// Every operation is deterministic. Nodes are balanced by replica count while they have free memory, and by bytes once
/// a node is nearly full.
///
/// A shard's *list* is the nodes assigned to it. A *target* is a node that may receive replicas. The shards form a
/// `Ring`, and an *arc* is a part of it on one node. As far as possible each node has one arc. It then
/// shares shards with only about two nodes for each other replica, its *partners*. So batches of writes stay whole, and
/// few sets of nodes hold all replicas of a shard (Cidon et al., "Copysets", USENIX ATC 2013).
struct Placement {
    struct Node {
        var zone: String
        var host: String
        /// Whether the node may receive replicas.
        var isTarget = true
        /// Whether the node may receive a replica in an emergency, even if it is not a target.
        var isReserve = false
        /// Whether all replicas should move off the node.
        var isLeaving = false
        /// The node's memory limit for records (0 if unlimited), and its usage including planned copies.
        var limitBytes = 0
        var usedBytes = 0
        /// The part of `usedBytes` that the node frees once its outgoing replicas have been copied elsewhere.
        var outgoingBytes = 0

        func holds(_ bytes: Int, percent: Int) -> Bool { limitBytes == 0 || bytes <= limitBytes / 100 * percent }
    }

    /// The failure domains over which a shard's replicas must be spread, from the strictest choice to the loosest.
    enum Spread {
        case zonesAndHosts, zones, none
    }

    /// Groups of nodes that fail together: zones, or hosts.
    struct Groups {
        /// The group number of each node.
        let numbers: [Int]
        private var limits: [Int] = []

        /// - Parameter staying: whether each node remains in the cluster. Unresponsive nodes count as remaining, so
        ///   that the replicas of an unreachable zone are not crowded into the other zones.
        init(_ names: [String], staying: [Bool], mostReplicas: Int) {
            var known: [String: Int] = [:]
            numbers = names.map { name in
                if known[name] == nil { known[name] = known.count }
                return known[name]!
            }
            var sizes = [Int](repeating: 0, count: known.count)
            for (group, stays) in zip(numbers, staying) where stays { sizes[group] += 1 }
            var limit = 1
            for replicas in 0...mostReplicas {
                while limit < replicas, sizes.reduce(0, { $0 + min($1, limit) }) < replicas { limit += 1 }
                limits.append(limit)
            }
        }

        /// Returns how many of a shard's replicas one group may hold: the lowest limit with which all replicas still
        /// fit.
        func limit(replicas: Int) -> Int { limits[replicas] }

        /// Returns each group's nodes, and the most replicas that they may hold of shards with these replica counts.
        func capacities(replicas: [Int]) -> [(nodes: [Int], replicas: Int)] {
            let capacity = replicas.reduce(0) { $0 + limits[$1] }
            return Dictionary(grouping: numbers.indices) { numbers[$0] }.values.map { ($0, capacity) }
        }

        func count(like node: Int, in list: [Int]) -> Int {
            var count = 0
            for other in list where numbers[other] == numbers[node] { count += 1 }
            return count
        }

        /// Whether `node` may join the list, replacing `old` if given, without exceeding its group's limit. A
        /// replacement within one group is always allowed, because it leaves that group's count unchanged.
        func admit(_ node: Int, to list: [Int], for old: Int?, replicas: Int) -> Bool {
            if let old, numbers[old] == numbers[node] { return true }
            return count(like: node, in: list) < limits[replicas]
        }
    }

    private(set) var nodes: [Node]
    /// Each shard's nodes, the preferred primary first.
    private(set) var lists: [[Int]]
    /// Each shard's nodes before planning. A replica that is in `lists` but not here exists only in this plan, so
    /// assigning it elsewhere costs no additional copying.
    let original: [[Int]]
    /// How many nodes each shard should have.
    let replicas: [Int]
    /// Whether a shard's replicas may move for the sake of zones or balance.
    var isMovable: [Bool]
    /// Whether moving a replica clears its shard's `isMovable`, so that the shard is not rebalanced twice in one plan.
    var movesEachShardOnce = false
    /// The nodes that were rejected for some replica because they lack the memory.
    private(set) var fullNodes: Set<Int> = []

    /// For each shard, the number of the last move that changed it, or 0. Moves that are carried out in this order keep
    /// the arcs whole.
    private(set) var moveNumbers: [Int]

    let ring: Ring
    let zones: Groups
    let hosts: Groups
    /// Whether every shard needs exactly one replica in each zone. Balancing can then move replicas only within a zone.
    let isTight: Bool
    /// The shards of each node, and their count.
    private(set) var held: [[Int]]
    private(set) var loads: [Int]

    private let shardBytes: [Int]
    private let meanShardBytes: Int
    /// The replicas of a target, if all had equally many.
    private let meanLoad: Int
    /// The first and last shards of each node's arcs.
    private var arcEnds: [Set<Int>]
    private var moveCount = 0

    /// - Parameter shardBytes: the size of each shard, or nil if the sizes are unknown.
    init(nodes: [Node], lists: [[Int]], replicas: [Int], shardBytes: [Int]? = nil) {
        self.nodes = nodes
        self.lists = lists
        self.replicas = replicas
        self.shardBytes = shardBytes ?? Array(repeating: 0, count: lists.count)
        original = lists
        let ring = Ring(shardCount: lists.count)
        self.ring = ring
        isMovable = Array(repeating: true, count: lists.count)
        let staying = nodes.map { !$0.isLeaving }
        let most = replicas.max() ?? 0
        zones = Groups(nodes.map(\.zone), staying: staying, mostReplicas: most)
        hosts = Groups(nodes.map(\.host), staying: staying, mostReplicas: most)
        let zoneCount = Set(nodes.map(\.zone)).count
        isTight = zones.limit(replicas: most) == 1 && replicas.allSatisfy { $0 == zoneCount }
        var held = [[Int]](repeating: [], count: nodes.count)
        for shard in ring.shards { for node in lists[shard] { held[node].append(shard) } }
        self.held = held
        loads = held.map(\.count)
        meanShardBytes = self.shardBytes.reduce(0, +) / max(1, lists.count)
        meanLoad = replicas.reduce(0, +) / max(1, nodes.count(where: \.isTarget))
        moveNumbers = Array(repeating: 0, count: lists.count)
        arcEnds = []
        arcEnds = nodes.indices.map { node in Set(held[node].filter { isEnd($0, of: node) }) }
    }

    var targets: [Int] { nodes.indices.filter { nodes[$0].isTarget } }

    /// Whether the zones may let a replica move between two nodes.
    func mayExchange(_ node: Int, _ other: Int) -> Bool { !isTight || zones.numbers[node] == zones.numbers[other] }

    // MARK: Arcs

    /// Whether a shard is the first or the last of one of a node's arcs.
    func isEnd(_ shard: Int, of node: Int) -> Bool {
        lists[shard].contains(node) && ring.neighbors(of: shard).contains { !lists[$0].contains(node) }
    }

    func ends(of node: Int) -> [Int] { arcEnds[node].sorted { ring.positions[$0] < ring.positions[$1] } }

    /// Fills empty lists. It winds the targets' shares around the ring, once for each replica, and keeps the nodes of a
    /// zone or a host together so that their arcs do not overlap (McNaughton's wrap-around rule).
    mutating func layOut() {
        let shares = Shares(self).exact
        let order = targets.sorted {
            (zones.numbers[$0], hosts.numbers[$0], $0) < (zones.numbers[$1], hosts.numbers[$1], $1)
        }
        let slots = (0..<(replicas.max() ?? 0)).flatMap { turn in ring.shards.filter { replicas[$0] > turn } }
        var start = 0
        var sum = Shares.roundingError
        for node in order {
            sum += shares[node]
            let end = min(slots.count, Int(sum))
            for shard in slots[start..<end] where fits(node, shard, for: nil, .zonesAndHosts) {
                move(shard, from: nil, to: node)
            }
            start = end
        }
    }

    // MARK: Single replicas

    /// Replaces `old` by `new` in a shard's list. If `old` is nil the list grows, and if `new` is nil it shrinks.
    mutating func move(_ shard: Int, from old: Int?, to new: Int?) {
        if let old, let place = lists[shard].firstIndex(of: old) {
            if let new { lists[shard][place] = new } else { lists[shard].remove(at: place) }
            held[old].remove(at: held[old].lastIndex(of: shard)!)
            loads[old] -= 1
            // An existing replica keeps its memory until its replacement has copied the shard.
            if original[shard].contains(old) {
                nodes[old].outgoingBytes += shardBytes[shard]
            } else {
                nodes[old].usedBytes -= shardBytes[shard]
            }
        } else if let new {
            lists[shard].append(new)
        }
        if let new {
            held[new].append(shard)
            loads[new] += 1
            nodes[new].usedBytes += shardBytes[shard]
        }
        for node in [old, new].compactMap(\.self) {
            for near in ring.neighbors(of: shard) + [shard] {
                if isEnd(near, of: node) { arcEnds[node].insert(near) } else { arcEnds[node].remove(near) }
            }
        }
        moveCount += 1
        moveNumbers[shard] = moveCount
        if movesEachShardOnce { isMovable[shard] = false }
    }

    /// Whether zones, hosts and memory let a node take the place of `old` in a shard's list.
    /// - Parameter fill: how full the node may be afterwards, in percent.
    mutating func fits(_ node: Int, _ shard: Int, for old: Int?, _ spread: Spread, fill: Int = Planner.Fill.limit)
        -> Bool
    {
        let list = lists[shard]
        let replicas = replicas[shard]
        if spread != .none, !zones.admit(node, to: list, for: old, replicas: replicas) { return false }
        if spread == .zonesAndHosts, !hosts.admit(node, to: list, for: old, replicas: replicas) { return false }
        if list.contains(node) { return false }
        let bytes = nodes[node].usedBytes + shardBytes[shard]
        if !nodes[node].holds(bytes, percent: Planner.Fill.limit) { fullNodes.insert(node) }
        return nodes[node].holds(bytes, percent: fill)
    }

    /// Assigns a replica to the eligible node with the fewest replicas. It prefers nodes that get no second arc by it.
    /// - Parameters:
    ///   - spreads: the constraints to try, in order.
    ///   - isRescue: whether the move is urgent, so that it may use a reserve node and a higher memory threshold.
    /// - Returns: false if no node is eligible.
    mutating func place(
        _ shard: Int,
        for old: Int?,
        _ spreads: [Spread] = [.zonesAndHosts, .zones],
        isRescue: Bool = false,
        where isAllowed: (Int) -> Bool = { _ in true }
    ) -> Bool {
        // A neighbor may take a whole arc for now, because `Rebalancer` passes the surplus on.
        let most = old == nil ? meanLoad : 3 * meanLoad + 2
        let adjacent = ring.neighbors(of: shard).flatMap { lists[$0] }.filter { loads[$0] < most }
        let fill = isRescue ? Planner.Fill.rescue : Planner.Fill.limit
        for spread in spreads {
            for candidates in [adjacent + nodes.indices.filter { loads[$0] == 0 }, Array(nodes.indices)] {
                var best: Int?
                for node in candidates where best.map({ loads[node] < loads[$0] }) ?? true {
                    guard nodes[node].isTarget || isRescue && nodes[node].isReserve, isAllowed(node) else { continue }
                    if fits(node, shard, for: old, spread, fill: fill) { best = node }
                }
                guard let best else { continue }
                move(shard, from: old, to: best)
                return true
            }
        }
        return false
    }

    /// Returns the node that should give up its replica of the shard. It prefers the shard's most crowded zone, then
    /// its most crowded host, then a replica that is only planned, and then the node with the most shards.
    func mostDispensable(_ shard: Int) -> Int {
        let list = lists[shard]
        func rank(_ node: Int) -> (Int, Int, Int, Int) {
            let isNew = original[shard].contains(node) ? 0 : 1
            return (zones.count(like: node, in: list), hosts.count(like: node, in: list), isNew, loads[node])
        }
        return list.max { rank($0) < rank($1) }!
    }

    // MARK: Zones and hosts

    private func isCrowded(_ shard: Int, _ groups: Groups) -> Bool {
        let list = lists[shard]
        let limit = groups.limit(replicas: replicas[shard])
        return limit < list.count && list.contains { groups.count(like: $0, in: list) > limit }
    }

    /// Whether some zone has more of the shard's replicas than is necessary.
    func crowdsZone(_ shard: Int) -> Bool { isCrowded(shard, zones) }

    func crowdsHost(_ shard: Int) -> Bool { isCrowded(shard, hosts) }

    /// Moves replicas out of a zone, or else a host, that has too many of them.
    mutating func spread(_ shard: Int) {
        while isMovable[shard] {
            let isOfZone = crowdsZone(shard)
            guard isOfZone || crowdsHost(shard) else { return }
            let groups = isOfZone ? zones : hosts
            let list = lists[shard]
            let dispensable = mostDispensable(shard)
            let isTooMany = { [replicas] in groups.count(like: $0, in: list) > groups.limit(replicas: replicas[shard]) }
            let old = isTooMany(dispensable) ? dispensable : list.last(where: isTooMany)!
            let spreads: [Spread] = isOfZone ? [.zonesAndHosts, .zones] : [.zonesAndHosts]
            guard place(shard, for: old, spreads, where: { groups.numbers[$0] != groups.numbers[old] }) else { return }
        }
    }

    // MARK: Memory

    /// Whether a node is at most `fill` percent full.
    func hasRoom(_ node: Int, fill: Int) -> Bool { nodes[node].holds(nodes[node].usedBytes, percent: fill) }

    /// Adds to `fullNodes` the targets that have fewer replicas than the mean, and no room for one more of average
    /// size.
    mutating func noteFullNodes() {
        for node in targets where loads[node] < meanLoad {
            let bytes = nodes[node].usedBytes + meanShardBytes
            if !nodes[node].holds(bytes, percent: Planner.Fill.limit) { fullNodes.insert(node) }
        }
    }

    /// The most replicas that balancing may give a node, if its further shards are of average size.
    func capacity(of node: Int) -> Int {
        guard nodes[node].limitBytes > 0, meanShardBytes > 0 else { return lists.count }
        let free = nodes[node].limitBytes / 100 * Planner.Fill.balance - nodes[node].usedBytes
        return min(lists.count, loads[node] + max(0, free) / meanShardBytes)
    }

    /// Moves the largest shards of nodes that are nearly full to the emptiest nodes that have room for them.
    mutating func relieveFullNodes() {
        func keeps(_ node: Int, percent: Int) -> Bool {
            nodes[node].holds(nodes[node].usedBytes - nodes[node].outgoingBytes, percent: percent)
        }
        func fill(_ node: Int) -> (Double, Int) {
            (
                nodes[node].limitBytes == 0 ? 0 : Double(nodes[node].usedBytes) / Double(nodes[node].limitBytes),
                loads[node]
            )
        }
        for giver in nodes.indices where !keeps(giver, percent: Planner.Fill.limit) {
            for shard in held[giver].sorted(by: { (shardBytes[$1], $0) < (shardBytes[$0], $1) }) where isMovable[shard]
            {
                if keeps(giver, percent: Planner.Fill.relieved) { break }
                let takers = targets.sorted { fill($0) < fill($1) }
                guard
                    let taker = takers.first(where: {
                        fits($0, shard, for: giver, .zonesAndHosts, fill: Planner.Fill.relief)
                    })
                else { continue }
                move(shard, from: giver, to: taker)
            }
        }
    }

    // MARK: Primaries

    /// Reorders each shard's nodes so that all target nodes are primary equally often. No data has to be copied for
    /// this.
    mutating func spreadPrimaries() {
        var leads = [[Int]](repeating: [], count: nodes.count)
        for shard in ring.shards { if let first = lists[shard].first { leads[first].append(shard) } }
        let targets = targets
        var hasChanged = true
        while hasChanged {
            hasChanged = false
            let least = targets.map { leads[$0].count }.min() ?? 0
            for start in targets where leads[start].count >= least + 2 {
                while leads[start].count >= least + 2, passPrimary(from: start, &leads) { hasChanged = true }
            }
        }
    }

    /// Shifts one primary role from `start` to a node that has at least two fewer, and returns whether it could. The
    /// two nodes may have no shard in common, so it searches for a chain of nodes, each handing one shard to the next.
    private mutating func passPrimary(from start: Int, _ leads: inout [[Int]]) -> Bool {
        var reachedBy: [Int: Int] = [start: -1]
        var queue = [start]
        var next = 0
        while next < queue.count {
            for shard in leads[queue[next]].reversed() where isMovable[shard] {
                for node in lists[shard].dropFirst() where nodes[node].isTarget && reachedBy[node] == nil {
                    reachedBy[node] = shard
                    queue.append(node)
                    guard leads[node].count + 2 <= leads[start].count else { continue }
                    var taker = node
                    while taker != start {
                        let shard = reachedBy[taker]!
                        let giver = lists[shard][0]
                        lists[shard].swapAt(0, lists[shard].firstIndex(of: taker)!)
                        leads[giver].remove(at: leads[giver].lastIndex(of: shard)!)
                        leads[taker].append(shard)
                        taker = giver
                    }
                    return true
                }
            }
            next += 1
        }
        return false
    }
}
