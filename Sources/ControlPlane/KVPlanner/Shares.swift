/// How many replicas each node would have if all were as even as zones, hosts and memory allow, and how far a node may
/// differ from that.
struct Shares {
    /// A share that is this close to a whole number counts as that number.
    static let roundingError = 1e-6
    /// Up to this many nodes that can exchange replicas are balanced exactly.
    private static let exactNodeCount = 6
    /// Each further node adds a part of the tolerance, which is complete with this many.
    private static let tolerantNodeCount = 16
    /// How far a node may fall below its share, and exceed it.
    private static let tolerance = (below: 0.25, above: 0.2)

    /// The replicas of each node. A node that is not a target keeps those that it has.
    private(set) var exact: [Double]
    /// For each node, the part of the tolerance that applies, from 0 to 1.
    private let leeways: [Double]

    init(_ placement: Placement) {
        let targets = placement.targets
        let zones = placement.zones.numbers
        exact = placement.nodes.indices.map { placement.nodes[$0].isTarget ? 0 : Double(placement.loads[$0]) }
        // A change that is evened out over n arcs copies about n / 4 shares. The tolerance keeps it near its cause.
        let zoneSizes = targets.reduce(into: [:]) { $0[zones[$1], default: 0] += 1 }
        leeways = zones.map { zone in
            Self.leeway(nodeCount: placement.isTight ? zoneSizes[zone] ?? 0 : targets.count)
        }
        let everything = (nodes: Array(placement.nodes.indices), replicas: placement.replicas.reduce(0, +))
        let single = targets.map { (nodes: [$0], replicas: placement.capacity(of: $0)) }
        let groups = [placement.zones, placement.hosts].flatMap { $0.capacities(replicas: placement.replicas) }
        fill(Set(targets), limits: [everything] + groups + single)
    }

    /// The numbers of replicas into which balancing brings a node.
    func range(of node: Int) -> ClosedRange<Int> { Self.range(around: exact[node], leeway: leeways[node], margin: 0) }

    /// The numbers of replicas with which a node needs no balancing. In a large cluster this is one wider at each end
    /// than `range`. Otherwise one node that joins could lower the bound of all nodes, and move replicas everywhere.
    func acceptedRange(of node: Int) -> ClosedRange<Int> {
        Self.range(around: exact[node], leeway: leeways[node], margin: leeways[node])
    }

    fileprivate static func leeway(nodeCount: Int) -> Double {
        min(1, max(0, Double(nodeCount - exactNodeCount) / Double(tolerantNodeCount - exactNodeCount)))
    }

    fileprivate static func range(around share: Double, leeway: Double, margin: Double) -> ClosedRange<Int> {
        let least = max(1, share * (1 - leeway * Self.tolerance.below) - margin).rounded(.up)
        let most = share * (1 + leeway * Self.tolerance.above) + margin
        return Int(min(least, share + Self.roundingError))...Int(max(most, (share - Self.roundingError).rounded(.up)))
    }

    /// Raises the shares of all `nodes` at the same rate. Each stops when a set that includes it reaches its limit.
    private mutating func fill(_ nodes: Set<Int>, limits: [(nodes: [Int], replicas: Int)]) {
        var rising = nodes
        while !rising.isEmpty {
            let steps = limits.map { limit in
                let count = limit.nodes.count(where: rising.contains)
                let room = Double(limit.replicas) - limit.nodes.reduce(0) { $0 + exact[$1] }
                return count == 0 ? .infinity : max(0, room) / Double(count)
            }
            let step = steps.min()!
            for node in rising { exact[node] += step }
            for (limit, own) in zip(limits, steps) where own <= step + Self.roundingError / 1000 {
                rising.subtract(limit.nodes)
            }
        }
    }
}

extension Planner {
    /// The most replicas that rebalancing leaves on one node, if all nodes are alike.
    package static func mostReplicasPerNode(of replicaCount: Int, nodeCount: Int) -> Int {
        let leeway = Shares.leeway(nodeCount: nodeCount)
        return Shares.range(around: Double(replicaCount) / Double(nodeCount), leeway: leeway, margin: leeway).upperBound
    }
}
