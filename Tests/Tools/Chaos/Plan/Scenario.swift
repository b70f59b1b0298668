internal import KVHistory
internal import KVShardMap

/// The cluster of a run. The defaults are the reference cluster.
struct Shape: CustomStringConvertible {
    var nodes = ["n1", "n2", "n3"]
    /// The maps of a cluster that follows a file, in their order. It is nil if the cluster is planned.
    var series: MapSeries?
    /// The planner has six shards, and replaces a node that is silent for 2 s.
    var replacesNodes = false
    var hasEtcd = true
    var hasDisks = true
    var isSecure = true
    /// All nodes and etcd share 0.3 cores.
    var hasLittleCPU = false

    /// Every shard has three replicas, which the promises about disks, clocks and progress assume.
    var isRedundant: Bool { series.map { $0.minReplicas >= 3 } ?? true }

    static func varied(isRoot: Bool, _ random: inout SeededRandom) -> Shape {
        var shape = Shape(nodes: (1...random.number(2...5)).map { "n\($0)" })
        let most = min(3, shape.nodes.count)
        shape.replacesNodes = most == 3 && random.chance(0.3)
        if !shape.replacesNodes {
            let least = random.chance(0.5) ? most : random.number(1...2)
            let (shards, replicas) = (random.number(1...6), random.number(least...most))
            shape.series = MapSeries(nodes: shape.nodes, shardCount: shards, replicas: replicas, minReplicas: least)
        }
        (shape.hasEtcd, shape.hasDisks, shape.isSecure) = (random.chance(0.7), random.chance(0.5), random.chance(0.5))
        shape.hasLittleCPU = random.chance(0.2) && isRoot
        return shape
    }

    func allows(_ kind: Fault.Kind) -> Bool {
        switch kind {
        case .flippedBits, .readErrors, .replacedDisk, .rolledBackDisk: hasDisks && isRedundant
        case .returnAfterTurnover, .betterDiskReturnsLate: hasDisks && isRedundant && nodes.count == 3
        case .clockJump, .wrongClockAtBoot: isRedundant
        case .clockBreaksTLS: isRedundant && isSecure
        case .newAddress: hasDisks && series == nil
        case .lostRegistry, .restoredRegistry, .registryLostTwice: hasDisks && hasEtcd
        case .powerCut, .powerCutOfAll, .fullDisk, .slowFlushes, .stalledFlushes, .daysPass: hasDisks
        case .etcdCut, .etcdPause, .etcdKill, .etcdCompaction: hasEtcd
        case .badMap: series != nil
        case .hostileToken: isSecure
        default: true
        }
    }

    var description: String {
        let traits = [
            (series == nil, "planned"), (replacesNodes, "replaces nodes"), (hasEtcd, "etcd"), (hasDisks, "disks"),
            (isSecure, "TLS"), (hasLittleCPU, "little CPU"),
        ]
        return (["\(nodes.count) nodes"] + traits.filter(\.0).map(\.1)).joined(separator: ", ")
    }
}

/// The plan of a run. The seed decides all of it, except when the system runs each process.
///
/// In every run only one disk loses data, and only one node's wall clock is wrong.
struct Scenario {
    /// The rates of a monotonic clock that the promises allow: the slowest, the fastest, and the right one.
    private static let clockPercents = [97, 103, 100]

    let seed: UInt64
    private(set) var shape: Shape
    private(set) var rounds: [Round] = []
    let keyCount: Int
    private let prefersLargeValues: Bool
    /// A storm ends a process only while the cluster is ready. Clusters with disks do not need that.
    let isCareful: Bool
    private let harmedDisk: String
    private let wrongClock: String
    private var random: SeededRandom

    /// The clients send their writes to all replicas: in every second run.
    var replicatesWrites: Bool { seed % 2 == 1 }
    /// The event loops of each server: one as by default, but four in every third run.
    var threads: Int { seed % 3 == 1 ? 4 : 1 }
    /// The nodes have little memory, and sessions fill over two thirds of it throughout the run.
    var isNearlyFull: Bool { has { $0 == .returnAfterTurnover } }
    /// Values of up to 4 KiB do not fit into one packet, and those of up to 40 kB not into one TLS record.
    var valueBytesMax: Int { prefersLargeValues && !isNearlyFull ? 40_000 : 4096 }

