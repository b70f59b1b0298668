internal import KVAdmin
internal import KVBackup
internal import KVHistory
internal import KVOperations
internal import KVShardMap
internal import KVWire
internal import ShardKV

/// Native and Redis callers that share a counter and a fenced lock, while an operator shards their database.
///
/// A native caller either selects the database, or names the records of one layout, whichever is in force. Each call
/// that succeeds must have reached the one real key (M7).
final class SharedKeyCallers {
    /// What a native caller keeps between its rounds.
    private final class NativeCaller: @unchecked Sendable {
        var session: SimulatedSession!
        var layouts: RedisLayouts?
        /// The owner under which the caller may hold the lock.
        var owner: String?
    }

    static let database = 9
    private static let lockMilliseconds: UInt64 = 20_000

    private let clients: RedisClients
    private var hasShardingBegun = false
    private var isSharded = false
    /// The increments that have begun, and have not certainly failed.
    private var possibleCount = 0
    /// The greatest value of the counter, and the greatest token, that any call has returned.
    private var greatestCount = 0
    private var greatestToken: UInt64 = 0
    private var sums: Set<Int> = []
    private var ownerCount = 0
    /// The owner whose lock is acknowledged and not yet being released, and until when it cannot have expired.
    private var holder: (owner: String, until: UInt64)?

    private var cluster: SimulatedCluster { clients.cluster }

    init(_ clients: RedisClients) { self.clients = clients }

    var rounds: [(String, Steps.Round)] {
        [("sharedSharder", shard), ("sharedRedis", makeRedisCaller())]
            + (1...2).map { _ in ("sharedNative", makeNativeCaller()) }
    }

    private func shard(_ done: @escaping () -> Void) {
        if isSharded { return }
        guard hasShardingBegun || clients.random.chance(0.15) else { return done() }
        hasShardingBegun = true
        operate("redis shard \(Self.database)", done) { [self] session in
            try await session.shard(Self.database)
            isSharded = true
        }
    }

    private func operate(
        _ title: String,
        _ done: @escaping () -> Void,
        _ body: @escaping (SimulatedSession) async throws -> Void
    ) {
        clients.operate(title) { [clients] _, session in
            clients.openCalls += 1
            defer {
                clients.openCalls -= 1
                done()
            }
            try await body(session)
        }
    }

    // MARK: Redis callers

    private func makeRedisCaller() -> Steps.Round {
        let pool = clients.makePool(database: Self.database)
        let releaser = NativeCaller()
        return { [self] done in
            if releaser.owner != nil {
                return call(as: releaser, done) { [self] in try await release(releaser, $0, $1) }
            }
            clients.random.chance(0.6) ? increment(on: pool(), done) : lock(on: pool(), for: releaser, done)
        }
    }

    private func increment(on connection: RedisConnection, _ done: @escaping () -> Void) {
        let check = beginIncrement()
        connection.send([["INCR", "count"]]) { [self] replies in
            if case .integer(let sum) = replies[0] { check(sum) }
            if replies[0].isRefusal { possibleCount -= 1 }
            done()
        }
    }

    private func lock(on connection: RedisConnection, for caller: NativeCaller, _ done: @escaping () -> Void) {
        let (owner, check) = beginLock(for: caller)
        let set = ["SET", "lock", owner, "NX", "PX", "\(Self.lockMilliseconds)"]
        connection.send([["MULTI"], set, ["KEYVERSION", "lock"], ["EXEC"]]) { replies in
            let results = replies[3].elements
            if results.first == .status("OK") { check(results[1].text.flatMap { UInt64($0) } ?? 0) }
            done()
        }
    }

    // MARK: Native callers

    private func makeNativeCaller() -> Steps.Round {
        let caller = NativeCaller()
        return { [self] done in
            let choice = clients.random.number(1...10)
            call(as: caller, done) { [self] store, key in
                if caller.owner != nil { return try await release(caller, store, key) }
                switch choice {
                case 1...5: try await increment(store, key("count"), inTransaction: choice == 1)
                case 6: try await read { try await store.get(key("count")) }
                case 7: try await read { try await scan(store, key("count")) }
                default:
                    let (owner, check) = beginLock(for: caller)
                    let ttl = Duration.milliseconds(Self.lockMilliseconds)
                    let claim = LockClaim(key: key("lock"), owner: owner.bytes, ttl: ttl, wait: .zero, ticket: 0)
                    if case .granted(let token) = try await store.claim(claim, options: CallOptions()) { check(token) }
                }
            }
        }
    }

