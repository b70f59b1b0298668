internal import KVCore
internal import KVHistory
internal import KVShardMap
internal import KVWire

/// Writes the sessions of a `Scenario.Population`, and replaces them with new keys. No key is written twice, so no
/// later write hides a loss from `ShardChecker` or from a watcher. One transaction writes or deletes a whole batch.
final class SimulatedPopulation {
    private struct Batch {
        let prefix: String
        let shard: Int
        /// The keys that may have values.
        var keys: [[UInt8]] = []
        var isBusy = false
        /// Whether they are known to have them.
        var isStored = false
    }

    private let scenario: Scenario
    private let sizes: Scenario.Population
    private let cluster: SimulatedCluster
    private let client: LibraryClient
    private var batches: [Batch] = []
    private var lastKey = 0
    private var isStopped = false

    /// Returns nil if the scenario has no population. Most sessions are in the Redis database, if there is one.
    init?(_ scenario: Scenario, _ cluster: SimulatedCluster) {
        guard let sizes = scenario.population else { return nil }
        self.scenario = scenario
        self.sizes = sizes
        self.cluster = cluster
        client = LibraryClient(
            "logins",
            cluster: cluster,
            map: cluster.map ?? scenario.lastMap,
            replicatesWrites: false
        )
        var random = SeededRandom.stream(14, of: scenario.seed)
        batches = (0..<sizes.batchCount).map { index in
            scenario.usesRedis && (index % 6 != 0 || sizes.isInOneShard)
                ? Batch(prefix: "{db0}:k", shard: cluster.shard(of: scenario.key(0)))
                : Batch(prefix: "k", shard: sizes.isInOneShard ? 1 : random.number(1...scenario.shardCount))
        }
    }

    /// Whether a key is that of a session. Those share the prefix of the load's keys, so that they are watched.
    static func owns(_ key: [UInt8]) -> Bool { key.last == UInt8(ascii: "s") }

    /// Lets time pass until the population has its age.
    func grow() {
        for _ in 0...sizes.age {
            var isDone = false
            turnOver { isDone = true }
            _ = cluster.run(atMost: 10_000) { isDone }
        }
    }

    /// Goes on replacing batches.
    func start() {
        let pause = { [self] in
            scenario.rest(after: cluster.steps.elapsed) + UInt64(cluster.random.number(1...2 * sizes.pauseMilliseconds))
        }
        cluster.steps.addCaller("logins", pause: pause) { [self] done in
            if isStopped { return }
            replace(cluster.random.number(0...batches.count - 1)) {}
            done()
        }
    }

    func stop() { isStopped = true }

    /// Lets time pass while it replaces the batches whose writes have failed. Call it after `stop`.
    func refill() {
        isStopped = false
        defer { isStopped = true }
        for index in batches.indices where !batches[index].isStored {
            replace(index) {}
            guard cluster.run(atMost: 500, until: { !batches[index].isBusy }) else { return }
        }
    }

    /// Begins to delete this share of the batches. Call it after `stop`.
    func logOut(share: Double) {
        for index in batches.indices where cluster.random.chance(share) { replace(index) {} }
    }

    /// Tries once to replace every batch.
    func turnOver(_ done: @escaping () -> Void) {
        var left = batches.count
        for index in batches.indices {
            replace(index) {
                left -= 1
                if left == 0 { done() }
            }
        }
    }

    /// Deletes before it writes, so that the live data never grows.
    private func replace(_ index: Int, _ done: @escaping () -> Void) {
        if exchange(&batches[index].isBusy, with: true) { return done() }
        func finish() {
            batches[index].isBusy = false
            done()
        }
        perform(batches[index].keys.map { .init(request: .delete(DeleteRequest(key: $0))) }) { [self] isDeleted in
            batches[index].isStored = false
            guard isDeleted, !isStopped else { return finish() }
            let keys = (1...Scenario.Population.batchSize).map { _ in newKey(in: batches[index]) }
            batches[index].keys = keys
            perform(keys.map { .init(request: .set(login($0))) }) { [self] isStored in
                batches[index].isStored = isStored
                finish()
            }
        }
    }

    private func newKey(in batch: Batch) -> [UInt8] {
        while true {
            lastKey += 1
            let name = sizes.keyBytes == 1 && lastKey == 1 ? "" : "\(batch.prefix)\(lastKey)"
            let key = Array((name + String(repeating: "s", count: max(1, sizes.keyBytes - name.utf8.count))).utf8)
            if cluster.shard(of: key) == batch.shard { return key }
        }
    }

    private func login(_ key: [UInt8]) -> SetRequest {
        let name = Array(key.prefix(min(32, sizes.valueBytes)))
        let value = name + [UInt8](repeating: 0, count: sizes.valueBytes - name.count)
        return SetRequest(key: key, value: value, ttlMilliseconds: cluster.random.chance(0.8) ? 86_400_000 : 0)
    }

    private func perform(_ operations: [TransactRequest.Operation], _ done: @escaping (_ isDone: Bool) -> Void) {
        if operations.isEmpty { return done(true) }
        client.perform(TransactRequest(then: operations), timeoutMilliseconds: 3000) { [cluster] response, _ in
            cluster.after(0) { done(response != nil) }
        }
    }
}
