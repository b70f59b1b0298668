package import ShardKV

/// Reads and writes keys, through the whole cluster or through the node that the session has chosen.
package struct KeyValueAccess: Sendable {
    package let session: ClusterSession
    /// How all methods read their keys and values. `client` and `store` take those of records.
    package let scope: KeyScope
    private let staleAllowed: Bool

    /// - Parameter staleAllowed: whether reads may return a replica's local, possibly stale value. A chosen node
    ///   implies it.
    package init(_ session: ClusterSession, scope: KeyScope = .native, staleAllowed: Bool = false) {
        self.scope = scope
        self.session = session
        self.staleAllowed = staleAllowed || session.node != nil
    }

    package var client: ShardKVClient { session.client }

    package var store: any KeyValueStore {
        get throws(ShardKVError) {
            if let node = session.node { return try client.replica(node) }
            return client
        }
    }

    private var readOptions: ReadOptions { ReadOptions(staleAllowed: staleAllowed, timeout: session.timeouts.read) }

    package func get(_ key: [UInt8]) async throws(ShardKVError) -> [UInt8]? {
        try await store.get(scope.record(of: key), options: readOptions).map(scope.value)
    }

    package func getEntry(_ key: [UInt8]) async throws(ShardKVError) -> Entry? {
        try await store.getEntry(scope.record(of: key), options: readOptions).map(scope.shown)
    }

    /// - Parameter ttl: the time to live, or nil if the value never expires.
    package func set(_ key: [UInt8], _ value: [UInt8], ttl: Duration?) async throws(ShardKVError) {
        let timeout = session.timeouts.write(valueBytes: value.count)
        try await store.set(scope.record(of: key), scope.stored(value), ttl: ttl, timeout: timeout)
    }

    /// Stores a value if the condition holds. Returns the new version, or nil if the condition did not hold.
    package func set(
        _ key: [UInt8],
        _ value: [UInt8],
        ttl: Duration?,
        if condition: WriteOptions.Condition
    ) async throws(ShardKVError) -> Entry.Version? {
        let timeout = session.timeouts.write(valueBytes: value.count)
        let write = WriteOptions(ttl: ttl, if: scope.stored(condition), timeout: timeout)
        return try await store.set(scope.record(of: key), scope.stored(value), options: write)
    }

    /// Returns the key's entry without its value, or nil if the key has no value.
    package func metadata(of key: [UInt8]) async throws(ShardKVError) -> Entry? {
        var options = readOptions
        options.omitsValue = true
        return try await store.getEntry(scope.record(of: key), options: options)
    }

    package func keys(withPrefix prefix: [UInt8]) throws(ShardKVError) -> AsyncCompactMapSequence<Scan, Scan.Item> {
        let scan = try store.scan(
            prefix: scope.recordPrefix(of: prefix),
            withValues: false,
            timeout: session.timeouts.read
        )
        return scan.compactMap { [scope] item in
            guard let key = scope.key(of: item.key), key.starts(with: prefix) else { return nil }
            return Scan.Item(key: key, entry: item.entry, valueBytes: item.valueBytes)
        }
    }

    /// Performs one operation. Unlike `KeyValueStore.perform`, this also accepts a get.
    package func perform(_ operation: KeyOperation) async throws(ShardKVError) -> KeyOperation.Outcome {
        if operation.action == .get { return KeyOperation.Outcome(value: try await get(operation.key)) }
        return scope.shown(try await store.perform(scope.stored(operation), options: callOptions(for: [operation])))
    }

    package func commit(_ transaction: Transaction) async throws(ShardKVError) -> Transaction.Outcome {
        let options = callOptions(for: transaction.then + transaction.otherwise)
        var outcome = try await store.commit(scope.stored(transaction), options: options)
        outcome.results = outcome.results.map(scope.shown)
        return outcome
    }

    private func callOptions(for operations: [KeyOperation]) -> CallOptions {
        var valueBytes = 0
        for case .set(let value, _, _) in operations.map(\.action) { valueBytes += value.count }
        return CallOptions(timeout: session.timeouts.write(valueBytes: valueBytes))
    }
}
