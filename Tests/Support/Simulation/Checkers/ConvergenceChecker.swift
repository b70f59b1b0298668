internal import KVCore
internal import KVDiskLog
internal import KVHistory
internal import KVMetadata
internal import KVNode
internal import KVShardMap
internal import KVWire

/// Checks a cluster whose faults have ended: within some leases every call succeeds, and in the end all replicas are
/// there and equal.
struct ConvergenceChecker {
    let scenario: Scenario
    let cluster: SimulatedCluster
    let checkers: Checkers
    let load: SimulatedLoad
    let calls: SimulatedCalls
    let probe: Probe

    private var lease: UInt64 { scenario.leaseMilliseconds }

    /// - Returns: after how many milliseconds all replicas served, or nil if they never did.
    func check(_ clients: [any StoreClient], person: SimulatedOperator) -> UInt64? {
        let healedAt = cluster.now
        checkers.verdict.count(.convergence)
        // R8 drops a replica unless two heartbeats in a row are answered within half a lease.
        cluster.network.conditions.delayMilliseconds = cluster.network.conditions.delayMilliseconds
            .clamped(to: 0...lease / 16)
        cluster.after(scenario.loadEndsWithFaults ? 0 : 4 * lease, load.stop)
        if cluster.lostHost != nil { checkRecoveryWithoutHost(person) }
        // A node tries a full disk every 5 s, whatever the lease is.
        _ = cluster.run(atMost: 5500) { cluster.processes.values.allSatisfy { $0.log?.state.reason == nil } }
        let start = cluster.now
        cluster.run(milliseconds: 3 * lease)
        // With small pages, a copy takes a round trip for each record. That is a fault too if calls wait for the copy.
        let pageBytes = cluster.maxCopyPageBytes
        if awaitedCopyAdvances(within: lease) { cluster.maxCopyPageBytes = nil }
        while cluster.now < min(max(start, person.lastRepair) + 10 * lease, start + 100 * lease) {
            person.repair()
            cluster.run(milliseconds: lease)
        }
        // A call that began under faults may still fail.
        _ = cluster.run(atMost: 10_000) { load.underWay == 0 }
        var failures = callEveryKey(clients, mayWrite: false)
        // A write would hide a change that a watcher has missed.
        for watcher in calls.watchers { watcher.checkCopy(checkers) }
        failures += callEveryKey(clients, mayWrite: true)
        cluster.maxCopyPageBytes = pageBytes
        defer { checkers.verdict.report(.unhealed, failures) }
        if scenario.planning != nil { failures += cluster.bringPlannerToRest() }
        let map = cluster.map ?? scenario.lastMap
        guard settle(map) else {
            failures.append("not all replicas serve: \(unsettled(map).prefix(400))")
            return nil
        }
        let settledAfter = cluster.now - healedAt
        cluster.liftMemoryLimits()
        checkWaits()
        BurstChecker(scenario: scenario, cluster: cluster, checkers: checkers).check()
        person.review()
        // Replicas can be compared only when no primary deletes pages any more.
        calls.finishRedis(map)
        // A replica may just have been dropped.
        if scenario.planning == nil { cluster.run(milliseconds: 2 * lease) }
        if settle(map) { failures += differences(map) }
        if scenario.hasStutteringCopy, CopyChecker(probe: probe, checkers: checkers).check(map) {
            failures += differences(map)
        }
        StoreChecker(scenario: scenario, cluster: cluster, verdict: checkers.verdict).check()
        return settledAfter
    }

    /// Lets time pass, and returns whether a shard stays below its minimum while a joining replica gains keys.
    private func awaitedCopyAdvances(within milliseconds: UInt64) -> Bool {
        func keyCount(of shard: Int, on node: String) -> UInt64 {
            cluster.processes[node]?.node.status(now: .zero).shards.first { $0.shard == shard }?.keys ?? 0
        }
        let copies = cluster.views.filter(\.value.hasTooFewMembers).flatMap { shard, view in
            view.joining.map { (shard: shard, node: $0.node, keys: keyCount(of: shard, on: $0.node)) }
        }
        cluster.run(milliseconds: milliseconds)
        return copies.contains { shard, node, keys in
            cluster.views[shard]?.hasTooFewMembers == true && keyCount(of: shard, on: node) > keys
        }
    }

    /// Checks the promises that are about time, and so need a healthy cluster.
    private func checkWaits() {
        if scenario.work.contains(.watch) {
            ExpiryChecker(probe: probe).check()
            ChangeChecker(probe: probe).check()
        }
        // The ids that nodes assign need most clocks to be right.
        guard checkers.ledger.hasCorrectClocks else { return }
        if scenario.work.contains(.lock) {
            LockHandoffChecker(probe: probe).check()
            AbandonedLockChecker(probe: probe).check()
        }
        if let clients = calls.redisClients { SubscriberCountChecker(probe: probe, clients: clients).check() }
    }

    /// A node that was dropped more than once waits before it joins again.
    private func settle(_ map: ShardMap) -> Bool { cluster.run(atMost: 200 * lease) { cluster.isSettled(map) } }

    /// The shards give a silent node 30 leases, and then resume without it. Afterwards a new machine takes its place.
    private func checkRecoveryWithoutHost(_ person: SimulatedOperator) {
        var waiting = (1...scenario.shardCount).filter { checkers[$0].mustRecover(without: cluster.lostHost ?? "") }
        for _ in 1...50 where !waiting.isEmpty {
            cluster.run(milliseconds: lease)
            // The first attempt fails if no node has started yet. A map file does not follow nodes that have moved.
            person.placement.resumePlanning()
            waiting.removeAll { cluster.runningMembers(of: $0).count >= 2 }
        }
        for shard in waiting {
            checkers.verdict.report(.needlessWait, "shard \(shard) waits for the lost \(cluster.lostHost ?? "")")
        }
        exchange(&cluster.lostHost, with: nil).map(cluster.start)
    }

    /// A Get of every key by every client, after a Set if it `mayWrite`.
    private func callEveryKey(_ clients: [any StoreClient], mayWrite: Bool) -> [String] {
        let before = load.counts
        // A request id depends on its caller's clock, and on the time since a recovery. `ProgressChecker` sends those.
        for client in clients {
            let writes = mayWrite && scenario.smallestClients[client.name]?.ids != .requestIDs
            for number in 0..<scenario.load.contents.keyCount {
                let (key, name) = (scenario.key(number), "\(client.name).probe")
                let read = { load.read(client, name, key) { _ in } }
                if writes { load.write(client, name, key) { read() } } else { read() }
            }
        }
        _ = cluster.run(atMost: 10_000) { load.underWay == 0 }
        let reads = load.counts.failedReads - before.failedReads
        let writes = load.counts.failedWrites + load.counts.unknownWrites - before.failedWrites - before.unknownWrites
        return reads + writes == 0 ? [] : ["\(reads) Gets and \(writes) Sets fail though all is well"]
    }

    private func unsettled(_ map: ShardMap) -> String {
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
    private func differences(_ map: ShardMap) -> [String] {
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
}