    /// Runs `body` with a store, and the function that gives a Redis key its name there.
    private func call(
        as caller: NativeCaller,
        _ done: @escaping () -> Void,
        _ body: @escaping (any KeyValueStore, (String) -> [UInt8]) async throws -> Void
    ) {
        let selects = clients.random.chance(0.6)
        let keyspace = RedisKeyspace(database: Self.database, isSharded: clients.random.chance(0.3))
        operate("a native call", done) { session in
            let records = SimulatedStore(session: session)
            guard selects else { return try await body(records) { keyspace.record(of: $0.bytes) } }
            caller.session = session
            defer { caller.session = nil }
            let layouts =
                caller.layouts
                ?? RedisLayouts(timeout: session.timeouts.plain, now: { [unowned caller] in caller.session.clock.now })
            {
                [unowned caller] database, timeout throws(ShardKVError) in
                try await caller.session.isSharded(database, timeout: timeout)
            }
            caller.layouts = layouts
            try await body(RedisDatabaseStore(Self.database, in: records, layouts: layouts)) { $0.bytes }
        }
    }

    private func increment(_ store: any KeyValueStore, _ key: [UInt8], inTransaction: Bool) async throws {
        let check = beginIncrement()
        do throws(ShardKVError) {
            let sum =
                try await inTransaction
                ? store.transact(then: [.increment(key)]).results[0].counter : store.increment(key)
            check(Int(sum))
        } catch {
            if !error.isIndeterminate { possibleCount -= 1 }
            throw error
        }
    }

    /// Returns the value of the key that a scan of its prefix finds.
    private func scan(_ store: any KeyValueStore, _ key: [UInt8]) async throws -> [UInt8]? {
        var position = Scan.Position?(Scan.Position(prefix: key, withValues: true))
        var value: [UInt8]?
        while let next = position {
            let page = try await store.page(of: next, timeout: nil)
            value = page.items.last?.entry.value ?? value
            position = page.next
        }
        return value
    }

    private func release(_ caller: NativeCaller, _ store: any KeyValueStore, _ key: (String) -> [UInt8]) async throws {
        guard let owner = caller.owner else { return }
        if holder?.owner == owner { holder = nil }
        try await store.delete(key("lock"), if: .equals(owner))
        caller.owner = nil
    }

    // MARK: Checks

    /// Returns the function that checks the sum of an increment that begins now.
    private func beginIncrement() -> (_ sum: Int) -> Void {
        possibleCount += 1
        return { [self, before = greatestCount] sum in
            if !sums.insert(sum).inserted { doubt("two increments of a shared counter give \(sum)") }
            check(count: sum, isAtLeast: before + 1)
        }
    }

    private func read(_ value: () async throws -> [UInt8]?) async throws {
        let before = greatestCount
        check(count: try await value().flatMap { Int(String(decoding: $0, as: UTF8.self)) } ?? 0, isAtLeast: before)
    }

    private func check(count: Int, isAtLeast least: Int) {
        clients.count(.redis)
        if count < least || count > possibleCount {
            doubt("a shared counter is \(count), and not from \(least) to \(possibleCount)")
        }
        greatestCount = max(greatestCount, count)
    }

    /// Returns a new owner, and the function that checks the token if that owner gets the lock.
    private func beginLock(for caller: NativeCaller) -> (owner: String, check: (_ token: UInt64) -> Void) {
        ownerCount += 1
        let (owner, began, before) = ("owner\(ownerCount)", cluster.now, greatestToken)
        caller.owner = owner
        return (
            owner,
            { [self] token in
                clients.count(.redis)
                if token <= before { doubt("a shared lock has the token \(token) after \(before)") }
                greatestToken = max(greatestToken, token)
                // A late answer may be that of a lock that has expired.
                let until = began + Self.lockMilliseconds / 2
                guard cluster.now < until else { return }
                if let holder, cluster.now < holder.until {
                    clients.doubt("\(owner) and \(holder.owner) hold a shared lock", since: 0, needsDeadlines: true)
                }
                holder = (owner, until)
            }
        )
    }

    private func doubt(_ text: String) { clients.doubt(text, since: 0) }
}
