/// The assignment of shards to nodes while the planner changes it. Nodes and shards are numbers from 0.
///
/// Every operation is deterministic. Nodes are balanced by replica count while they have free memory, and by bytes once
/// a node is nearly full.
///
/// A shard's *list* is the nodes assigned to it. A *target* is a node that may receive replicas.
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

    private let shardBytes: [Int]
    private let zones: Groups
    private let hosts: Groups
    /// Whether every shard needs exactly one replica in each zone. Balancing can then move replicas only within a zone.
    private let isTight: Bool
    /// The shards of each node, and their count.
    private var held: [[Int]]
    private var loads: [Int]

    /// - Parameter shardBytes: the size of each shard, or nil if the sizes are unknown.
    init(nodes: [Node], lists: [[Int]], replicas: [Int], shardBytes: [Int]? = nil) {
        self.nodes = nodes
        self.lists = lists
        self.replicas = replicas
        self.shardBytes = shardBytes ?? Array(repeating: 0, count: lists.count)
        original = lists
        isMovable = Array(repeating: true, count: lists.count)
        let (staying, most) = (nodes.map { !$0.isLeaving }, replicas.max() ?? 0)
        zones = Groups(nodes.map(\.zone), staying: staying, mostReplicas: most)
        hosts = Groups(nodes.map(\.host), staying: staying, mostReplicas: most)
        let zoneCount = Set(nodes.map(\.zone)).count
        isTight = zones.limit(replicas: most) == 1 && replicas.allSatisfy { $0 == zoneCount }
        var held = [[Int]](repeating: [], count: nodes.count)
        for (shard, list) in lists.enumerated() { for node in list { held[node].append(shard) } }
        (self.held, loads) = (held, held.map(\.count))
    }

    var targets: [Int] { nodes.indices.filter { nodes[$0].isTarget } }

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
        if movesEachShardOnce { isMovable[shard] = false }
    }

    /// Whether zones, hosts and memory let a node take the place of `old` in a shard's list.
    /// - Parameter fill: how full the node may be afterwards, in percent.
    mutating func fits(_ node: Int, _ shard: Int, for old: Int?, _ spread: Spread, fill: Int = Planner.Fill.limit)
        -> Bool
    {
        let (list, replicas) = (lists[shard], replicas[shard])
        if spread != .none, !zones.admit(node, to: list, for: old, replicas: replicas) { return false }
        if spread == .zonesAndHosts, !hosts.admit(node, to: list, for: old, replicas: replicas) { return false }
        if list.contains(node) { return false }
        let bytes = nodes[node].usedBytes + shardBytes[shard]
        if !nodes[node].holds(bytes, percent: Planner.Fill.limit) { fullNodes.insert(node) }
        return nodes[node].holds(bytes, percent: fill)
    }

    /// Assigns a replica to the eligible node that has the fewest replicas.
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
        let count = nodes.count
        for spread in spreads {
            let closed = spread == .none ? [] : closedZones(shard, for: old)
            var (best, least) = (-1, Int.max)
            var node = Self.scatter(shard, lists[shard].count, below: count)
            for _ in 0..<count {
                if loads[node] < least, nodes[node].isTarget || isRescue && nodes[node].isReserve,
                    !closed.contains(zones.numbers[node]), isAllowed(node),
                    fits(node, shard, for: old, spread, fill: isRescue ? Planner.Fill.rescue : Planner.Fill.limit)
                {
                    (best, least) = (node, loads[node])
                }
                node = node + 1 == count ? 0 : node + 1
            }
            guard best >= 0 else { continue }
            move(shard, from: old, to: best)
            return true
        }
        return false
    }

    /// The zones that already hold their limit of this shard's replicas. This cheap test rules out most nodes of a
    /// large cluster.
    private func closedZones(_ shard: Int, for old: Int?) -> [Int] {
        lists[shard].filter { !zones.admit($0, to: lists[shard], for: old, replicas: replicas[shard]) }
            .map { zones.numbers[$0] }
    }

    /// Returns a deterministic pseudo-random index at which to start a search. Breaking ties this way makes a node
    /// share its shards with many different nodes.
    private static func scatter(_ first: Int, _ second: Int, below limit: Int) -> Int {
        var random = SeededRandom(seed: UInt64(first) << 20 ^ UInt64(second))
        return Int(random.next() % UInt64(max(1, limit)))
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
        let (list, limit) = (lists[shard], groups.limit(replicas: replicas[shard]))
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

    // MARK: Balance

    /// Moves replicas while the replica counts of two nodes differ by two or more. Each move lowers the sum of the
    /// squared counts, so the loop terminates.
    /// - Parameters:
    ///   - takers: the nodes that may receive replicas, or nil for all targets.
    ///   - copies: whether existing replicas may move. If false, only replicas that are not yet copied move.
    mutating func balance(towards takers: [Int]? = nil, copies: Bool) {
        let givers = targets
        var hasMoved = true
        while hasMoved {
            hasMoved = false
            var open = takers ?? givers
            // For each receiving node, marks the nodes that have no replica that it could take.
            var refusals = [[Bool]](repeating: [], count: nodes.count)
            while let place = open.indices.min(by: { loads[open[$0]] < loads[open[$1]] }) {
                let taker = open[place]
                if refusals[taker].isEmpty { refusals[taker] = Array(repeating: false, count: nodes.count) }
                var best: (giver: Int, shard: Int)?
                var most = loads[taker] + 1
                for giver in givers where loads[giver] > most && !refusals[taker][giver] {
                    if let shard = offer(of: giver, to: taker, copies: copies) {
                        (best, most) = ((giver, shard), loads[giver])
                    } else {
                        refusals[taker][giver] = true
                    }
                }
                if let best {
                    move(best.shard, from: best.giver, to: taker)
                    hasMoved = true
                } else {
                    open.remove(at: place)
                }
            }
        }
    }

    private mutating func offer(of giver: Int, to taker: Int, copies: Bool) -> Int? {
        guard zones.numbers[giver] == zones.numbers[taker] || !isTight else { return nil }
        let shards = held[giver]
        let start = Self.scatter(giver, shards.count, below: shards.count)
        for index in shards.indices {
            let shard = shards[(start + index) % shards.count]
            guard copies && isMovable[shard] || !original[shard].contains(giver) else { continue }
            if nodes[taker].isTarget, fits(taker, shard, for: giver, .zonesAndHosts, fill: Planner.Fill.balance) {
                return shard
            }
        }
        return nil
    }

    // MARK: Primaries

    /// Reorders each shard's nodes so that all target nodes are primary equally often. No data has to be copied for
    /// this.
    mutating func spreadPrimaries() {
        var leads = [[Int]](repeating: [], count: nodes.count)
        for (shard, list) in lists.enumerated() { if let first = list.first { leads[first].append(shard) } }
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
