internal import KVHistory
internal import KVShardMap
internal import KVWire
internal import ShardKV

/// Moves amounts between two of many accounts, and now and then reads all accounts in one transaction.
struct Bank {
    private static let accountCount = 12

    private let accounts: [String]
    private let store: RecordingStore

    init(_ store: RecordingStore) {
        self.store = store
        // The keys of a transaction must be in one shard.
        accounts = (1...Self.accountCount).map { "{bank}account\($0)" }
    }

    /// - Parameter pause: the longest between two calls, in milliseconds.
    func run(pause: Int, _ random: SeededRandom) async {
        var random = random
        while store.recorder.isLoaded {
            // The store records the calls that fail.
            if random.chance(0.15) { try? await audit() } else { try? await transfer(&random) }
            try? await Task.sleep(for: .milliseconds(random.number(0...pause)))
        }
    }

    func audit() async throws(ShardKVError) {
        let begin = store.recorder.now
        let balances = try await store.transact(then: accounts.map { .get($0) }).results.map(Self.balance)
        let audit = Observations.Audit(balances: balances, span: Span(begin, store.recorder.now))
        store.recorder.observe { $0.audits.append(audit) }
    }

    /// The amounts are so different that no two balances are equal: the checker tells writes by their values.
    private func transfer(_ random: inout SeededRandom) async throws(ShardKVError) {
        let pair = accounts.shuffled(using: &random).prefix(2)
        let amount = random.number(1...1 << 48)
        let found = try await store.transact(then: pair.map { .get($0) }).results
        var transaction = Transaction()
        for (account, (old, change)) in zip(pair, zip(found, [-amount, amount])) {
            transaction.checks.append(old.wasFound ? .value(of: account, is: old.value ?? []) : .absent(account))
            transaction.then.append(.set(account, "\(Self.balance(old) + change)"))
        }
        _ = try await store.commit(transaction, options: CallOptions())
    }

    private static func balance(_ account: KeyOperation.Outcome) -> Int {
        account.value.flatMap { Int(String(decoding: $0, as: UTF8.self)) } ?? 0
    }
}

/// Takes the lock again and again, and records when its client said that it held it.
struct LockOwner {
    static let key = "\(Observer.ignoredPrefix)lock".bytes
    private static let ttl = Duration.seconds(2)

    let client: ShardKVClient
    let recorder: Recorder

    func run(_ random: SeededRandom) async {
        var random = random
        while recorder.isLoaded {
            // A long tenure needs renewals, and is likely to meet a fault.
            let microseconds = UInt64(1000 * (random.chance(0.1) ? 2500 : random.number(1...100)))
            let requestedAt = recorder.now
            try? await client.withLock(Self.key, ttl: Self.ttl, wait: .seconds(1)) { [recorder] lock in
                let begin = recorder.now
                var end: UInt64?
                // A lock that is held now was held at every earlier moment of the tenure.
                // The client's own clock does not skip with the others, so it cannot know that this ends its lock.
                while case let now = recorder.now, lock.isHeld, recorder.calendar.lastSkip <= requestedAt {
                    end = now
                    if now > begin + microseconds || !recorder.isLoaded { break }
                    try? await Task.sleep(for: .milliseconds(10))
                }
                guard let end else { return }
                let tenure = Observations.Tenure(token: lock.token, requestedAt: requestedAt, held: Span(begin, end))
                recorder.observe { $0.tenures.append(tenure) }
            }
            try? await Task.sleep(for: .milliseconds(random.number(1...50)))
        }
    }
}

/// Scans and watches all keys whose writes the history has.
struct Observer {
    /// The history lacks the keys that begin with this, and two databases of the Redis port.
    static let ignoredPrefix = "unrecorded."
    private static let ignoredPrefixes =
        [ignoredPrefix.bytes] + [CostlyCaller.database, RedisClient.database].map { RedisPartition(whole: $0).tag }

    let client: ShardKVClient
    let recorder: Recorder

    /// Writes a new key before each scan, so that every shard gets keys that no later scan may lack.
    func scanRepeatedly(writingTo store: RecordingStore) async {
        var count = 0
        while recorder.isLoaded {
            count += 1
            _ = try? await store.set("lasting.\(store.caller).\(count)", "lasting.\(count)")
            _ = try? await scan()
            try? await Task.sleep(for: .seconds(1))
        }
    }

    private static func isRecorded(_ key: [UInt8]) -> Bool {
        !ignoredPrefixes.contains { key.starts(with: $0) }
    }

    /// - Returns: the versions of the values that do not expire.
    private func scan() async throws(ShardKVError) -> [[UInt8]: UInt64] {
        let begin = recorder.now
        var items: [(key: [UInt8], value: [UInt8])] = []
        var versions: [[UInt8]: UInt64] = [:]
        for try await item in client.scan() where Self.isRecorded(item.key) {
            items.append((item.key, Contents.summary(of: item.entry.value)))
            if item.entry.ttl == nil { versions[item.key] = item.entry.version }
        }
        let scan = Observations.Scan(items: items, span: Span(begin, recorder.now))
        recorder.observe { $0.scans.append(scan) }
        return versions
    }

    /// Records the events of a watch until the task is cancelled.
    func follow(_ watch: Watch) async throws(ShardKVError) {
        for try await event in watch {
            let observed: Observations.WatchEvent
            switch event {
            case .set(let key, _) where !Self.isRecorded(key), .deleted(let key, _) where !Self.isRecorded(key):
                continue
            case .set(let key, let entry):
                let value = Contents.summary(of: entry.value)
                observed = .set(key, value: value, version: entry.version, expires: entry.ttl != nil, at: recorder.now)
            case .deleted(let key, let version): observed = .deleted(key, version: version)
            case .reset: observed = .reset
            }
            recorder.observe { $0.events.append(observed) }
        }
    }

    /// Waits up to a minute until the watcher's copy equals the store. The load must have ended.
    /// - Returns: the keys in which it still differs.
    func unwatchedKeys() async throws -> [String] {
        let deadline = ContinuousClock.now + .seconds(60)
        while true {
            // A write in doubt may still take effect, so the store is read each time.
            let store = try await scan()
            let keys = recorder.record.observations.unwatchedKeys(of: store)
            if keys.isEmpty || ContinuousClock.now > deadline { return keys }
            try await Task.sleep(for: .milliseconds(250))
        }
    }
}
