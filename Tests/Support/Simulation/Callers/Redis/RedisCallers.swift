internal import KVHistory
internal import KVShardMap

/// The callers that use the Redis port. Each kind has a database of its own.
final class RedisCallers {
    let clients: RedisClients
    private let data: RedisDataCaller
    private let queue: RedisQueueCallers?
    private let messages: RedisMessageCallers?
    private let events: RedisEventCallers?
    private let sessions: RedisSessionCaller?
    private let probes: RedisProbes
    private let shared: SharedKeyCallers?
    private let refusals: RedisRefusalCallers?
    /// The databases that must be sharded before their callers begin.
    private var unsharded: [Int] = []

    init(_ scenario: Scenario, _ cluster: SimulatedCluster) {
        clients = RedisClients(scenario, cluster)
        data = RedisDataCaller(clients)
        queue = clients.random.chance(0.4) ? RedisQueueCallers(clients) : nil
        messages = clients.random.chance(0.4) ? RedisMessageCallers(clients) : nil
        events = clients.random.chance(0.25) ? RedisEventCallers(clients) : nil
        sessions = clients.random.chance(0.4) ? RedisSessionCaller(clients) : nil
        probes = RedisProbes(clients)
        shared = clients.random.chance(0.3) && scenario.shardCount <= 20 ? SharedKeyCallers(clients) : nil
        refusals = clients.random.chance(0.4) ? RedisRefusalCallers(clients) : nil
        guard clients.isSharded else { return }
        unsharded = [RedisDataCaller.database]
        if queue != nil { unsharded.append(RedisQueueCallers.database) }
        if messages != nil { unsharded.append(RedisMessageCallers.database) }
        if events != nil { unsharded.append(RedisEventCallers.database) }
    }

    /// The kind of each caller, and what it does again and again.
    var rounds: [(String, Steps.Round)] {
        var rounds: [(String, Steps.Round)] = [("redisData", data.round)]
        if let queue {
            rounds.append(("producer", queue.produce))
            for _ in 1...2 { rounds.append(("consumer", queue.makeConsumer())) }
        }
        if let messages {
            rounds.append(("publisher", messages.publish))
            rounds.append(("subscriber", messages.listen))
        }
        if let events { rounds.append(("keyEvents", events.round)) }
        rounds = rounds.map { kind, round in (kind, { [self] done in unsharded.isEmpty ? round(done) : done() }) }
        if clients.isSharded { rounds.append(("sharder", shardDatabases)) }
        if let sessions { rounds.append(("redisSession", sessions.round)) }
        if clients.scenario.pauses[.hostileToken] != nil { rounds.append(("redisIntruder", intrude)) }
        return rounds + (shared?.rounds ?? []) + (refusals?.rounds ?? [])
    }

    func waitForReplies() { _ = clients.cluster.run(atMost: 30_000) { clients.openCalls == 0 } }

    /// The rounds have stopped, and all replicas serve again.
    func finish(_ map: ShardMap) {
        waitForReplies()
        guard unsharded.isEmpty else { return }
        queue?.finish()
        messages?.finish()
        events?.finish()
        let isEmpty = data.finish(map)
        probes.run(map, emptyDatabase: isEmpty ? RedisDataCaller.database : nil)
    }

    /// Runs `shardkv redis shard`, and asks for another round only if that fails.
    private func shardDatabases(_ done: @escaping () -> Void) {
        clients.operate("redis shard \(unsharded)") { [self] _, session in
            defer { if !unsharded.isEmpty { done() } }
            while let number = unsharded.last {
                try await session.shard(number)
                unsharded.removeLast()
            }
        }
    }

    /// Without a token, or with the hostile one, no command may reach the data.
    private func intrude(_ done: @escaping () -> Void) {
        let connection = clients.connect(database: 0, token: clients.random.chance(0.7) ? .hostile : nil)
        let commands = [
            ["GET", "k0"], ["SET", "k0", "stolen"], ["KEYS", "*"], ["FLUSHALL"], ["BLPOP", "k0", "1"],
            ["PSUBSCRIBE", "news.*"], ["PUBLISH", "news.a", "forged"], ["AUTH", "guessed"],
        ]
        let command = commands.randomElement(using: &clients.random)!
        connection.send([command]) { [clients] replies in
            connection.close()
            clients.count(.isolation)
            if case .error = replies[0] { return done() }
            if replies[0] == .lost { return done() }
            clients.cluster.checkers?.verdict.report(.exceededPermissions, "an intruder's \(command) gives \(replies)")
        }
    }
}