    init(seed: UInt64, _ options: ScenarioOptions, isRoot: Bool) {
        var random = SeededRandom.stream(1, of: seed)
        let shape = options.varied ? Shape.varied(isRoot: isRoot, &random) : Shape()
        (self.seed, self.shape) = (seed, shape)
        keyCount = random.number(3...30)
        prefersLargeValues = random.chance(0.2)
        isCareful = random.chance(0.7) && !shape.hasDisks
        harmedDisk = shape.nodes.randomElement(using: &random)!
        wrongClock = shape.nodes.randomElement(using: &random)!
        self.random = random

        let kinds = options.kinds.filter { shape.allows($0) && (isRoot || !$0.needsRoot) }
        // Consecutive seeds take these in turn, and so cover all of them.
        let sieges = kinds.filter { shape.isRedundant && $0 != .etcdCut && isCheckedAlone($0) }
        let count = sieges.isEmpty ? 0 : options.sieges
        let first = Int(seed % UInt64(max(1, sieges.count))) * count
        for index in 0..<count { rounds.append(drawSiege(sieges[(first + index) % sieges.count], among: kinds)) }
        if let last = rounds.last?.faults[0] {
            rounds[count - 1].lost = last.kind.harmsDisk ? last.node : shape.nodes.randomElement(using: &self.random)
        }
        if options.seconds > 0 {
            // These numbers are apart from the others, so that a lack of root only takes faults away.
            var swarms = SeededRandom.stream(2, of: seed)
            let drawn = Fault.Kind.allCases.filter { swarms.chance(Self.chanceInStorm(of: $0)) }
            let swarm = options.fault.isEmpty ? kinds.filter(drawn.contains) : kinds
            let storm = drawStorm(of: Self.overlapping(swarm), milliseconds: 1000 * options.seconds)
            rounds.insert(storm, at: max(0, count - 1))
        }
    }

    /// Whether any round has such a fault.
    func has(_ isWanted: (Fault.Kind) -> Bool) -> Bool {
        rounds.contains { $0.faults.map(\.kind).contains(where: isWanted) }
    }

    /// The rate of a node's monotonic clock. One node has the slowest, and one the fastest. The others have any.
    func clockPercent(of node: String) -> Int {
        var random = SeededRandom.stream(3, of: seed)
        let drawn = shape.nodes.map { _ in Self.clockPercents.randomElement(using: &random)! }
        let percents = Array(Self.clockPercents.prefix(2)) + drawn
        return shape.nodes.shuffled(using: &random).firstIndex(of: node).map { percents[$0] } ?? 100
    }

    /// Everything that the seed decided, as text.
    var lines: [String] {
        let maps = (shape.series?.maps ?? []).enumerated().map { index, owners in
            "map \(index + 1): \(owners.map { $0.joined(separator: ",") }.joined(separator: " | "))"
        }
        let traits =
            "\(threads) threads\(replicatesWrites ? ", replicating clients" : "")"
            + (isNearlyFull ? ", nearly full" : "")
        let clocks = shape.nodes.map { "\($0) \(clockPercent(of: $0)) %" }.joined(separator: ", ")
        return ["seed \(seed): \(shape), \(traits)", "clock rates: \(clocks)"] + maps + rounds.flatMap(\.lines)
    }

    private static func chanceInStorm(of kind: Fault.Kind) -> Double {
        if kind.losesRegistry { return 0.08 }
        return kind == .powerCutOfAll ? 0.7 : kind.isIncident ? 0.2 : 0.35
    }

    /// Returns those of the kinds that one storm can have. A node without an intact disk, or a new one, cannot take
    /// part in a rebuild of the registry: an operator must decide to go on without it, and `Operator` does not.
    private static func overlapping(_ kinds: [Fault.Kind]) -> [Fault.Kind] {
        let needsRebuild = kinds.contains(where: \.losesRegistry)
        return kinds.filter { !$0.needsOwnRound && !(needsRebuild && ($0.harmsDisk || $0 == .mapChange)) }
    }

