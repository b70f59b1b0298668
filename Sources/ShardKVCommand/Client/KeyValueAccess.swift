import ShardKV

/// The calls of get, set, delete, incr, the shell and the stress tester: to the cluster, or by way of one node.
struct KeyValueAccess: Sendable {
    private let client: ShardKVClient
    private let options: ClientOptions
    private let staleAllowed: Bool

    /// - Parameter staleAllowed: see `ReadOptions`. With --node it is meant: the command asks what this node has.
    init(_ client: ShardKVClient, _ options: ClientOptions, staleAllowed: Bool = false) {
        self.client = client
        self.options = options
        self.staleAllowed = staleAllowed || options.node != nil
    }

    private var store: any KeyValueStore {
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

    /// - Returns: whether the condition held.
    @discardableResult
    func delete(
        _ key: [UInt8],
        if condition: WriteOptions.Condition = .none
    ) async throws(ShardKVError) -> Bool {
        let write = WriteOptions(if: condition, timeout: options.plainTimeout)
        return try await store.delete(key, options: write)
    }

    func increment(_ key: [UInt8], by amount: Int64, ttl: Duration?) async throws(ShardKVError) -> Int64 {
        try await store.increment(key, by: amount, ttl: ttl, timeout: options.plainTimeout)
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
