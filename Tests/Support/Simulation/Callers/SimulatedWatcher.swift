internal import KVCore
internal import KVHistory
internal import KVMembership
internal import KVNode
import KVReplica
internal import KVShardMap
internal import KVWire

/// Keeps a copy of the load's keys, or of one of them, as a generated stub would: it only sends its cursor back.
final class SimulatedWatcher {
    private let scenario: Scenario
    private let cluster: SimulatedCluster
    private let startedAt: UInt64
    private var random: SeededRandom
    private var request: WatchRequest
    private var node: String
    /// How likely it is to ask another node next, and its longest pause.
    private let hopChance: Double
    private var pauseMilliseconds: Int
    /// It sleeps through a standstill, and so outlasts the tombstones.
    private let sleeps: Bool
    /// While faults last it stays with a node that fails it, and so is there when that node returns.
    private var isLoyal: Bool
    private var copy: [[UInt8]: WatchResponse.Change] = [:]
    /// The changes of the load's keys that it was told of, and when. A delete has the value that it has removed.
    private var told: [(change: WatchResponse.Change, at: UInt64)] = []
    /// For each watched shard, when the cursor is last known to have been up to date. The time includes the sleep of
    /// all machines.
    private var upToDateAt: [Int: UInt64] = [:]
    /// The instant at which it has asked for the existing values, until it is told that it has them all.
    private var listingSince: UInt64?
    private var faults: [String] = []

    init(_ scenario: Scenario, _ cluster: SimulatedCluster) {
        self.scenario = scenario
        self.cluster = cluster
        startedAt = cluster.awake
        listingSince = cluster.instant()
        var random = SeededRandom.stream(13, of: scenario.seed)
        let isPrefix = random.chance(0.75)
        request = WatchRequest(key: scenario.key(0).dropLast(isPrefix ? 1 : 0), isPrefix: isPrefix, withExisting: true)
        let anyNode = scenario.nodes.randomElement(using: &random)!
        let hopChance = [0, 0.1, 1].randomElement(using: &random)!
        pauseMilliseconds = [5, 50, 500].randomElement(using: &random)!
        sleeps = random.chance(0.5)
        let isLoyal = hopChance == 0 && random.chance(0.7)
        node = isLoyal ? scenario.victim : anyNode
        self.hopChance = hopChance
        self.isLoyal = isLoyal
        self.random = random
        let shards =
            isPrefix && !scenario.usesRedis ? Array(1...scenario.shardCount) : [cluster.shard(of: scenario.key(0))]
        for shard in shards { upToDateAt[shard] = cluster.now }
    }

    func poll() {
        if random.chance(hopChance) { node = scenario.nodes.randomElement(using: &random)! }
        request.waitMilliseconds = random.number(1...2000)
        let timeout = UInt64(request.waitMilliseconds + 1000)
        let sentAt = cluster.now
        // A shorter wait may end before the node has read all shards.
        let settled = listingSince == nil && request.waitMilliseconds >= 500 ? settledShards() : []
        cluster.send(request, from: "watcher", to: node, timeoutMilliseconds: timeout) { [self] result in
            var pause = UInt64(random.number(0...pauseMilliseconds))
            if case .success(let response) = result {
                take(response)
                if response.changes.isEmpty, !response.beginAgain { noteUpToDate(settled, at: sentAt) }
                if !response.isExistingComplete { pause = min(pause, 5) }
            } else {
                if !isLoyal { node = scenario.nodes.randomElement(using: &random)! }
                pause += 20
            }
            cluster.after(pause + (sleeps ? scenario.rest(after: cluster.awake - startedAt) : 0), poll)
        }
    }

    private func take(_ response: WatchResponse) {
        if response.beginAgain, !request.cursor.isEmpty { checkRestart() }
        request.cursor = response.cursor
        if response.beginAgain {
            cluster.log("the watcher begins again")
            copy = [:]
            upToDateAt = upToDateAt.mapValues { _ in cluster.now }
            listingSince = cluster.instant()
        }
        for var change in response.changes {
            checkEntry(of: change)
            change.value = Contents.summary(of: change.value)
            let name = String(decoding: change.key, as: UTF8.self)
            cluster.log("\(node) tells the watcher of \(name) at \(change.version)\(change.deleted ? ", deleted" : "")")
            if let known = copy[change.key], known.version > change.version {
                faults.append("a watcher is told of \(name) at \(change.version) after \(known.version)")
            }
            let known = copy.updateValue(change, forKey: change.key)
            if SimulatedPopulation.owns(change.key) { continue }
            if change.deleted {
                guard let known, !known.deleted else { continue }
                change.value = known.value
            }
            told.append((change, cluster.instant()))
        }
        if response.isExistingComplete, !response.beginAgain, let instant = listingSince.take() {
            checkListing(since: instant)
        }
    }

    private func checkEntry(of change: WatchResponse.Change) {
        guard let checkers = cluster.checkers else { return }
        if isWatched(change.key), checkers[cluster.shard(of: change.key)].hasEntry(for: change) { return }
        let name = String(decoding: change.key, as: UTF8.self)
        checkers.verdict.report(.wrongChange, "\(node) reports \(name) at \(change.version.place), which it must not")
    }

