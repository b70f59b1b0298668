internal import KVHistory
internal import KVShardMap
internal import ShardKV

/// All callers of one round.
struct Load {
    private static let clientCount = 4
    private static let callersPerClient = 5
    private static let redisCallerCount = 4

    let cluster: ChaosCluster
    let sums: Sums
    let observer: Observer
    /// Makes the names of the callers, and with them their values, differ from those of other rounds.
    let round: Int

    /// Calls while the recorder `isLoaded`.
    /// - Parameter pause: the longest that a caller waits before its next call, in milliseconds.
    func run(timeoutSeconds: Int, pause: Int) async throws {
        let (scenario, recorder) = (cluster.scenario, cluster.recorder)
        let clients = try (0..<Self.clientCount).map { try cluster.makeClient($0, seconds: timeoutSeconds) }
        // The history must have all writes of a client or none, so locks and counters have clients of their own.
        let others = try (0..<2).map { try cluster.makeClient($0 + 2, seconds: timeoutSeconds) }
        let prober = try cluster.makeClient(seconds: timeoutSeconds)
        let replicas = try cluster.nodes.map { try prober.replica($0) }
        await passSkippedDays(for: clients + others)
        var seeds = SeededRandom.stream(UInt64(100 + round), of: scenario.seed)
        var contents = Contents(keyCount: scenario.keyCount)
        contents.valueBytesMax = scenario.valueBytesMax
        func store(_ index: Int, _ caller: String) -> RecordingStore {
            let series = "r\(round)c\(index + 1)"
            return RecordingStore(
                store: clients[index],
                caller: "\(series).\(caller)",
                recorder: recorder,
                series: series
            )
        }
        try await withThrowingDiscardingTaskGroup { [contents] group in
            func start(_ caller: @escaping @Sendable (SeededRandom) async throws -> Void) {
                group.addTask { [seed = seeds.next()] in
                    do { try await caller(SeededRandom(seed: seed)) } catch {
                        // The error cancels the other callers, which would go on without their pauses.
                        recorder.isLoaded = false
                        throw error
                    }
                }
            }
            for index in clients.indices {
                for number in 1...Self.callersPerClient {
                    start { [store = store(index, "\(number)")] random in
                        var caller = Caller(store, contents, random)
                        if number == 1 { caller.keyPrefix = RedisCaller.keyPrefix }
                        await caller.call(pause: pause)
                    }
                }
                start { [probe = Probe(writer: store(index, "probe"), replicas: replicas)] _ in
                    await probe.run(pause: 2 * pause)
                }
            }
            for (index, client) in others.enumerated() {
                start { [bank = Bank(store(index, "bank"))] in await bank.run(pause: pause, $0) }
                start { await LockOwner(client: client, recorder: recorder).run($0) }
                start { _ in await sums.increment(client, recorder, pauseMilliseconds: pause) }
            }
            for number in 1...Self.redisCallerCount {
                start { try await RedisCaller.run(name: "\(round).\(number)", cluster, contents, $0, pause: pause) }
            }
            start { [store = store(0, "scan")] _ in await observer.scanRepeatedly(writingTo: store) }
        }
        for client in clients + others + [prober] { await client.close() }
    }

    /// Brings new clients up to date with the days that have passed, because this process's clock does not skip them.
    /// A client learns the time from a shard that refuses its write as too old.
    private func passSkippedDays(for clients: [ShardKVClient]) async {
        guard cluster.calendar.skippedSeconds > 0, let map = cluster.views.map else { return }
        let absentKeys = (0...).lazy.map { Array("absent\($0)".utf8) }
        let keys = (1...map.numShards).compactMap { shard in absentKeys.first { map.shard(ofKey: $0) == shard } }
        for client in clients { _ = await client.deleteMany(keys) }
    }
}

/// Sends requests that keep a node busy, for less than a third of its time.
struct CostlyCaller {
    /// No other caller uses this database of the Redis port.
    static let database = 1

    let cluster: ChaosCluster

    func run(_ random: inout SeededRandom, while lasts: () -> Bool) async throws {
        let client = try cluster.makeClient(seconds: 1)
        while lasts() {
            let key = "\(Observer.ignoredPrefix)large\(random.number(1...8))"
            let size = random.number(100_000...2_000_000) / (cluster.scenario.isNearlyFull ? 10 : 1)
            let value = [UInt8](repeating: 1, count: size)
            _ = try? await client.set(key, value, ttl: .seconds(2))
            _ = try? await client.get(key)
            let script = "local sum = 0 for i = 1, \(random.number(100_000...5_000_000)) do sum = sum + i end"
            let server = cluster.server(cluster.nodes.randomElement(using: &random)!)
            try await onThread { [base = cluster.base] in
                let connection = try RedisConnection(to: server, of: base)
                for command in [["SELECT", "\(Self.database)"], ["EVAL", script, "0"], ["KEYS", "*"]] {
                    _ = try? connection?.send(command.map(\.bytes))
                }
            }
            try await Task.sleep(for: .milliseconds(random.number(200...400)))
        }
        await client.close()
    }
}
