package import KVHistory
package import KVNode
package import KVSharding

/// What a history is about: all of it follows from the seed. Each history draws rates of its own, many of them zero, so
/// that what only happens where something else does not is found too.
package struct Scenario: Sendable {
    /// Milliseconds between two faults of a kind, or nil if there are none.
    package struct Rates: Sendable {
        package var crash: ClosedRange<Int>?
        package var stop: ClosedRange<Int>?
        /// All processes are killed at once. Their machines stay on.
        package var killOfAll: ClosedRange<Int>?
        /// All nodes are stopped cleanly, one after the other.
        package var stopsInTurn: ClosedRange<Int>?
        /// The operator raises or lowers the cluster's level of durability.
        package var level: ClosedRange<Int>?
        package var hang: ClosedRange<Int>?
        package var suspension: ClosedRange<Int>?
        package var cut: ClosedRange<Int>?
        package var refusal: ClosedRange<Int>?
        package var slow: ClosedRange<Int>?
        package var map: ClosedRange<Int>?
        package var clock: ClosedRange<Int>?
        package var registry: ClosedRange<Int>?
        /// An operator gives up the copies of a node that is gone.
        package var recovery: ClosedRange<Int>?
        /// Somebody who is no server sends what only servers may.
        package var stranger: ClosedRange<Int>?
        /// A node is started a second time, on another machine.
        package var twin: ClosedRange<Int>?
        /// The registry is restored from a backup.
        package var restore: ClosedRange<Int>?
        package var power: ClosedRange<Int>?
        package var disk: ClosedRange<Int>?

        package init() {}
    }

    /// The callers' habits.
    package struct Load: Sendable {
        package var clients: Int
        package var callersPerClient: Int
        package var pauseMilliseconds: Int
        package var contents: Contents
        package var readShare: Double
        package var deleteShare: Double
        package var conditionalShare: Double
        package var expiringShare: Double
        /// How long a call may take.
        package var callMilliseconds: Int
    }

    /// A client that leaves everything to the servers.
    package struct SmallClient: Sendable {
        /// It names its writes. Otherwise it has only the fields of the first protocol.
        package var hasIDs: Bool
        /// It comes through the gRPC port.
        package var isRouted: Bool
    }

    /// A time in which no fault begins and none ends, and few calls are made. Unless it follows an outage, it outlasts
    /// tombstones and call tables.
    package struct Standstill: Sendable {
        /// When it begins, from the begin of the faults.
        package var startMilliseconds: UInt64
        package var milliseconds: UInt64
        /// Copies get no page from a moment before it until its end. Half of them then get their old pages.
        package var stallsCopies: Bool
        /// What happens just before it.
        package var outage: Outage?
    }

    package let seed: UInt64
    package var milliseconds: Int
    package var leaseMilliseconds: UInt64
    package var nodes: [String]
    package var load: Load
    /// The other clients are the library's.
    package var smallestClients: [String: SmallClient] = [:]
    /// The library's clients that send plain Sets to all replicas.
    package var replicatingClients: Set<String> = []
    package var standstill: Standstill?
    /// Copies take many pages.
    package var hasSmallPages = false
    package var rates: Rates
    package var network: Network.Conditions
    package var clocks: [String: MachineClock] = [:]
    /// All nodes are on one machine.
    package var isLocal: Bool
    /// What the records of some nodes may take, in bytes.
    package var memoryLimits: [String: Int] = [:]
    /// The nodes keep their records on disks.
    package var hasDisks = false
    /// Where there are disks, the cluster's level is `durable`, and not `logged`.
    package var isDurable = true
    /// The time between two flushes that no write has asked for. 0 = each tick flushes.
    package var flushMilliseconds: UInt64 = 0
    package var slowDisks: [String: SlowDisk] = [:]
    /// How many event loops each node has.
    package var loopCount = 1
    package var series: MapSeries
    /// The maps' minimum of members, or nil for the default.
    package var minMembers: Int?
    /// The planner's parameters, or nil if a fixed series of maps places the shards.
    package var planning: Planning?
    package var hashTags = false
    /// The keys belong to a Redis database, and Runs read and write them beside the other calls.
    package var usesRedis = false
    package var work: [Work] = []
    package var ablations: Set<Ablation> = []
    package var sickness: Sickness?
    /// Somebody does what `status` advises while the faults last.
    package var hasOperator = false
    /// When a machine is lost for good, and when machines start without their volumes.
    package var machineLossMilliseconds: UInt64?
    package var unmountMilliseconds: UInt64?

    package init(seed: UInt64) {
        self.seed = seed
        var random = SeededRandom.stream(1, of: seed)
        milliseconds = random.number(1500...6000)
        leaseMilliseconds = UInt64(random.number(150...500))
        nodes = (1...random.number(1...5)).map { "n\($0)" }
        load = Load(
            clients: random.number(1...3),
            callersPerClient: random.number(1...3),
            pauseMilliseconds: random.number(2...60),
            contents: Contents(keyCount: random.number(1...8)),
            readShare: random.chance(0.8) ? 0.5 : 0.1,
            deleteShare: random.chance(0.7) ? 0.2 : 0,
            conditionalShare: random.chance(0.5) ? 0.3 : 0,
            expiringShare: random.chance(0.3) ? 0.2 : 0,
            callMilliseconds: random.chance(0.7) ? 3000 : random.number(20...1000)
        )
        if random.chance(0.15) { load.contents.valueBytesMax = random.number(1...70) * 1000 }
        series = MapSeries(
            nodes: nodes,
            shardCount: random.chance(0.1) ? 20 : random.number(1...3),
            replicas: random.number(1...min(nodes.count, random.chance(0.8) ? 3 : 5)),
            minReplicas: 1
        )
        func pause(_ chance: Double, _ range: ClosedRange<Int>) -> ClosedRange<Int>? {
            guard random.chance(chance) else { return nil }
            let mean = random.number(range)
            return mean / 4...2 * mean
        }
        rates = Rates()
        rates.crash = pause(0.6, 300...3000)
        rates.stop = pause(0.3, 300...3000)
        rates.hang = pause(0.5, 200...3000)
        rates.suspension = pause(0.05, 500...3000)
        rates.cut = pause(0.5, 200...2000)
        rates.refusal = pause(0.2, 200...2000)
        rates.slow = pause(0.3, 300...2000)
        rates.map = pause(0.5, 150...3000)
        rates.clock = pause(0.2, 300...2000)
        rates.registry = pause(0.3, 300...2000)
        rates.recovery = pause(0.2, 200...2000)
        rates.stranger = pause(0.1, 20...500)
        network = Network.Conditions(
            delayMilliseconds: 0...UInt64(random.chance(0.7) ? 3 : random.number(3...40)),
            lossProbability: random.chance(0.3) ? Double.random(in: 0.002...0.05, using: &random) : 0,
            duplicationProbability: random.chance(0.3) ? 0.05 : 0
        )
        isLocal = random.chance(0.3)
        network.reorders = random.chance(0.4)
        for name in clients where random.chance(0.25) {
            smallestClients[name] = SmallClient(hasIDs: random.chance(0.5), isRouted: random.chance(0.5))
        }
        if random.chance(0.55) { replicatingClients = Set(clients.filter { $0 == "c1" || random.chance(0.8) }) }
        hasSmallPages = random.chance(0.3)
        if random.chance(0.05) {
            standstill = Standstill(
                startMilliseconds: UInt64(random.number(500...milliseconds - 500)),
                milliseconds: UInt64(random.number(125_000...200_000)),
                stallsCopies: random.chance(0.4)
            )
        }
        if load.contents.valueBytesMax > 0 {
            for name in nodes where random.chance(0.3) { memoryLimits[name] = random.number(500...5000) * 1000 }
        }
        if random.chance(0.7) {
            let skew = random.chance(0.5) ? 5000 : 20
            for name in nodes + (1...load.clients).map({ "c\($0)" }) {
                clocks[name] = MachineClock(
                    pace: UInt64(random.number(980...1020)),
                    offset: Int64(random.number(-skew...skew))
                )
            }
        }
        if random.chance(0.6) { addDisks(power: pause(0.7, 400...3000), trouble: pause(0.3, 400...3000)) }
        rates.twin = pause(0.3, 500...3000)
        rates.restore = pause(0.15, 300...2000)
        if random.chance(0.5) { minMembers = 1 }
        drawDurability()
        drawFaultsOfCopies()
        drawWork()
        if let count = Planning.nodeCount(seed: seed) { addPlanner(nodeCount: count) }
    }

    /// The nodes keep their records, and lose their power now and then.
    package mutating func addDisks(power: ClosedRange<Int>?, trouble: ClosedRange<Int>?) {
        hasDisks = true
        rates.power = power
        rates.disk = trouble
        // Times to live outlive a process by the wall clock.
        rates.clock = nil
    }

    package var clients: [String] { (1...load.clients).map { "c\($0)" } }
    package var shardCount: Int { series.maps[0].count }

    /// Adds a map to the series, and returns it.
    package mutating func change(_ random: inout SeededRandom) -> ShardMap {
        series.append(MapSeries.Change.allCases.randomElement(using: &random)!, &random)
        return lastMap
    }

    package var lastMap: ShardMap {
        if let map = planning?.lastMap { return map }
        let owners = series.maps.last!
        do throws(ShardMapError) {
            return try ShardMap(
                numShards: owners.count,
                hashTags: hashTags,
                minMembers: minMembers,
                nodes: Dictionary(uniqueKeysWithValues: nodes.map { ($0, NodeAddress(host: $0, port: 1)) }),
                members: Dictionary(uniqueKeysWithValues: owners.enumerated().map { ($0.offset + 1, $0.element) })
            )
        } catch { preconditionFailure("a series has valid maps: \(error)") }
    }

    /// For people: everything that was drawn before the start.
    package var lines: [String] {
        [
            "seed \(seed), \(milliseconds) ms, lease \(leaseMilliseconds) ms, \(nodes.count) nodes, \(shardCount) shards"
                + (isLocal ? ", one machine" : "") + (hasDisks ? isDurable ? ", durable" : ", logged" : "")
                + (minMembers.map { ", at least \($0) members" } ?? ""),
            "\(load)", "also \(work)\(hashTags ? ", with hash tags" : "")\(usesRedis ? " and Runs" : "")",
            "smallest clients \(smallestClients.sorted { $0.key < $1.key })",
            "replicating clients \(replicatingClients.sorted())", "\(rates)", "\(network)",
            (standstill.map { "\($0)" } ?? "no standstill") + (hasSmallPages ? ", small pages" : ""),
            "\(loopCount) loops, a flush every \(flushMilliseconds) ms, slow \(slowDisks.sorted { $0.key < $1.key })",
            "clocks \(clocks.sorted { $0.key < $1.key })",
        ]
    }
}