    /// The existing values are complete, so the copy has those that nobody has written meanwhile.
    private func checkListing(since instant: UInt64) {
        guard let checkers = cluster.checkers, cluster.losses.isEmpty else { return }
        let missing = checkers.shards.flatMap { $0.settledValues(before: instant) }
            .filter { isWatched($0.key) && copy[$0.key]?.version ?? .none < $0.version }
        let texts = missing.map { "the existing values lack \(String(decoding: $0.key, as: UTF8.self))" }
        checkers.verdict.report(.missedChange, texts)
    }

    /// The watched shards that the watcher's node may read by itself, and in which it waits for no commit.
    private func settledShards() -> Set<Int> {
        guard let process = cluster.process(of: node, reachedFrom: "watcher"), !process.isHung else { return [] }
        return Set(upToDateAt.keys).filter { shard in
            let replica = process.node.observedReplica(of: shard)
            return process.node.hasLease(shard) && replica.commit == replica.last
        }
    }

    /// A request has waited in vain, so the cursor is as new as that request in the shards that had nothing to report.
    private func noteUpToDate(_ shards: Set<Int>, at time: UInt64) {
        guard let checkers = cluster.checkers, !shards.isEmpty else { return }
        let versions = copy.filter { !$1.deleted }.mapValues(\.version)
        for shard in shards.intersection(settledShards())
        where checkers[shard].differences(of: versions, where: isWatched).isEmpty {
            upToDateAt[shard] = time
        }
    }

    /// A watcher may be told to begin again only if it has been behind for as long as a tombstone lasts, after a
    /// recovery, or if memory is short (R11, W3).
    private func checkRestart() {
        guard let verdict = cluster.checkers?.verdict, !scenario.mayLackMemory else { return }
        verdict.count(.watchRestarts)
        // Clocks drift, and the winner of a recovery may pause before it serves.
        let life = (scenario.thresholds.slices ?? SliceSizes()).tombstoneMilliseconds * 9 / 10
        let pause = cluster.times.winnerPause
        let isExplained = upToDateAt.contains { shard, time in
            cluster.now >= time + life
                || cluster.losses.contains { $0.shard == shard && $0.span.end / 1000 + pause >= time }
        }
        if isExplained { return }
        let age = cluster.now - (upToDateAt.values.min() ?? 0)
        verdict.report(.needlessRestart, "\(node) tells a watcher to begin again that was up to date \(age) ms ago")
    }

    /// Only committed changes are reported. A value is a read between the begin of its Set and the report, and so is
    /// its absence after a delete or an expiry.
    func reads(of load: [Operation], losses: [Loss]) -> [Operation] {
        var begins: [[UInt8]: UInt64] = [:]
        for operation in load {
            if case .write(let value?, _) = operation.action { begins[value] = operation.span.begin }
        }
        return told.compactMap { change, time in
            let span = Span(begins[change.value] ?? 0, time)
            if losses.contains(where: { ($0.remains != .all || $0.repeatsCalls) && $0.overlaps(span) }) { return nil }
            let version = change.deleted ? 0 : change.version.rawValue
            return Operation(
                client: "watcher",
                key: change.key,
                action: .read(change.deleted ? nil : change.value),
                span: span,
                version: version
            )
        }
    }

    private func isWatched(_ key: [UInt8]) -> Bool {
        request.isPrefix ? key.starts(with: request.key) : key == request.key
    }

    /// Checks that each key reaches its newest state without another write, also if its value has a time to live.
    func checkCopy(_ checkers: Checkers) {
        func differences() -> [String] {
            let versions = copy.filter { !$1.deleted }.mapValues(\.version)
            return checkers.shards.flatMap { $0.differences(of: versions, where: isWatched) }
        }
        checkers.verdict.count(.watches)
        // An answer may have only a few changes.
        pauseMilliseconds = min(pauseMilliseconds, 50)
        isLoyal = false
        var keys = Set(differences())
        for _ in 1...60 where !keys.isEmpty {
            cluster.run(milliseconds: 250)
            keys.formIntersection(differences())
        }
        if !keys.isEmpty { checkers.verdict.report(.missedChange, "a watcher's copy differs in \(keys.sorted())") }
    }

    /// The copy comes to equal the store.
    func finish(_ map: ShardMap) -> [String] {
        var (stored, copied) = ([[UInt8]: Version](), [[UInt8]: Version]())
        for _ in 1...60 {
            guard cluster.run(atMost: 200 * scenario.leaseMilliseconds, until: { cluster.isSettled(map) }) else {
                return faults
            }
            stored = [:]
            for shard in map.shards {
                let values = cluster.contents(of: shard, on: map.members(of: shard)[0])
                stored.merge(values.filter { isWatched($0.key) }) { $1 }
            }
            copied = copy.filter { !$1.deleted && $1.ttlMillisecondsRemaining == 0 }.mapValues(\.version)
            if copied == stored { return faults }
            cluster.run(milliseconds: 250)
        }
        let keys = Set(stored.keys).union(copied.keys).filter { stored[$0] != copied[$0] }
        return faults + ["a watcher's copy differs in \(keys.map { String(decoding: $0, as: UTF8.self) }.sorted())"]
    }
}
