internal import KVWire

/// The strings, counters and locks of a Redis database, under the names that Redis clients use.
/// ```swift
/// let sessions = try client.database(0)
/// try await sessions.set("session:7", "eve", ttl: .seconds(1800))  // GET session:7 at the Redis port returns eve
/// ```
/// A program keeps working while `shardkv redis shard` shards the database. Afterwards the keys of a transaction must
/// be in one hash slot. At the cutover a scan begins again, a watch reports `reset`, and each key gets a new version.
///
/// Collections need a Redis client. `get` and `getEntry` throw FAILED_PRECONDITION for one, and other calls return
/// its stored bytes.
public struct RedisDatabaseStore: KeyValueStore {
    /// The database's number, from 0 to 15.
    public let number: Int
    /// Whether `get` and `getEntry` also return the stored bytes of a collection.
    package var returnsCollections = false
    let records: any KeyValueStore
    let layouts: RedisLayouts

    /// - Parameter records: the store that takes the native keys.
    package init(_ number: Int, in records: any KeyValueStore, layouts: RedisLayouts) throws(ShardKVError) {
        guard RedisPartition(database: number, number: 0) != nil else {
            throw ShardKVError(.invalidArgument, "a Redis database has a number from 0 to 15, not \(number)")
        }
        self.number = number
        self.records = records
        self.layouts = layouts
    }

    /// See `KeyValueStore`.
    public func get(_ key: [UInt8], options: ReadOptions) async throws(ShardKVError) -> [UInt8]? {
        let stored = try await layouts.call(in: number, timeout: options.timeout) {
            keyspace,
            time throws(ShardKVError) in
            try await records.get(keyspace.record(of: key), options: options.with(timeout: time))
        }
        return try stored.map(string(in:))
    }

    /// See `KeyValueStore`.
    public func getEntry(_ key: [UInt8], options: ReadOptions) async throws(ShardKVError) -> Entry? {
        let entry = try await layouts.call(in: number, timeout: options.timeout) {
            keyspace,
            time throws(ShardKVError) in
            try await records.getEntry(keyspace.record(of: key), options: options.with(timeout: time))
        }
        guard let entry else { return nil }
        return Entry(value: try string(in: entry.value), ttl: entry.ttl, version: entry.version)
    }

    /// See `KeyValueStore`.
    public func getMany(_ keys: [[UInt8]], options: ReadOptions) async -> [Result<[UInt8]?, ShardKVError>] {
        let results = await layouts.callMany(keys, in: number, timeout: options.timeout) { keys, keyspace in
            await records.getMany(keys.map(keyspace.record(of:)), options: options)
        }
        return results.map { result in Result { () throws(ShardKVError) in try result.get().map(string(in:)) } }
    }

    /// See `KeyValueStore`.
    public func perform(_ operation: KeyOperation, options: CallOptions) async throws(ShardKVError)
        -> KeyOperation.Outcome
    {
        try await layouts.call(in: number, timeout: options.timeout) { keyspace, time throws(ShardKVError) in
            try await records.perform(keyspace.stored(operation), options: CallOptions(timeout: time)).shown
        }
    }

    /// See `KeyValueStore`.
    public func performMany(_ operations: [KeyOperation], options: CallOptions) async
        -> [Result<KeyOperation.Outcome, ShardKVError>]
    {
        let results = await layouts.callMany(operations, in: number, timeout: options.timeout) { operations, keyspace in
            await records.performMany(operations.map(keyspace.stored), options: options)
        }
        return results.map { $0.map(\.shown) }
    }

    /// See `KeyValueStore`.
    public func commit(_ transaction: Transaction, options: CallOptions) async throws(ShardKVError)
        -> Transaction.Outcome
    {
        try await layouts.call(in: number, timeout: options.timeout) { keyspace, time throws(ShardKVError) in
            let outcome = try await records.commit(keyspace.stored(transaction), options: CallOptions(timeout: time))
            return Transaction.Outcome(succeeded: outcome.succeeded, results: outcome.results.map(\.shown))
        }
    }

    /// See `KeyValueStore`.
    public func claim(_ claim: LockClaim, options: CallOptions) async throws(ShardKVError) -> LockClaim.Outcome {
        let timeout = options.timeout ?? layouts.timeout
        return try await layouts.call(in: number, timeout: claim.wait + timeout) {
            keyspace,
            time throws(ShardKVError) in
            let stored = LockClaim(
                key: keyspace.record(of: claim.key),
                owner: RedisString.stored(claim.owner),
                ttl: claim.ttl,
                wait: max(.zero, time - timeout),
                ticket: claim.ticket
            )
            return try await records.claim(stored, options: CallOptions(timeout: min(time, timeout)))
        }
    }

    private func string(in stored: [UInt8]) throws(ShardKVError) -> [UInt8] {
        if let string = RedisString.string(in: stored) { return string }
        if returnsCollections { return stored }
        throw ShardKVError(.failedPrecondition, "the key holds a Redis collection: read it with a Redis client")
    }
}

extension ShardKVClient {
    /// Returns the keys of a Redis database. It shares this client's connections.
    /// - Throws: INVALID_ARGUMENT unless `number` is from 0 to 15.
    public func database(_ number: Int) throws(ShardKVError) -> RedisDatabaseStore {
        try RedisDatabaseStore(number, in: self, layouts: layouts)
    }
}

extension RedisKeyspace {
    fileprivate func stored(_ operation: KeyOperation) -> KeyOperation {
        var operation = operation
        operation.key = record(of: operation.key)
        operation.condition = operation.condition.stored
        if case .set(let value, let ttl, let keepsTTL) = operation.action {
            operation.action = .set(RedisString.stored(value), ttl: ttl, keepsTTL: keepsTTL)
        }
        return operation
    }

    /// - Throws: for keys of several slots, even if those happen to share a shard.
    fileprivate func stored(_ transaction: Transaction) throws(ShardKVError) -> Transaction {
        guard Set(transaction.keys.map(partition(of:))).count <= 1 else {
            throw ShardKVError(
                .invalidArgument,
                "database \(database) is sharded, so a transaction's keys must be in one hash slot: give them the "
                    + "same tag, as in {user:7}:cart and {user:7}:orders"
            )
        }
        return Transaction(
            if: transaction.checks.map { Transaction.Check(record(of: $0.key), $0.condition.stored) },
            then: transaction.then.map(stored),
            otherwise: transaction.otherwise.map(stored)
        )
    }
}

extension WriteOptions.Condition {
    fileprivate var stored: Self {
        if case .value(let value) = self { .value(RedisString.stored(value)) } else { self }
    }
}

extension KeyOperation.Outcome {
    fileprivate var shown: Self {
        var outcome = self
        outcome.value = value.map { RedisString.string(in: $0) ?? $0 }
        return outcome
    }
}

extension ReadOptions {
    fileprivate func with(timeout: Duration) -> Self {
        var options = self
        options.timeout = timeout
        return options
    }
}