    private func isCheckedAlone(_ kind: Fault.Kind) -> Bool {
        let fault = Fault(kind: kind, node: "", other: "", isWide: false, seed: 0)
        return kind.isIncident || Round(faults: [fault], stormMilliseconds: nil).promisesProgress
    }

    private mutating func draw(_ kind: Fault.Kind, on node: String? = nil, mayBeWide: Bool) -> Fault {
        let anyNode = shape.nodes.randomElement(using: &random)!
        let node = node ?? (kind.harmsDisk ? harmedDisk : kind.movesClock ? wrongClock : anyNode)
        let other = shape.nodes.filter { $0 != node }.randomElement(using: &random)!
        return Fault(kind: kind, node: node, other: other, isWide: random.chance(0.4) && mayBeWide, seed: random.next())
    }

    /// One node or link is faulty for longer than a call may take. Half of these rounds add a fault that is tolerated
    /// beside it, and a third begin without etcd.
    private mutating func drawSiege(_ kind: Fault.Kind, among kinds: [Fault.Kind]) -> Round {
        if kind.isIncident { return drawIncident(kind, among: kinds) }
        let main = draw(kind, mayBeWide: kind.category == .links)
        let companions = kinds.filter { other in
            other.category != kind.category
                && (other == .shortStalls || other.category == .callers
                    || other.category == .disks && main.suspects?.count == 1)
        }
        var faults = [main]
        // Stalls and costly requests together could take more than a third of a node's time.
        if random.chance(0.5), main.suspects != [], let other = companions.randomElement(using: &random) {
            faults.append(draw(other, on: main.node, mayBeWide: false))
        }
        if random.chance(0.33), kinds.contains(.etcdCut), main.suspects != nil {
            faults.append(draw(.etcdCut, on: main.node, mayBeWide: false))
            faults[faults.count - 1].milliseconds = 5000
        }
        return Round(faults: faults, stormMilliseconds: nil)
    }

    /// An incident ends with a ready cluster, so half of these rounds add a fault that leaves all nodes healthy.
    private mutating func drawIncident(_ kind: Fault.Kind, among kinds: [Fault.Kind]) -> Round {
        var faults = [draw(kind, mayBeWide: true)]
        let companions = kinds.filter { $0 == .shortStalls || $0.category == .callers }
        if random.chance(0.5), let other = companions.randomElement(using: &random) {
            faults.append(draw(other, mayBeWide: false))
        }
        return Round(faults: faults, stormMilliseconds: nil)
    }

    /// Short faults hit any nodes, and overlap freely. Each category has a rate of its own.
    private mutating func drawStorm(of kinds: [Fault.Kind], milliseconds: Int) -> Round {
        var faults: [Fault] = []
        for category in Fault.Category.allCases {
            let own = kinds.filter { $0.category == category && $0 != .powerCutOfAll }
            let pause = random.number(500...3000)
            var start = random.number(200...pause + 200)
            while start < milliseconds, let kind = own.randomElement(using: &random) {
                var fault = draw(kind, mayBeWide: true)
                let duration = random.number(50...2500) * (kind.isRepeated ? 3 : 1)
                (fault.start, fault.milliseconds) = (start, duration)
                faults.append(fault)
                if kind == .mapChange {
                    shape.series?.append(MapSeries.Change.allCases.randomElement(using: &random)!, &random)
                }
                start += duration + random.number(0...pause)
            }
        }
        let cuts = kinds.contains(.powerCutOfAll) ? max(2, milliseconds / 6000) : 0
        for index in 0..<cuts {
            var fault = draw(.powerCutOfAll, mayBeWide: true)
            fault.start = (index * milliseconds + random.number(milliseconds / 4...milliseconds)) / cuts
            fault.milliseconds = random.number(0...300)
            faults.append(fault)
        }
        return Round(faults: faults.sorted { $0.start < $1.start }, stormMilliseconds: milliseconds)
    }
}
