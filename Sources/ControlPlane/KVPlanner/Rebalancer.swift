/// Evens out the replica counts of a placement by shifting the boundaries between arcs, so that no node gets a second
/// arc while there is another way.
///
/// To pass a replica to a node that is not its neighbor, each node between the two takes a shard at one end of its arc,
/// and gives one away at the other.
struct Rebalancer {
    /// One replica changes its node.
    private struct Shift {
        let shard: Int
        let giver: Int
        let taker: Int
    }

    /// Whether the node at which a search starts takes a replica, or gives one away.
    private enum Direction {
        case taking, giving
    }

    /// How many nodes around a boundary decide whether a new arc begins there.
    private static let neighborhood = 6

    private var placement: Placement
    private let shares: Shares
    /// Whether existing replicas may move. If false, only replicas that are not yet copied move.
    private let copies: Bool

    /// Brings each target into the range of its share. Each step brings one node closer to its range, and takes no
    /// other one out of its own, so the loops terminate.
    static func balance(_ placement: inout Placement) {
        placement.noteFullNodes()
        var rebalancer = Rebalancer(placement: placement, shares: Shares(placement), copies: true)
        rebalancer.balance()
        placement = rebalancer.placement
    }

    /// Evens out the replicas that are not yet copied, which costs nothing. Each step lowers the sum of the squared
    /// counts, so the loop terminates.
    static func level(_ placement: inout Placement) {
        var rebalancer = Rebalancer(placement: placement, shares: Shares(placement), copies: false)
        while placement.targets.count(where: { rebalancer.level($0) }) > 0 {}
        placement = rebalancer.placement
    }

    private mutating func level(_ node: Int) -> Bool {
        let least = placement.loads[node] + 2
        guard let chain = chain(from: node, .taking, to: { $0.placement.loads[$1] >= least }) else { return false }
        return apply(chain)
    }

    private mutating func balance() {
        let targets = placement.targets
        for node in targets.sorted(by: { (surplus($0), $0) < (surplus($1), $1) })
        where placement.loads[node] < shares.acceptedRange(of: node).lowerBound {
            while placement.loads[node] < shares.range(of: node).lowerBound, step(node, .taking) {}
        }
        for node in targets where placement.loads[node] > shares.acceptedRange(of: node).upperBound {
            while placement.loads[node] > shares.range(of: node).upperBound, step(node, .giving) {}
        }
    }

    private func surplus(_ node: Int) -> Double { Double(placement.loads[node]) - shares.exact[node] }

    /// Lets a node take or give one replica. Returns false if it cannot, or must wait for a shard that is moving.
    private mutating func step(_ node: Int, _ direction: Direction) -> Bool {
        func isOtherEnd(_ rebalancer: Rebalancer, _ other: Int) -> Bool {
            let load = rebalancer.placement.loads[other]
            let range = rebalancer.shares.range(of: other)
            return direction == .taking ? load > range.lowerBound : load < range.upperBound
        }
        if let chain = chain(from: node, direction, to: isOtherEnd) { return apply(chain) }
        guard direction == .giving || placement.hasRoom(node, fill: Planner.Fill.balance) else { return false }
        let others = placement.targets.filter { isOtherEnd(self, $0) && placement.mayExchange($0, node) }
        let ranked = others.map { (rank: direction == .taking ? -surplus(around: $0) : surplus($0), node: $0) }
        for (_, other) in ranked.sorted(by: <) {
            let shift = direction == .taking ? newArc(from: other, for: node) : newArc(from: node, for: other)
            if let shift { return apply([shift]) }
        }
        return false
    }

    private mutating func apply(_ chain: [Shift]) -> Bool {
        guard chain.allSatisfy({ placement.isMovable[$0.shard] || isPlanned($0) }) else { return false }
        for shift in chain { placement.move(shift.shard, from: shift.giver, to: shift.taker) }
        return true
    }

    private func isPlanned(_ shift: Shift) -> Bool { !placement.original[shift.shard].contains(shift.giver) }

    // MARK: Shifting boundaries

