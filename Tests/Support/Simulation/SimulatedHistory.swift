internal import KVCore
package import KVHistory
internal import KVMembership
internal import KVNode
internal import KVDiskLog
internal import KVSharding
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
        package var faults: [String: Int] = [:]
        package var recoveries: [String: Int] = [:]
        /// What the cluster did not do once all was well, or did though it must not.
        package var failures: [String] = []
        package var violations: [Violation] = []
        package var milliseconds: UInt64 = 0
        /// The longest times in which no Get, and no Set, succeeded.
        package var readGap: UInt64 = 0
        package var writeGap: UInt64 = 0
        /// From the end of all faults until every call succeeded, and until all replicas served.
        package var callsAfter: UInt64 = 0
        package var replicasAfter: UInt64 = 0
        package var events: [String] = []

        package var isGood: Bool { failures.isEmpty && violations.isEmpty }
    }

    private var scenario: Scenario
    private let isLogging: Bool

    package init(_ scenario: Scenario, isLogging: Bool = false) {
        self.scenario = scenario
        self.isLogging = isLogging
    }

    package func run() -> Report {
        let cluster = SimulatedCluster(
            seed: scenario.seed,
            shardCount: scenario.shardCount,
            hashTags: scenario.hashTags,
            network: Network(scenario.network),
            times: ReplicationTimes(lease: scenario.leaseMilliseconds),
            isLocal: scenario.isLocal,
            isLogging: isLogging
        )
        defer { cluster.stop() }
        cluster.clocks = scenario.clocks
        cluster.ablations = scenario.ablations
        cluster.memoryLimits = scenario.memoryLimits
        cluster.hasDisks = scenario.hasDisks
        cluster.isDurableByDefault = scenario.isDurable
        cluster.loopCount = scenario.loopCount
        (cluster.flushMilliseconds, cluster.slowDisks) = (scenario.flushMilliseconds, scenario.slowDisks)
        cluster.maxCopyPageBytes = scenario.hasSmallPages ? 1 : nil
        for line in scenario.lines { cluster.log(line) }
        let copies = CopyCheckers(scenario, cluster)
        let planned = PlannedFaults(scenario, cluster)
        if planned?.beginCluster() == nil {
            cluster.publish(scenario.lastMap)
            for name in scenario.nodes { cluster.start(name) }
        }
        cluster.run(milliseconds: 2 * scenario.leaseMilliseconds)
        let clients = scenario.clients.map { name -> any StoreClient in
            if let kind = scenario.smallestClients[name] {
                return SmallestClient(name, kind, cluster: cluster, nodes: scenario.nodes)
            }
            let replicates = scenario.replicatingClients.contains(name)
            return LibraryClient(
                name,
                cluster: cluster,
                map: cluster.map ?? scenario.lastMap,
                replicatesWrites: replicates
            )
        }
        let load = SimulatedLoad(scenario, cluster, clients)
        let faults = Faults(scenario, cluster)
        let calls = SimulatedCalls(scenario, cluster)
        load.start()
        calls.start()
        faults.start()
        copies.start()
        planned?.start()
        if let standstill = scenario.standstill { run(through: standstill, cluster, load, faults) }
        cluster.run(milliseconds: UInt64(scenario.milliseconds) - (scenario.standstill?.startMilliseconds ?? 0))
        copies.heal()
        faults.heal()
        planned?.heal()
        var report = Report(scenario: faults.scenario)
        report.readGap = load.counts.readGap
        report.writeGap = load.counts.writeGap
        report.faults = faults.counts.merging(planned?.counts ?? [:], uniquingKeysWith: +)
        if scenario.sickness != nil { report.faults["sick node"] = 1 }
        if scenario.hasOperator { report.faults["operator, and a lost machine"] = 1 }
        if scenario.unmountMilliseconds != nil { report.faults["start without volumes"] = 1 }
        calls.stop()
        recover(cluster, load, clients, &report)
        report.failures += calls.finish(report.scenario.lastMap)
        report.failures =
            copies.failures(report.scenario.lastMap, isSettled: report.replicasAfter > 0) + report.failures
        report.recoveries = copies.recoveries
        evaluate(cluster, load.operations + calls.operations(beside: load.operations), load, &report)
        return report
    }

    private func run(
        through standstill: Scenario.Standstill,
        _ cluster: SimulatedCluster,
        _ load: SimulatedLoad,
        _ faults: Faults
    ) {
        cluster.run(milliseconds: standstill.startMilliseconds - 500)
        if standstill.stallsCopies {
            cluster.network.holds = { $0.isAnswer && $0.method == .getShardContents }
            if standstill.milliseconds % 2 == 0 { cluster.copyTimeoutMilliseconds = standstill.milliseconds + 600 }
        }
        cluster.run(milliseconds: 500)
        cluster.copyTimeoutMilliseconds = nil
        if let outage = standstill.outage { faults.begin(outage) }
        faults.standStill(standstill.milliseconds)
        load.rest(standstill.milliseconds)
        cluster.run(milliseconds: standstill.milliseconds)
        cluster.release()
    }

    /// All is well: within some leases every call succeeds, and in the end all replicas are there and equal.
    private func recover(
        _ cluster: SimulatedCluster,
        _ load: SimulatedLoad,
        _ clients: [any StoreClient],
        _ report: inout Report
    ) {
        let lease = scenario.leaseMilliseconds
        let healedAt = cluster.now
        // A node tries a full disk every 5 s, whatever the lease is.
        _ = cluster.run(atMost: 5500) { cluster.processes.values.allSatisfy { $0.log?.state.reason == nil } }
        cluster.run(milliseconds: 10 * lease)
        load.stop()
        // A call that began under faults may still fail.
        _ = cluster.run(atMost: 10_000) { load.underWay == 0 }
        report.failures += probe(cluster, load, clients)
        // R8 drops a replica unless two heartbeats in a row are answered within half a lease.
        cluster.network.conditions.delayMilliseconds = cluster.network.conditions.delayMilliseconds
            .clamped(to: 0...lease / 16)
        if scenario.planning != nil { report.failures += cluster.bringPlannerToRest() }
        report.scenario.planning?.lastMap = cluster.map
        let map = report.scenario.lastMap
        // A node that was dropped more than once waits before it joins again.
        if cluster.run(atMost: 200 * lease, until: { cluster.isSettled(map) }) {
            report.replicasAfter = cluster.now - healedAt
            cluster.run(milliseconds: 2 * lease)
            // A replica may just have been dropped.
            _ = cluster.run(atMost: 200 * lease) { cluster.isSettled(map) }
            report.failures += differences(cluster, map)
        } else {
            report.failures.append("not all replicas serve: \(unsettled(cluster, map))")
        }
    }

    /// A Set and a Get of every key by every client.
    private func probe(_ cluster: SimulatedCluster, _ load: SimulatedLoad, _ clients: [any StoreClient]) -> [String] {
        let before = load.counts
        for client in clients {
            for number in 0..<scenario.load.contents.keyCount {
                let key = scenario.key(number)
                let name = "\(client.name).probe"
                load.write(client, name, key) { load.read(client, name, key) { _ in } }
            }
        }
        _ = cluster.run(atMost: 10_000) { load.underWay == 0 }
        let (reads, writes) = (
            load.counts.failedReads - before.failedReads,
            load.counts.failedWrites + load.counts.unknownWrites - before.failedWrites - before.unknownWrites
        )
        return reads + writes == 0 ? [] : ["\(reads) Gets and \(writes) Sets fail though all is well"]
    }

    private func unsettled(_ cluster: SimulatedCluster, _ map: ShardMap) -> String {
        map.shards.compactMap { shard in
            let states = scenario.nodes.map {
                "\($0) \((cluster.processes[$0]?.node.state(of: shard)).map { "\($0)" } ?? "down")"
            }
            let owners = map.members(of: shard)
            let isWrong = scenario.nodes.contains { name in
                cluster.processes[name]?.node.state(of: shard) != (owners.contains(name) ? .serving : .absent)
            }
            return isWrong ? "shard \(shard) of \(owners): \(states.joined(separator: ", "))" : nil
        }.joined(separator: "; ")
    }

    /// Shards whose replicas do not have the same values.
    private func differences(_ cluster: SimulatedCluster, _ map: ShardMap) -> [String] {
        map.shards.compactMap { shard in
            let copies = map.members(of: shard).map { (name: $0, values: cluster.contents(of: shard, on: $0)) }
            guard let first = copies.first, let other = copies.first(where: { $0.values != first.values }) else {
                return nil
            }
            let keys = Set(first.values.keys).union(other.values.keys).filter { first.values[$0] != other.values[$0] }
            let names = keys.map { String(decoding: $0, as: UTF8.self) }.sorted()
            return "replicas of shard \(shard) differ on \(first.name) and \(other.name): \(names)"
        }
    }

    private func evaluate(
        _ cluster: SimulatedCluster,
        _ operations: [Operation],
        _ load: SimulatedLoad,
        _ report: inout Report
    ) {
        var history = History()
        history.hashTags = scenario.hashTags
        history.operations = operations
        history.shardCount = scenario.shardCount
        history.losses = cluster.losses
        history.expiryTolerance.lateMilliseconds = 100 + 10 * scenario.network.delayMilliseconds.upperBound
        history.expiryTolerance.lateValues = cluster.lateValues
        report.violations = history.violations()
        report.failures += cluster.faults
        report.operations = load.counts.reads + load.counts.writes
        report.unknownWrites = load.counts.unknownWrites
        report.failedCalls = load.counts.failedReads + load.counts.failedWrites
        report.losses = cluster.losses.count { $0.remains != .all }
        report.views = cluster.viewCount
        report.milliseconds = cluster.now - SimulatedCluster.beginning
        report.events = cluster.events
    }
}
