package import KVHistory
package import KVMembership
import KVNode
package import KVShardMap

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

    /// A time in which no fault begins and none ends, and few calls are made. Unless it follows an outage or has an
    /// absence, it outlasts tombstones and deduplication tables.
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
        /// That node's disk hangs instead. It remains a member, so the shards continue without the absent node.
        var hasLaggingMember = false
        var absence: Absence?

        /// Its name as a fault in a trace.
        var name: String { absence != nil ? "absence" : hasRollback ? "rollback" : "standstill" }
    }

    /// One node is away during a standstill, for so long that the writes which wait for it must not be executed.
    enum Absence: Sendable, CaseIterable {
        case hang
        /// All its links are cut, and deliver their packets afterwards.
        case cutOff
        /// A firewall holds the requests to it, and delivers them afterwards. Its own requests are answered.
        case blockedPorts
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
    /// After how long `ImpatientWriter` closes its connections, or nil if the history has no such writer.
    var impatientTimeoutMilliseconds: UInt64?
    /// Copies take many pages.
    package var hasSmallPages = false
    /// `shardkv backup --follow` runs throughout the faults.
    var isFollowed = false
    /// The Redis database of a backup is first sharded with its keys.
    var shardsInPlace = false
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
    /// The population's limit of memory stays when the faults end, until all replicas serve again.
    var keepsMemoryLimit = false
    /// The faults end with a power cut of all machines, while one disk is many deletes ahead.
    var endsWithPowerCut = false
    /// In the end a node copies its shards through recurring stalls (`CopyChecker`).
    var hasStutteringCopy = false
    /// After all other checks, recoveries and tombstone purges interrupt a copy (`ResumeChecker`).
    var hasResumedCopy = false
    /// A `RepairHistory` of the same seed follows.
    var hasRepairs = false
    package var ablations: Set<Ablation> = []
    /// The trace that the history replays, or nil if the seed decides all of it.
    let trace: Trace?
    let plannedNodes: Int?
    /// The optional parts that it has.
    package private(set) var features: Set<String> = []

    /// Two of three seeds give the reference cluster: planned, durable, with tokens and three replicas of each shard.
    /// - Parameter plannedNodes: makes the cluster a planned one of this size, at least 3.
    package init(seed: UInt64, plannedNodes: Int? = nil) { self.init(seed, plannedNodes, nil) }

    /// The scenario of the trace's seed, with only the listed features.
    package init(_ trace: Trace) { self.init(trace.seed, trace.plannedNodes, trace) }

    private init(_ seed: UInt64, _ plannedNodes: Int?, _ trace: Trace?) {
        self.seed = seed
        self.plannedNodes = plannedNodes
        self.trace = trace
        let isReference = seed % 3 != 0
        var random = SeededRandom.stream("times", of: seed)
        leaseMilliseconds = isReference || random.chance(0.3) ? 500 : UInt64(random.number(150...500))
        milliseconds = random.number(isReference ? 3000...8000 : 1500...6000)
        random = .stream("load", of: seed)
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
        random = .stream("cluster", of: seed)
        nodes = (1...random.number(1...5)).map { "n\($0)" }
        series = MapSeries(
            nodes: nodes,
            shardCount: random.chance(0.1) ? 20 : random.number(1...3),
            replicas: random.number(1...min(nodes.count, random.chance(0.8) ? 3 : 5)),
            minReplicas: 1
        )
        network = Network.Conditions(delayMilliseconds: 0...3)
        hasTokens = isReference
        hasDisks = isReference || random.chance(0.6)
        // This draw decides nothing. Without it, the seeds of the committed traces would give other scenarios.
        if !isReference { _ = random.chance(0.5) }
        if !isReference, random.chance(0.5) { minMembers = 1 }
        if isReference || plannedNodes != nil || random.chance(0.1) {
            addPlanner(nodeCount: plannedNodes, isReference: isReference)
        }
        drawMachines(isReference: isReference)
        drawClients()
        drawFaults(isReference: isReference)
        drawFaultsOfOldClusters()
        drawImpatientWriter()
        drawAbsence()
        // It comes last, so that it takes no seed from another kind of standstill.
        drawRollback(hasLaggingMember: true)
        // Some callers rest during a standstill, so it must not remain without its step.
        if let name = standstill?.name, trace?.steps.contains(where: { $0.name == name }) == false { standstill = nil }
        drawRoutine()
        drawWork()
        if has("age") { drawAge() }
        if has("sizes") { drawSizes() }
        if has("slices") { drawSlices() }
        drawLimits()
        drawCopies()
        hasRepairs = has("repairs", chance: 0.25)
    }

    /// Whether the history has an optional part. A replay has exactly those that its trace lists. So whatever is new in
    /// a scenario belongs behind a new name, and then leaves the committed traces as they are.
    /// - Parameter feature: one word, which is the name of a fault only if it stands for that.
    mutating func has(_ feature: String, if isDrawn: Bool = true) -> Bool {
        guard trace?.features.contains(feature) ?? isDrawn else { return false }
        features.insert(feature)
        return true
    }

    mutating func has(_ feature: String, chance: Double) -> Bool {
        var random = stream("chance of \(feature)")
        return has(feature, if: random.chance(chance))
    }

    /// The stream for the details of a feature, which do not depend on the other features.
    func stream(_ name: String) -> SeededRandom { .stream(name, of: seed) }

    func number(_ name: String, _ range: ClosedRange<Int>) -> Int {
        var random = stream(name)
        return random.number(range)
    }

    private mutating func drawMachines(isReference: Bool) {
        if has("duplicates", chance: 0.3) { network.duplicationProbability = 0.05 }
        network.reorders = has("reordering", chance: 0.4)
        isLocal = has("oneMachine", chance: isReference ? 0 : 0.4)
        hasSmallPages = has("smallPages", chance: 0.3)
        if has("loops", chance: 0.5) { loopCount = number("loops", 2...3) }
        if has("rareFlushes", chance: 0.5) { flushMilliseconds = UInt64(number("rareFlushes", 100...500)) }
        guard has("clocks", chance: 0.7) else { return }
        var random = stream("clocks")
        for name in nodes + clients {
            let pace = UInt64(random.number(970...1030))
            clocks[name] = MachineClock(pace: pace, offset: Int64(random.number(-20...20)))
        }
    }

    private mutating func drawClients() {
        if has("largeValues", chance: 0.05) { load.contents.valueBytesMax = number("largeValues", 1...70) * 1000 }
        if has("smallestClients") {
            var random = stream("smallestClients")
            for name in clients where random.chance(0.3) {
                let ids = SmallClient.IDs.allCases.randomElement(using: &random)!
                smallestClients[name] = SmallClient(ids: ids, isRouted: random.chance(0.5))
            }
        }
        guard has("replicatingClients", chance: 0.55) else { return }
        var random = stream("replicatingClients")
        replicatingClients = Set(clients.filter { $0 == "c1" || random.chance(0.8) })
    }

    /// Gives the history a kind of fault with this chance, if that can happen in it.
    /// - Parameter pause: the range of its mean pause, in milliseconds.
    private mutating func draw(_ fault: Fault, chance: Double, pause: ClosedRange<Int>) {
        guard fault.reach <= reach, hasDisks || !fault.needsDisks, has(fault.rawValue, chance: chance) else { return }
        pauses[fault] = number(fault.rawValue, pause)
    }

    private mutating func drawFaults(isReference: Bool) {
        var random = stream("faults")
        if random.chance(isReference ? 0.82 : 0.3) { reach = random.chance(0.45) ? .oneNode : .oneDisk }
        victim = nodes.randomElement(using: &random)!
        hasLastingFaults = has("lastingFaults", chance: reach == .oneNode ? 0.4 : 0.03)
        if has("aimedFaults", chance: 2 / 3) { aimedShare = Double(number("aimedFaults", 1...2)) / 2 }
        let density = [0.06, 0.12, 0.25].randomElement(using: &random)!
        for fault in Fault.allCases where !(Fault.ofOldClusters + Fault.ofRoutine).contains(fault) {
            // Many kinds of faults come less often each, or the cluster would never serve.
            draw(fault, chance: density * fault.weight, pause: 300...Int(density * 50_000))
        }
        // A call must have the time to be late.
        if reach == .oneNode { milliseconds = max(milliseconds, 12 * Int(leaseMilliseconds)) }
        if pauses[.hostileToken] != nil { hasTokens = true }
        if pauses[.littleMemory] != nil { load.contents.valueBytesMax = number("largeValues", 1...70) * 1000 }
        guard reach > .oneNode, shardCount <= 20, has("standstill", chance: 0.1) else { return }
        random = stream("standstill")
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
        // Two of them are more likely where a checker can see their harm: late calls, and full memory.
        let factors: [Fault: Double] = [
            .noNewConnections: reach == .oneNode ? 3 : 1, .returnAfterTurnover: nodes.count == 3 ? 2 : 0.4,
        ]
        for fault in Fault.ofOldClusters {
            draw(fault, chance: 0.14 * fault.weight * factors[fault, default: 1], pause: 300...6000)
        }
        if pauses[.returnAfterTurnover] != nil {
            // The node must leave early, to be back before the faults end.
            pauses[.returnAfterTurnover] = 300
            milliseconds = max(milliseconds, 7000)
            // A real node's catch-up takes seconds, in which it holds both the old sessions and the new ones.
            draw(.slowCopies, chance: 0.9, pause: 300...300)
            hasSmallPages = has("smallPages", chance: 0.9)
        }
        drawRollback(hasLaggingMember: false)
    }

    private mutating func drawRollback(hasLaggingMember: Bool) {
        let feature: String = hasLaggingMember ? "laggingMember" : "rollback"
        guard pauses[.rolledBackDisk] != nil, reach > .oneNode, nodes.count >= 3, shardCount <= 20, standstill == nil,
            has(feature, chance: 0.25)
        else { return }
        var random = stream("rollback")
        standstill = Standstill(
            startMilliseconds: UInt64(random.number(500...1000)),
            milliseconds: UInt64(random.number(33...45)) * leaseMilliseconds,
            stallsCopies: false,
            outage: Outage.allCases.randomElement(using: &random),
            hasRollback: true,
            hasLaggingMember: hasLaggingMember
        )
    }

    private mutating func drawImpatientWriter() {
        guard shardCount <= 20, standstill == nil, has("impatient", chance: 0.5) else { return }
        impatientTimeoutMilliseconds = UInt64(max(1000, number("impatient", 0...2500)))
    }

    private mutating func drawAbsence() {
        guard shardCount <= 20, standstill == nil, has("absence", chance: 0.1) else { return }
        var random = stream("absence")
        standstill = Standstill(
            startMilliseconds: UInt64(random.number(500...milliseconds - 500)),
            milliseconds: UInt64(random.number(7000...14_000)),
            stallsCopies: false,
            absence: Absence.allCases.randomElement(using: &random)
        )
    }

    private mutating func drawRoutine() {
        for fault in Fault.ofRoutine { draw(fault, chance: 0.1 * fault.weight, pause: 1000...4000) }
        isFollowed = shardCount <= 20 && has("followed", chance: 0.15)
        shardsInPlace = pauses[.backup] != nil && has("shardingInPlace", chance: 0.4)
        // An operator who has lost the registry is likely to try a backup, or to have new hosts.
        guard let pause = pauses[.lostRegistry] else { return }
        draw(.restoredRegistry, chance: 0.4, pause: pause...pause)
        draw(.newAddress, chance: 0.37, pause: milliseconds...milliseconds)
    }

    /// Replaces the faults with one that hits a single node until the end, in a cluster with little data.
    package mutating func keepOnly(_ fault: Fault) {
        population = nil
        (keepsMemoryLimit, endsWithPowerCut, hasStutteringCopy) = (false, false, false)
        (hasResumedCopy, hasRepairs) = (false, false)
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
                + (isLocal ? ", one machine" : "") + (hasDisks ? ", durable" : "")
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
