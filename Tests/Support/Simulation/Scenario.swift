internal import KVDiskLog
package import KVHistory
package import KVMembership
import KVNode
package import KVSharding

/// What a history is about: all of it follows from the seed. Each history draws its own subset of the faults, so
/// that what only happens where something else does not is found too.
package struct Scenario: Sendable {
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
        /// How it assigns ids to its writes.
        package enum IDs: Sendable, CaseIterable {
            case withoutIDs, callIDs, requestIDs
        }

        package var ids: IDs
        /// It comes through the gRPC port.
        package var isRouted: Bool
    }

    /// A time in which no fault begins and none ends, and few calls are made. Unless it follows an outage, it outlasts
    /// tombstones and deduplication tables.
    package struct Standstill: Sendable {
        /// When it begins, from the begin of the faults.
        package var startMilliseconds: UInt64
        package var milliseconds: UInt64
        /// Copies get no page from a moment before it until its end. Half of them then get their old pages.
        package var stallsCopies: Bool
        /// What happens just before it.
        package var outage: Outage?
        /// Before the outage one node is stopped for maintenance, and during it a disk is replaced by its snapshot.
        var hasRollback = false
    }

    /// All machines lose their power, and one node then stays away for longer than a durable cluster waits.
    package enum Outage: Sendable, CaseIterable {
        case staysDown
        /// It starts again, but reaches no other node.
        case restartsCutOff
        /// It keeps its power, and reaches no other node.
        case runsCutOff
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
    /// The mean time between two faults of each kind that was drawn, in milliseconds.
    package var pauses: [Fault: Int] = [:]
    package var reach = Fault.Reach.everything
    /// The node that gets the faults which the reach confines to one node.
    package var victim = "n1"
    /// Each fault happens once, and lasts until the end.
    package var hasLastingFaults = false
    /// The share of the faults that wait for a step of the protocol.
    package var aimedShare = 0.0
    /// Clients need tokens.
    package var hasTokens = false
    package var network: Network.Conditions
    package var clocks: [String: MachineClock] = [:]
    /// All nodes are on one machine.
    package var isLocal = false
    /// The nodes keep their records on disks.
    package var hasDisks = false
    /// Where there are disks, the cluster's level is `durable`, and not `logged`.
    package var isDurable = true
    /// The time between two flushes that no write has asked for. 0 = each tick flushes.
    package var flushMilliseconds: UInt64 = 0
    /// How many event loops each node has.
    package var loopCount = 1
    package var series: MapSeries
    /// The maps' minimum of members, or nil for the default.
    package var minMembers: Int?
    /// The planner's parameters, or nil if a fixed series of maps places the shards.
    package var planning: Planning?
    package var hashTags = false
    /// The keys belong to a Redis database, and its commands read and write them beside the other calls.
    package var usesRedis = false
    /// The longest pause between two rounds of each kind of `work`.
    var workPauseMilliseconds = 200
    package var work: [Work] = []
    /// The load stops when the faults do, so that no later write makes up for a change that a watcher has missed.
    var loadEndsWithFaults = false
    var thresholds = Thresholds()
    var age = Age()
    var population: Population?
    /// The cluster's format, and when an operator raises it, from the begin of the faults.
    package var format = DataFormat.newest
    var upgradeMilliseconds: UInt64?
    package var ablations: Set<Ablation> = []

    /// Two of three seeds give the reference cluster: planned, durable, with tokens and three replicas of each shard.
    /// - Parameter plannedNodes: makes the cluster a planned one of this size, at least 3.
    package init(seed: UInt64, plannedNodes: Int? = nil) {
        self.seed = seed
        var random = SeededRandom.stream(1, of: seed)
        let isReference = seed % 3 != 0
        leaseMilliseconds = isReference || random.chance(0.3) ? 500 : UInt64(random.number(150...500))
        milliseconds = random.number(isReference ? 3000...8000 : 1500...6000)
        nodes = (1...random.number(1...5)).map { "n\($0)" }
        load = Load(
            clients: random.number(1...3),
            callersPerClient: random.number(1...3),
            pauseMilliseconds: random.number(isReference ? 10...120 : 2...60),
            contents: Contents(keyCount: random.number(1...8)),
            readShare: random.chance(0.8) ? 0.5 : 0.1,
            deleteShare: random.chance(0.7) ? 0.2 : 0,
            conditionalShare: random.chance(0.5) ? 0.3 : 0,
            expiringShare: [0, 0, 0.2, 0.9].randomElement(using: &random)!,
            callMilliseconds: random.chance(0.7) ? 3000 : random.number(20...1000)
        )
        if random.chance(0.05) { load.contents.valueBytesMax = random.number(1...70) * 1000 }
        series = MapSeries(
            nodes: nodes,
            shardCount: random.chance(0.1) ? 20 : random.number(1...3),
            replicas: random.number(1...min(nodes.count, random.chance(0.8) ? 3 : 5)),
            minReplicas: 1
        )
        network = Network.Conditions(delayMilliseconds: 0...3, duplicationProbability: random.chance(0.3) ? 0.05 : 0)
        network.reorders = random.chance(0.4)
        isLocal = !isReference && random.chance(0.4)
        hasTokens = isReference
        hasDisks = isReference || random.chance(0.6)
        isDurable = isReference || random.chance(0.5)
        if !isReference, random.chance(0.5) { minMembers = 1 }
        hasSmallPages = random.chance(0.3)
        loopCount = random.chance(0.5) ? 1 : random.number(2...3)
        if random.chance(0.5) { flushMilliseconds = UInt64(random.number(100...500)) }
        for name in clients where random.chance(0.3) {
            let ids = SmallClient.IDs.allCases.randomElement(using: &random)!
            smallestClients[name] = SmallClient(ids: ids, isRouted: random.chance(0.5))
        }
        if random.chance(0.55) { replicatingClients = Set(clients.filter { $0 == "c1" || random.chance(0.8) }) }
        if isReference || plannedNodes != nil || random.chance(0.1) {
            addPlanner(nodeCount: plannedNodes, isReference: isReference)
        }
        if random.chance(0.7) {
            for name in nodes + clients {
                let pace = UInt64(random.number(970...1030))
                clocks[name] = MachineClock(pace: pace, offset: Int64(random.number(-20...20)))
            }
        }
        drawFaults(isReference: isReference)
        drawFaultsOfOldClusters()
        drawRoutine()
        drawWork()
        drawAge()
        drawSizes()
        drawSlices()
        drawFormat()
    }

    private mutating func drawFormat() {
        var random = SeededRandom.stream(61, of: seed)
        guard random.chance(0.25) else { return }
        format = DataFormat.oldest
        if random.chance(0.5) { upgradeMilliseconds = UInt64(random.number(1...milliseconds)) }
    }

    private mutating func drawFaults(isReference: Bool) {
        var random = SeededRandom.stream(40, of: seed)
        if random.chance(isReference ? 0.82 : 0.3) { reach = random.chance(0.45) ? .oneNode : .oneDisk }
        victim = nodes.randomElement(using: &random)!
        hasLastingFaults = random.chance(reach == .oneNode ? 0.4 : 0.03)
        aimedShare = [0, 0.5, 1].randomElement(using: &random)!
        let density = [0.06, 0.12, 0.25].randomElement(using: &random)!
        for fault in Fault.allCases where !(Fault.ofOldClusters + Fault.ofRoutine).contains(fault) {
            guard random.chance(density * fault.weight) else { continue }
            guard fault.reach <= reach, hasDisks || !fault.needsDisks else { continue }
            // Many kinds of faults come less often each, or the cluster would never serve.
            pauses[fault] = random.number(300...Int(density * 50_000))
        }
        // A call must have the time to be late.
        if reach == .oneNode { milliseconds = max(milliseconds, 12 * Int(leaseMilliseconds)) }
        if pauses[.hostileToken] != nil { hasTokens = true }
        if pauses[.littleMemory] != nil { load.contents.valueBytesMax = random.number(1...70) * 1000 }
        guard reach > .oneNode, shardCount <= 20, random.chance(0.1) else { return }
        let outage = hasDisks && random.chance(0.6) ? Outage.allCases.randomElement(using: &random) : nil
        standstill = Standstill(
            startMilliseconds: UInt64(random.number(500...milliseconds - 500)),
            milliseconds: outage == nil
                ? UInt64(random.number(125_000...200_000)) : UInt64(random.number(33...45)) * leaseMilliseconds,
            stallsCopies: outage == nil && random.chance(0.4),
            outage: outage
        )
    }

    private mutating func drawFaultsOfOldClusters() {
        var random = SeededRandom.stream(42, of: seed)
        // Two of them are more likely where a checker can see their harm: late calls, and full memory.
        let factors: [Fault: Double] = [
            .noNewConnections: reach == .oneNode ? 3 : 1, .returnAfterTurnover: nodes.count == 3 ? 2 : 0.4,
        ]
        for fault in Fault.ofOldClusters where random.chance(0.14 * fault.weight * factors[fault, default: 1]) {
            if fault.reach <= reach, hasDisks || !fault.needsDisks { pauses[fault] = random.number(300...6000) }
        }
        if pauses[.returnAfterTurnover] != nil {
            // The node must leave early, to be back before the faults end.
            pauses[.returnAfterTurnover] = 300
            milliseconds = max(milliseconds, 7000)
        }
        guard pauses[.rolledBackDisk] != nil, reach > .oneNode, nodes.count >= 3, shardCount <= 20, standstill == nil,
            random.chance(0.25)
        else { return }
        standstill = Standstill(
            startMilliseconds: UInt64(random.number(500...1000)),
            milliseconds: UInt64(random.number(33...45)) * leaseMilliseconds,
            stallsCopies: false,
            outage: Outage.allCases.randomElement(using: &random),
            hasRollback: true
        )
    }

    private mutating func drawRoutine() {
        var random = SeededRandom.stream(47, of: seed)
        for fault in Fault.ofRoutine where random.chance(0.1 * fault.weight) {
            if fault.reach <= reach, hasDisks || !fault.needsDisks { pauses[fault] = random.number(1000...4000) }
        }
        // An operator who has lost the registry is likely to try a backup, or to have new hosts.
        if let pause = pauses[.lostRegistry], random.chance(0.3) { pauses[.restoredRegistry] = pause }
        if pauses[.lostRegistry] != nil, random.chance(0.3) { pauses[.newAddress] = milliseconds }
    }

    /// Replaces the faults with one that hits a single node until the end, in a cluster with little data.
    package mutating func keepOnly(_ fault: Fault) {
        population = nil
        thresholds = Thresholds()
        (pauses, reach, hasLastingFaults, standstill, milliseconds) = ([fault: 200], .oneNode, true, nil, 5000)
    }

    package var faults: [Fault] { Fault.allCases.filter { pauses[$0] != nil } }
    package var clients: [String] { (1...load.clients).map { "c\($0)" } }
    package var shardCount: Int { series.maps[0].count }

    /// Adds a map to the series, and returns it.
    package mutating func change(_ random: inout SeededRandom) -> ShardMap {
        series.append(MapSeries.Change.allCases.randomElement(using: &random)!, &random)
        return lastMap
    }

    package var lastMap: ShardMap {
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
                + ", format \(format)"
                + (isLocal ? ", one machine" : "") + (hasDisks ? isDurable ? ", durable" : ", logged" : "")
                + (minMembers.map { ", at least \($0) members" } ?? ""),
            "\(load)", "also \(work)\(hashTags ? ", with hash tags" : "")\(usesRedis ? " and Redis" : "")",
            "smallest clients \(smallestClients.sorted { $0.key < $1.key })",
            "replicating clients \(replicatingClients.sorted())", "\(network)",
            "\(hasLastingFaults ? "lasting " : "")faults \(faults.map(\.rawValue)), reach \(reach), victim \(victim)",
            (standstill.map { "\($0)" } ?? "no standstill") + (hasSmallPages ? ", small pages" : ""),
            "\(thresholds)", "\(age)", population.map { "\($0)" } ?? "no population",
            "\(loopCount) loops, a flush every \(flushMilliseconds) ms",
            "clocks \(clocks.sorted { $0.key < $1.key })",
        ]
    }
}
