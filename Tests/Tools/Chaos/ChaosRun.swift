internal import Foundation
internal import KVHistory
internal import KVSharding
internal import NIOPosix
internal import ShardKV
internal import TestCluster

/// One history on real processes, from the first start to the check.
struct ChaosRun {
    /// How long the nodes may take to be ready, at the begin and after the last fault. A node that was dropped again
    /// and again waits up to a minute before it joins.
    private static let readySeconds = 180
    private static let callSeconds = 3

    let scenario: Scenario
    let setup: Setup
    /// The longest that a caller waits before its next call.
    let pauseMilliseconds: Int
    /// The folder for maps, logs and, after a failure, the history.
    let directory: URL

    func run() async throws -> ChaosReport {
        let recorder = Recorder(shardCount: scenario.series.maps[0].count, hasDisks: scenario.mode.hasDisks)
        let cluster = try await ChaosCluster(
            scenario,
            setup,
            directory: directory,
            recorder: recorder,
            on: setup.proxyLoops
        )
        var failures: [String] = []
        let watch = Task { await cluster.losses.run() }
        let map = try scenario.series.map(
            UInt64(scenario.series.maps.count),
            addresses: cluster.addresses,
            hashTags: true
        )
        var clients: [ShardKVClient] = []
        do {
            try await cluster.etcd?.start()
            try await cluster.start(scenario.nodes)
            clients = try (0..<Scenario.clientCount).map { try makeClient($0, of: cluster, seconds: Self.callSeconds) }
            // Two more for the lock, the scans and the watch.
            clients += try (0..<2).map { try makeClient($0 + 2, of: cluster, seconds: 20) }
            if let obstacle = try await cluster.obstacle(after: Self.readySeconds) {
                failures.append("not ready at the begin: \(obstacle)")
            } else {
                let observer = Observer(client: clients[Scenario.clientCount + 1], recorder: recorder)
                let events = try await observer.client.watch(prefix: "", from: .existing)
                let watcher = Task { try await observer.follow(events) }
                defer { watcher.cancel() }
                try await load(clients, observer, cluster, map, recorder)
                failures += try await checkFinalState(cluster, map, recorder)
            }
        } catch { failures.append("\(error)") }
        for client in clients { await client.close() }
        failures += cluster.died.map { "\($0) ended by itself" } + cluster.losses.faults
        watch.cancel()
        let crashes = recorder.crashes
        await cluster.close()
        return ChaosReport(scenario: scenario, map: map, recorder: recorder, crashes: crashes, failures: failures)
    }

    /// Half of the clients read the map's file. The others know only the addresses of the nodes.
    private func makeClient(_ number: Int, of cluster: ChaosCluster, seconds: Int) throws -> ShardKVClient {
        let source: ShardMapSource =
            number % 2 == 0
            ? .file(path: cluster.mapPath) : .servers(cluster.addresses.values.map { "\($0.host):\($0.port)" })
        var configuration = ShardKVClient.Configuration(shardMap: source)
        configuration.timeout = .seconds(seconds)
        configuration.hedging = number == 1
        configuration.replicatesWrites = scenario.replicatesWrites
        return try ShardKVClient(configuration: configuration)
    }

    /// Runs the load and the faults together. The load ends a little after the last fault.
    private func load(
        _ clients: [ShardKVClient],
        _ observer: Observer,
        _ cluster: ChaosCluster,
        _ map: ShardMap,
        _ recorder: Recorder
    ) async throws {
        func store(_ index: Int, caller: String) -> RecordingStore {
            RecordingStore(
                store: clients[index],
                caller: "c\(index + 1).\(caller)",
                recorder: recorder,
                series: "c\(index + 1)"
            )
        }
        let pause = pauseMilliseconds
        recorder.beginLoad()
        try await withThrowingTaskGroup(of: Void.self) { group in
            for index in 0..<Scenario.clientCount {
                for number in 1...Scenario.callersPerClient {
                    let store = store(index, caller: "\(number)")
                    let random = SeededRandom.stream(UInt64(100 * (index + 1) + number), of: scenario.seed)
                    group.addTask { [contents = scenario.contents] in
                        var caller = Caller(store, contents, random)
                        caller.writesNewKeys = cluster.scenario.mode.hasDisks
                        if number == 1 { caller.keyPrefix = RedisCaller.keyPrefix }
                        await caller.call(pause: pause)
                    }
                }
            }
            for index in 0..<2 {
                let bank = Bank(store(index, caller: "bank"), map: map)
                // The history must have all writes of a client or none, so the lock's owners have clients of their own.
                let owner = LockOwner(client: clients[Scenario.clientCount + index], recorder: recorder)
                group.addTask { await bank.run(pause: pause, .stream(UInt64(60 + index), of: scenario.seed)) }
                group.addTask { await owner.run(.stream(UInt64(70 + index), of: scenario.seed)) }
            }
            for number in 1...Scenario.redisCallerCount {
                group.addTask { try await RedisCaller.run(number: number, cluster, recorder, pause: pause) }
            }
            let scanner = store(0, caller: "scan")
            group.addTask { await observer.scanRepeatedly(writingTo: scanner) }
            group.addTask {
                defer { recorder.endLoad() }
                // On a busy machine the first calls take long.
                try await recorder.waitForWrites()
                let end = ContinuousClock.now + .milliseconds(cluster.scenario.milliseconds)
                try await Faults(cluster: cluster, recorder: recorder, start: .now, end: end).run()
                try await Task.sleep(until: max(end, .now) + .milliseconds(500), clock: .continuous)
            }
            try await group.waitForAll()
        }
    }

    /// Checks that every node serves what the last map gives it, and that all replicas and the watcher agree.
    /// - Returns: the failures.
    private func checkFinalState(_ cluster: ChaosCluster, _ map: ShardMap, _ recorder: Recorder) async throws
        -> [String]
    {
        if !recorder.history.operations.contains(where: { $0.outcome == .done }) { return ["no call succeeded"] }
        try cluster.publish(scenario.series.maps.count)
        if let obstacle = try await cluster.obstacle(after: Self.readySeconds) {
            return ["not ready after the last fault: \(obstacle)"]
        }
        // A busy machine may stop a node for so long that the others drop it, so these calls wait until it is back.
        let client = try makeClient(0, of: cluster, seconds: Self.readySeconds)
        var failures: [String] = []
        do {
            try await readAll(client, map, recorder)
            try await Bank(RecordingStore(store: client, caller: "end", recorder: recorder), map: map).audit()
            let unwatched = try await Observer(client: client, recorder: recorder).unwatchedKeys()
            if !unwatched.isEmpty { failures.append("the watcher's copy differs from the store in \(unwatched)") }
        } catch { failures.append("a read after the last fault failed: \(error)") }
        await client.close()
        return failures
    }

    /// Reads each key as a client does, and what each of its replicas has.
    private func readAll(_ client: ShardKVClient, _ map: ShardMap, _ recorder: Recorder) async throws {
        for key in Set(recorder.history.operations.map(\.key)) {
            _ = try await RecordingStore(store: client, caller: "end", recorder: recorder).get(key)
            for node in map.members(of: map.shard(ofKey: key)) {
                let replica = RecordingStore(store: try client.replica(node), caller: "end.\(node)", recorder: recorder)
                // A call to one node fails at once while that node is out of the shard. Every answer is checked.
                try await eventually("\(node) serves its shards", within: Double(Self.readySeconds)) {
                    do { _ = try await replica.get(key, staleAllowed: true) } catch { return false }
                    return true
                }
            }
        }
    }
}
