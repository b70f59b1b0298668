import ShardKV

/// Reads and writes keys for the commands, through the whole cluster or through the single node given by --node.
struct KeyValueAccess: Sendable {
    let client: ShardKVClient
    private let options: ClientOptions
    private let staleAllowed: Bool

    /// - Parameter staleAllowed: whether reads may return a replica's local, possibly stale value. --node implies it.
    init(_ client: ShardKVClient, _ options: ClientOptions, staleAllowed: Bool = false) {
        self.client = client
        self.options = options
        self.staleAllowed = staleAllowed || options.node != nil
    }

    var store: any KeyValueStore {
        get throws(ShardKVError) {
            if let node = options.node { return try client.replica(node) }
            return client
        }
    }

    private var readOptions: ReadOptions { ReadOptions(staleAllowed: staleAllowed, timeout: options.readTimeout) }

    func get(_ key: [UInt8]) async throws(ShardKVError) -> [UInt8]? {
        try await store.get(key, options: readOptions)
    }

    func getEntry(_ key: [UInt8]) async throws(ShardKVError) -> Entry? {
        try await store.getEntry(key, options: readOptions)
    }

    /// - Parameter ttl: the time to live, or nil if the value never expires.
    func set(_ key: [UInt8], _ value: [UInt8], ttl: Duration?) async throws(ShardKVError) {
        try await store.set(key, value, ttl: ttl, timeout: options.writeTimeout(valueBytes: value.count))
    }

    /// Stores a value if the condition holds. Returns the new version, or nil if the condition did not hold.
    func set(
        _ key: [UInt8],
        _ value: [UInt8],
        ttl: Duration?,
        if condition: WriteOptions.Condition
    ) async throws(ShardKVError) -> Entry.Version? {
        let timeout = options.writeTimeout(valueBytes: value.count)
        let write = WriteOptions(ttl: ttl, if: condition, timeout: timeout)
        return try await store.set(key, value, options: write)
    }

    /// Returns the key's remaining TTL, or nil if the key has no value.
    func ttl(of key: [UInt8]) async throws(ShardKVError) -> TTLArgument? {
        var options = readOptions
        options.omitsValue = true
        return try await store.getEntry(key, options: options).map { TTLArgument($0.ttl) }
    }

    func keys(withPrefix prefix: [UInt8]) throws(ShardKVError) -> Scan {
        try store.scan(prefix: prefix, withValues: false, timeout: options.readTimeout)
    }

    /// Performs one operation. Unlike `KeyValueStore.perform`, this also accepts a get.
    func perform(_ operation: KeyOperation) async throws(ShardKVError) -> KeyOperation.Outcome {
        if operation.action == .get { return KeyOperation.Outcome(value: try await get(operation.key)) }
        return try await store.perform(operation, options: callOptions(for: [operation]))
    }

    func commit(_ transaction: Transaction) async throws(ShardKVError) -> Transaction.Outcome {
        try await store.commit(transaction, options: callOptions(for: transaction.then + transaction.otherwise))
    }

    private func callOptions(for operations: [KeyOperation]) -> CallOptions {
        var valueBytes = 0
        for case .set(let value, _, _) in operations.map(\.action) { valueBytes += value.count }
        return CallOptions(timeout: options.writeTimeout(valueBytes: valueBytes))
    }
}

extension ClientOptions {
    /// Like `withClient`, for a command that reads and writes keys. Errors from `body` become a `CommandFailure`.
    func withAccess<Result>(
        _ configure: (inout ShardKVClient.Configuration) -> Void = { _ in },
        staleAllowed: Bool = false,
        _ body: (KeyValueAccess) async throws -> Result
    ) async throws(CommandFailure) -> Result {
        try await withClient(configure) { client throws(CommandFailure) in
            do { return try await body(KeyValueAccess(client, self, staleAllowed: staleAllowed)) } catch {
                throw error as? CommandFailure ?? (error as? ShardKVError).map { CommandFailure($0) }
                    ?? CommandFailure("\(error)")
            }
        }
    }
}

extension StandardStream {
    /// Writes a value's exact bytes, and adds a missing final newline on a terminal.
    /// - Throws: `notFound` if `value` is nil.
    func writeValue(_ value: [UInt8]?) throws(CommandFailure) {
        guard let value else { throw .notFound }
        let newline = UInt8(ascii: "\n")
        try write(value + (isTerminal && value.last != newline ? [newline] : []))
    }
}

extension CommandFailure {
    /// Formats an error as `CODE: message`, or as `CODE: NODE: message` if a single node failed.
    init(_ error: ShardKVError) {
        if let replica = error.replicaFailures.first, error.replicaFailures.count == 1, replica.code == error.code {
            self.init("\(error.code): \(replica.node): \(replica.message)")
        } else {
            self.init("\(error.code): \(error.message)")
        }
        isTransient = error.isRetryable
        isUnavailable = error.code == .unavailable
        isTooLarge = error.code == .resourceExhausted && !error.isRetryable && !error.isIndeterminate
    }
}