    /// Finds the shortest chain of shifts between `start` and a node that passes `isOtherEnd`.
    private mutating func chain(from start: Int, _ direction: Direction, to isOtherEnd: (Rebalancer, Int) -> Bool)
        -> [Shift]?
    {
        var (reached, chains): (Set<Int>, [(end: Int, shifts: [Shift])]) = ([start], [(start, [])])
        while !chains.isEmpty {
            var longer: [(end: Int, shifts: [Shift])] = []
            for (node, chain) in chains {
                for shift in shifts(of: node, direction) {
                    let other = direction == .taking ? shift.giver : shift.taker
                    guard !reached.contains(other), continues(chain, at: node, with: shift) else { continue }
                    // A node that passes a replica on needs the memory only for a while.
                    let keeps = direction == .taking ? chain.isEmpty : isOtherEnd(self, other)
                    guard fits(shift, fill: keeps ? Planner.Fill.balance : Planner.Fill.relief) else { continue }
                    reached.insert(other)
                    longer.append((other, chain + [shift]))
                }
            }
            let found = longer.filter { isOtherEnd(self, $0.end) }
            if let best = found.min(by: { rank($0.end, direction) < rank($1.end, direction) }) { return best.shifts }
            chains = longer
        }
        return nil
    }

    /// Orders the nodes at which equally short chains end: the emptiest taker, or the fullest giver, comes first. A
    /// giver with all shards comes last, because taking from it would cut off a neighbor that has more to give.
    private func rank(_ node: Int, _ direction: Direction) -> (Int, Double) {
        direction == .giving ? (0, surplus(node)) : (hasAllShards(node) ? 1 : 0, -surplus(node))
    }

    private func hasAllShards(_ node: Int) -> Bool { placement.loads[node] == placement.lists.count }

    /// The shifts that move a boundary of one of a node's arcs.
    private func shifts(of node: Int, _ direction: Direction) -> [Shift] {
        var shifts: [Shift] = []
        for end in placement.ends(of: node) {
            for next in placement.ring.neighbors(of: end) where !placement.lists[next].contains(node) {
                for other in placement.lists[next] where placement.nodes[other].isTarget {
                    if direction == .giving {
                        shifts.append(Shift(shard: end, giver: node, taker: other))
                    } else if placement.isEnd(next, of: other) || hasAllShards(other) {
                        shifts.append(Shift(shard: next, giver: other, taker: node))
                    }
                }
            }
        }
        return copies ? shifts : shifts.filter(isPlanned)
    }

    /// Whether a chain moves each shard once, and its last node does not take and give at the same end of an arc.
    private func continues(_ chain: [Shift], at node: Int, with shift: Shift) -> Bool {
        guard let last = chain.last else { return true }
        return !chain.contains { $0.shard == shift.shard }
            && (placement.loads[node] == 1 || !placement.ring.neighbors(of: last.shard).contains(shift.shard))
    }

    private mutating func fits(_ shift: Shift, fill: Int) -> Bool {
        placement.fits(shift.taker, shift.shard, for: shift.giver, .zonesAndHosts, fill: fill)
    }

    // MARK: New arcs

    /// The mean surplus of a node and of those nearest to it, which would fill an arc that begins there.
    private func surplus(around node: Int) -> Double {
        var near = [node]
        var next = 0
        while next < near.count, near.count < Self.neighborhood {
            for shift in shifts(of: near[next], .taking)
            where !near.contains(shift.giver) && placement.mayExchange(node, shift.giver) {
                near.append(shift.giver)
            }
            next += 1
        }
        return (surplus(node) + near.reduce(0) { $0 + surplus($1) }) / Double(near.count + 1)
    }

    /// Chooses a replica to move between two nodes that no chain connects, if possible at the end of an arc.
    private mutating func newArc(from giver: Int, for taker: Int) -> Shift? {
        for shard in [placement.ends(of: giver), placement.held[giver]].joined() {
            let shift = Shift(shard: shard, giver: giver, taker: taker)
            if fits(shift, fill: Planner.Fill.balance) { return shift }
        }
        return nil
    }
}
