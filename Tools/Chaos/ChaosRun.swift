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
        var clients: [ShardKVClient] = []
        do {
            try await cluster.etcd?.start()
            try await cluster.start(scenario.nodes)
            clients = try makeClients(cluster)
            if let obstacle = try await cluster.obstacle(after: Self.readySeconds) {
                failures.append("not ready at the begin: \(obstacle)")
            } else {
                try await load(clients, cluster, recorder)
                failures += try await recover(clients, cluster, recorder)
            }
        } catch { failures.append("\(error)") }
        for client in clients { await client.close() }
        failures += cluster.died.map { "\($0) ended by itself" } + cluster.losses.faults
        watch.cancel()
        let crashes = recorder.crashes
        await cluster.close()
        return ChaosReport(scenario: scenario, recorder: recorder, crashes: crashes, failures: failures)
    }

    /// Half of the clients read the map's file. The others know only the addresses of the nodes.
    private func makeClients(_ cluster: ChaosCluster) throws -> [ShardKVClient] {
        try (0..<Scenario.clientCount).map { number in
            let source: ShardMapSource =
                number % 2 == 0
                ? .file(path: cluster.mapPath) : .servers(cluster.addresses.values.map { "\($0.host):\($0.port)" })
            var configuration = ShardKVClient.Configuration(shardMap: source)
            configuration.timeout = .seconds(Self.callSeconds)
            configuration.hedging = number == 1
            configuration.replicatesSets = scenario.replicatesSets
            return try ShardKVClient(configuration: configuration)
        }
    }

    /// Runs the load and the faults together. The load ends a little after the last fault.
    private func load(_ clients: [ShardKVClient], _ cluster: ChaosCluster, _ recorder: Recorder) async throws {
        recorder.beginLoad()
        try await withThrowingTaskGroup { group in
            for (index, client) in clients.enumerated() {
                for number in 1...Scenario.callersPerClient {
                    let store = RecordingStore(
                        store: client,
                        caller: "c\(index + 1).\(number)",
                        recorder: recorder,
                        series: "c\(index + 1)",
                        replicatesSets: scenario.replicatesSets
                    )
                    let random = SeededRandom.stream(UInt64(100 * (index + 1) + number), of: scenario.seed)
                    let pause = pauseMilliseconds
                    group.addTask { [contents = scenario.contents] in
                        var caller = Caller(store, contents, random)
                        caller.writesNewKeys = cluster.scenario.mode.hasDisks
                        await caller.call(pause: pause)
                    }
                }
            }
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

    /// Checks that every node serves what the last map gives it, and that all replicas are equal.
    /// - Returns: the failures.
    private func recover(
        _ clients: [ShardKVClient],
        _ cluster: ChaosCluster,
        _ recorder: Recorder
    ) async throws -> [String] {
        if !recorder.history.operations.contains(where: { $0.outcome == .done }) { return ["no call succeeded"] }
        try cluster.publish(scenario.series.maps.count)
        var failures: [String] = []
        // Nodes may take up the last map only now, and a busy machine may stop one for so long that others drop it.
        for _ in 1...5 {
            if let obstacle = try await cluster.obstacle(after: Self.readySeconds) {
                return ["not ready after the last fault: \(obstacle)"]
            }
            failures = try await readAll(clients[0], cluster, recorder)
            if failures.isEmpty { break }
            try await Task.sleep(for: .seconds(1))
        }
        return failures
    }

    /// Reads each key as a client does, and what each of its replicas has.
    private func readAll(
        _ client: ShardKVClient,
        _ cluster: ChaosCluster,
        _ recorder: Recorder
    ) async throws -> [String] {
        var failures: [String] = []
        let map = try scenario.series.map(UInt64(scenario.series.maps.count), addresses: cluster.addresses)
        for key in Set(recorder.history.operations.map(\.key)) {
            do throws(ShardKVError) {
                _ = try await RecordingStore(store: client, caller: "end", recorder: recorder).get(key)
                for node in map.members(of: map.shard(ofKey: key)) {
                    let replica = try client.replica(node)
                    _ = try await RecordingStore(store: replica, caller: "end.\(node)", recorder: recorder)
                        .get(key, staleAllowed: true)
                }
            } catch { failures.append("\(error)") }
        }
        return failures
    }
}
