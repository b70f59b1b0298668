import ShardKV

/// The calls of the commands that read and write keys: to the cluster, or by way of one node.
struct KeyValueAccess: Sendable {
    let client: ShardKVClient
    private let options: ClientOptions
    private let staleAllowed: Bool

    /// - Parameter staleAllowed: see `ReadOptions`. With --node it is meant: the command asks what this node has.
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

    /// - Parameter ttl: nil = never expires.
    func set(_ key: [UInt8], _ value: [UInt8], ttl: Duration?) async throws(ShardKVError) {
        try await store.set(key, value, ttl: ttl, timeout: options.writeTimeout(valueBytes: value.count))
    }

    /// - Returns: the version; nil = the condition did not hold.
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

    /// - Returns: nil = the key has no value.
    func ttl(of key: [UInt8]) async throws(ShardKVError) -> TimeToLive? {
        var options = readOptions
        options.omitsValue = true
        return try await store.getEntry(key, options: options).map { TimeToLive($0.ttl) }
    }

    func keys(withPrefix prefix: [UInt8]) throws(ShardKVError) -> Scan {
        try store.scan(prefix: prefix, withValues: false, timeout: options.readTimeout)
    }

    /// Also a get, which needs no transaction here.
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
    /// `withClient` for a command that reads and writes keys. A `ShardKVError` of `body` ends the command.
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
    /// Writes exactly a value's bytes. On a terminal the value ends its line.
    /// - Throws: `notFound` for nil.
    func writeValue(_ value: [UInt8]?) throws(CommandFailure) {
        guard let value else { throw .notFound }
        let newline = UInt8(ascii: "\n")
        try write(value + (isTerminal && value.last != newline ? [newline] : []))
    }
}

extension CommandFailure {
    /// `CODE: message`, and of a single node's failure `CODE: NODE: message`.
    init(_ error: ShardKVError) {
        if let replica = error.replicaFailures.first, error.replicaFailures.count == 1, replica.code == error.code {
            self.init("\(error.code): \(replica.node): \(replica.message)")
        } else {
            self.init("\(error.code): \(error.message)")
        }
        isTransient = error.mayPass
    }
}
