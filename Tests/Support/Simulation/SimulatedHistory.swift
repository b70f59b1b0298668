internal import KVCore
internal import KVHistory
internal import KVMembership
internal import KVNode
internal import KVShardMap
internal import KVStorage
internal import KVWire

/// One history from a seed: a cluster under load and faults, mended, and checked.
package struct SimulatedHistory: Sendable {
    /// What came of it.
    package struct Report: Sendable {
        package var scenario: Scenario
        package var operations = 0
        package var unknownWrites = 0
        package var failedCalls = 0
        package var losses = 0
        package var views = 0
        package var faults: [Fault: Int] = [:]
        package var recoveries: [String: Int] = [:]
        /// The faults stayed within those that the reference cluster tolerates.
        package var isTolerated = false
        /// How often each promise was checked.
        package var checks: [Promise: Int] = [:]
        package var findings: [Finding] = []
        /// How many segments the processes that run in the end have split.
        package var splits = 0
        /// How much of its limit the fullest node used when the faults began, if a population sets the limit.
        package var memoryPercent: Int?
        package var milliseconds: UInt64 = 0
        /// The longest times in which no Get, and no Set, succeeded.
        package var readGap: UInt64 = 0
        package var writeGap: UInt64 = 0
        /// From the end of all faults until all replicas served.
        package var replicasAfter: UInt64 = 0
        package var events: [String] = []
        /// Replays the history.
        package var trace = Trace()
    }

    /// What an observer learns while the history runs. It can so rebuild the trace of one that crashes or hangs.
    package enum Event {
        /// The trace has no steps yet.
        case begin(Trace)
        case step(Trace.Step)
        /// Simulated time passes. The faults end at `end`, or will last at most that long before the next pulse.
        case pulse(end: UInt64)
        case finding(Finding)
        /// What a step does, if the history `isLogging`.
        case log(Trace.Step, time: UInt64, String)
    }

    private let scenario: Scenario
    private let isLogging: Bool

    package init(_ scenario: Scenario, isLogging: Bool = false) {
        self.scenario = scenario
        self.isLogging = isLogging
    }

    /// - Parameter prepare: lets a scripted test change the cluster before its start, in a way that no scenario does.
    package func run(observer: ((Event) -> Void)? = nil, prepare: (SimulatedCluster) -> Void = { _ in }) -> Report {
        let cluster = SimulatedCluster(
            seed: scenario.seed,
            shardCount: scenario.shardCount,
            hashTags: scenario.hashTags,
            network: Network(scenario.network),
            times: ReplicationTimes(lease: scenario.leaseMilliseconds),
            isLocal: scenario.isLocal,
            isLogging: isLogging,
            beginning: scenario.age.milliseconds,
            registryRevision: scenario.age.registryRevision
        )
        defer { cluster.stop() }
        cluster.steps.follow(scenario, observer: observer)
        cluster.clocks = scenario.clocks
        cluster.ablations = scenario.ablations
        cluster.hasDisks = scenario.hasDisks
        (cluster.hasTokens, cluster.loopCount) = (scenario.hasTokens, scenario.loopCount)
        cluster.flushMilliseconds = scenario.flushMilliseconds
        cluster.maxCopyPageBytes = scenario.hasSmallPages ? scenario.thresholds.copyPageBytes : nil
        cluster.thresholds = scenario.thresholds
        for name in scenario.nodes { cluster.memoryLimits[name] = scenario.population?.limitBytes }
        prepare(cluster)
        if isLogging { for line in scenario.lines { cluster.log(line) } }
        return run(cluster)
    }

    private func run(_ cluster: SimulatedCluster) -> Report {
        let checkers = Checkers(scenario, cluster)
        let faults = Faults(scenario, cluster, checkers)
        let steps = cluster.steps
        steps.prepare("start", faults.person.placement.startCluster)
        // The promises of progress begin when the nodes have forgotten that they missed each other at their start.
        cluster.run(milliseconds: (scenario.reach == .oneNode ? 4 : 2) * scenario.leaseMilliseconds)
        let population = SimulatedPopulation(scenario, cluster)
        population?.grow()
        let usedBytes = cluster.processes.values.map(\.node.pool.allocatedBytes).max() ?? 0
        if scenario.reach > .oneNode { faults.schedule.hold([.cluster], for: 0) {} }
        steps.beginFaults()
        let clients = scenario.clients.map { client($0, of: cluster) }
        let (load, calls) = (SimulatedLoad(scenario, cluster, clients), SimulatedCalls(scenario, cluster))
        defer { calls.forget() }
        population?.start()
        load.start()
        calls.start()
        faults.start(population)
        checkers.progress.start()
        checkers.commits.start()
        checkers.waits.start()
        if let timeout = scenario.impatientTimeoutMilliseconds {
            let writer = ImpatientWriter(cluster, usesRedis: calls.redisClients != nil)
            cluster.onHang = { writer.writeEachKind(at: $0, timeoutMilliseconds: timeout) }
        }
        if let standstill = scenario.standstill {
            let writer = standstill.absence == nil ? nil : LateWriter(cluster, redis: calls.redisClients)
            steps.once(standstill.name) { run(through: standstill, cluster, load, faults, writer) }
        }
        let drawnRest = UInt64(scenario.milliseconds) - (scenario.standstill?.startMilliseconds ?? 0)
        cluster.run(milliseconds: scenario.trace.map { $0.end - min($0.end, steps.elapsed) } ?? drawnRest)
        steps.endFaults()
        cluster.onHang = nil
        checkers.progress.stop()
        population?.stop()
        if scenario.endsWithPowerCut { faults.healAndCutPower() }
        if scenario.pauses[.lostHost] != nil { faults.injectOnce(.lostHost) }
        faults.heal()

        var report = Report(scenario: scenario)
        (report.readGap, report.writeGap) = (load.counts.readGap, load.counts.writeGap)
        let longestDelay = cluster.network.conditions.delayMilliseconds.upperBound
        calls.stop()
        let probe = Probe(scenario, cluster, checkers.verdict)
        let ending = ConvergenceChecker(
            scenario: scenario,
            cluster: cluster,
            checkers: checkers,
            load: load,
            calls: calls,
            probe: probe
        )
        let settledAfter = ending.check(clients, person: faults.person)
        let map = cluster.map ?? scenario.lastMap
        checkers.verdict.report(.wrongAnswer, calls.finish(map))
        for shard in map.shards {
            let member = settledAfter == nil ? nil : map.members(of: shard).first
            checkers[shard].finish(contents: member.map { cluster.contents(of: shard, on: $0) })
        }
        if settledAfter != nil, probe.random.chance(0.3) {
            DrainChecker(probe: probe, verdict: checkers.verdict).check()
        }
        checkers.verdict.report(.unhealed, cluster.faults)
        checkAnswers(load, calls, cluster, checkers, longestDelay: longestDelay)
        if scenario.hasResumedCopy, settledAfter != nil {
            steps.prepare("resumed copy") { ResumeChecker(probe: probe, checkers: checkers)?.check() }
        }
        let repairs = scenario.hasRepairs ? runRepairs() : Report(scenario: scenario)
        if let count = repairs.checks[.repairs] { checkers.verdict.count(.repairs, times: count) }
        for finding in repairs.findings { checkers.verdict.report(finding.symptom, finding.text) }

        report.replicasAfter = settledAfter ?? 0
        (report.faults, report.isTolerated) = (checkers.ledger.counts, checkers.ledger.isTolerated)
        (report.checks, report.findings) = (checkers.verdict.checks, checkers.verdict.findings)
        report.splits = cluster.processes.values.reduce(0) { $0 + $1.node.pool.splitCount }
        report.memoryPercent = scenario.population?.limitBytes.map { 100 * usedBytes / $0 }
        report.recoveries = checkers.recoveries
        report.operations = load.counts.reads + load.counts.writes
        report.unknownWrites = load.counts.unknownWrites
        report.failedCalls = load.counts.failedReads + load.counts.failedWrites
        report.losses = cluster.losses.count { $0.remains != .all } - cluster.invisibleLosses.count
        report.views = cluster.viewCount
        report.milliseconds = cluster.awake - cluster.beginning
        report.events = cluster.events + repairs.events
        report.trace = steps.trace
        return report
    }

    /// Runs only the scenario's `RepairHistory`.
    package func runRepairs() -> Report {
        let history = RepairHistory(seed: scenario.seed, ablations: scenario.ablations, isLogging: isLogging)
        history.run()
        return Report(
            scenario: scenario,
            checks: [.repairs: history.repairCount],
            findings: history.findings,
            events: history.events
        )
    }

    private func client(_ name: String, of cluster: SimulatedCluster) -> any StoreClient {
        if let kind = scenario.smallestClients[name] {
            return SmallestClient(name, kind, cluster: cluster, nodes: scenario.nodes)
        }
        let replicates = scenario.replicatingClients.contains(name)
        return LibraryClient(name, cluster: cluster, map: cluster.map ?? scenario.lastMap, replicatesWrites: replicates)
    }

    private func run(
        through standstill: Scenario.Standstill,
        _ cluster: SimulatedCluster,
        _ load: SimulatedLoad,
        _ faults: Faults,
        _ writer: LateWriter?
    ) {
        cluster.run(milliseconds: standstill.startMilliseconds - 500)
        // These writes open the connections in which the later ones wait.
        writer?.writeEachKind(at: scenario.nodes)
        var releaseCopies = {}
        if standstill.stallsCopies {
            faults.schedule.ledger.begin([.cluster])
            releaseCopies = faults.network.filter { $0.isAnswer && $0.method == .getShardContents }
            if standstill.milliseconds % 2 == 0 { cluster.copyTimeoutMilliseconds = standstill.milliseconds + 600 }
        }
        cluster.run(milliseconds: 500)
        cluster.copyTimeoutMilliseconds = nil
        if let outage = standstill.outage { faults.begin(outage) }
        if let absence = standstill.absence { faults.begin(absence) }
        writer?.writeEachKind(at: scenario.nodes)
        faults.schedule.standStill(standstill.milliseconds)
        load.rest(standstill.milliseconds)
        cluster.run(milliseconds: standstill.milliseconds)
        releaseCopies()
    }

    /// Checks what the callers saw. The recoveries of a durable shard explain nothing: no caller may notice them.
    private func checkAnswers(
        _ load: SimulatedLoad,
        _ calls: SimulatedCalls,
        _ cluster: SimulatedCluster,
        _ checkers: Checkers,
        longestDelay: UInt64
    ) {
        let (ledger, verdict) = (checkers.ledger, checkers.verdict)
        let keepsDeadlines = ledger.promisesDeadlines && !verdict.has(.earlyExpiry)
        var history = History()
        (history.hashTags, history.shardCount) = (scenario.hashTags, scenario.shardCount)
        history.expiryTolerance.lateMilliseconds = 100 + 10 * longestDelay
        history.expiryTolerance.lateValues = cluster.lateValues
        if !keepsDeadlines { history.expiryTolerance.earlyMilliseconds = 1 << 40 }
        if scenario.hasDisks {
            history.expiryTolerance.lateMilliseconds += checkers.clocks.lateness(by: ledger)
            for write in load.operations + calls.operations(beside: [], losses: [], keepsDeadlines: keepsDeadlines) {
                let lateness = checkers.clocks.lateness(of: write)
                if lateness > 0, let value = write.value {
                    history.expiryTolerance.lateValues[value, default: 0] += lateness
                }
            }
        }
        func violations(_ losses: [Loss]) -> [String] {
            let others = calls.operations(beside: load.operations, losses: losses, keepsDeadlines: keepsDeadlines)
            (history.operations, history.losses) = (load.operations + others, losses)
            return history.violations().map(\.description)
                + calls.violations(losses: losses, keepsDeadlines: keepsDeadlines)
        }
        var visible = cluster.losses
        for index in cluster.invisibleLosses { visible[index].remains = .all }
        let found = violations(visible)
        verdict.count(.linearizability, times: history.operations.count)
        if found.isEmpty { return }
        // The further checks only name the symptom.
        if violations(cluster.losses).isEmpty { return verdict.report(.undoneRead, found) }
        let lastRecovery = scenario.hasDisks ? cluster.losses.map(\.span.end).max() ?? 0 : 0
        for operation in load.operations where operation.span.begin < lastRecovery {
            if case .write(let value?, _) = operation.action { history.expiryTolerance.lateValues[value] = 1 << 40 }
        }
        verdict.report(violations(visible).isEmpty ? .lateExpiryAfterRecovery : .wrongAnswer, found)
    }
}
