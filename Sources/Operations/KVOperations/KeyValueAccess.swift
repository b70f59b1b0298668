import KVWire
package import ShardKV

/// Reads and writes keys, through the whole cluster or through the node that the session has chosen.
package struct KeyValueAccess: Sendable {
    package let session: ClusterSession
    private let database: Int?
    private let staleAllowed: Bool

    /// - Parameters:
    ///   - database: the Redis database whose keys to use, or nil for native keys.
    ///   - staleAllowed: whether reads may return a replica's local, possibly stale value. A chosen node implies it.
    package init(_ session: ClusterSession, database: Int? = nil, staleAllowed: Bool = false) {
        self.session = session
        self.database = database
        self.staleAllowed = staleAllowed || session.node != nil
    }

    package var store: any KeyValueStore {
        get throws(ShardKVError) {
            var records: any KeyValueStore = client
            if let node = session.node { records = try client.replica(node) }
            guard let database else { return records }
            var keys = try RedisDatabaseStore(database, in: records, layouts: client.layouts)
            keys.returnsCollections = true
            return keys
        }
    }

    package var client: ShardKVClient { session.client }

    /// The key of the record that holds a key now.
    package func record(of key: [UInt8]) async throws(ShardKVError) -> [UInt8] {
        try await keyspace()?.record(of: key) ?? key
    }

    /// What the records of all keys with a prefix begin with now.
    package func recordPrefix(of prefix: [UInt8]) async throws(ShardKVError) -> [UInt8] {
        try await keyspace()?.recordPrefix(of: prefix) ?? prefix
    }

    private func keyspace() async throws(ShardKVError) -> RedisKeyspace? {
        guard let database else { return nil }
        return try await client.layouts.keyspace(of: database, timeout: session.timeouts.plain)
    }

    private var readOptions: ReadOptions { ReadOptions(staleAllowed: staleAllowed, timeout: session.timeouts.read) }

    package func get(_ key: [UInt8]) async throws(ShardKVError) -> [UInt8]? {
        try await store.get(key, options: readOptions)
    }

    package func getEntry(_ key: [UInt8]) async throws(ShardKVError) -> Entry? {
        try await store.getEntry(key, options: readOptions)
    }

    /// - Parameter ttl: the time to live, or nil if the value never expires.
    package func set(_ key: [UInt8], _ value: [UInt8], ttl: Duration?) async throws(ShardKVError) {
        let timeout = session.timeouts.write(valueBytes: value.count)
        try await store.set(key, value, ttl: ttl, timeout: timeout)
    }

    /// Stores a value if the condition holds. Returns the new version, or nil if the condition did not hold.
    package func set(
        _ key: [UInt8],
        _ value: [UInt8],
        ttl: Duration?,
        if condition: WriteOptions.Condition
    ) async throws(ShardKVError) -> Entry.Version? {
        let timeout = session.timeouts.write(valueBytes: value.count)
        let write = WriteOptions(ttl: ttl, if: condition, timeout: timeout)
        return try await store.set(key, value, options: write)
    }

    /// Returns the key's entry without its value, or nil if the key has no value.
    package func metadata(of key: [UInt8]) async throws(ShardKVError) -> Entry? {
        var options = readOptions
        options.omitsValue = true
        return try await store.getEntry(key, options: options)
    }

    package func keys(withPrefix prefix: [UInt8]) throws(ShardKVError) -> Scan {
        try store.scan(prefix: prefix, withValues: false, timeout: session.timeouts.read)
    }

    /// Performs one operation. Unlike `KeyValueStore.perform`, this also accepts a get.
    package func perform(_ operation: KeyOperation) async throws(ShardKVError) -> KeyOperation.Outcome {
        if operation.action == .get { return KeyOperation.Outcome(value: try await get(operation.key)) }
        return try await store.perform(operation, options: callOptions(for: [operation]))
    }

    package func commit(_ transaction: Transaction) async throws(ShardKVError) -> Transaction.Outcome {
        try await store.commit(transaction, options: callOptions(for: transaction.then + transaction.otherwise))
    }

    private func callOptions(for operations: [KeyOperation]) -> CallOptions {
        var valueBytes = 0
        for case .set(let value, _, _) in operations.map(\.action) { valueBytes += value.count }
        return CallOptions(timeout: session.timeouts.write(valueBytes: valueBytes))
    }
}
