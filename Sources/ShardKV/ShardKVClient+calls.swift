internal import KVSharding
internal import KVWire

extension ShardKVClient {
    /// The value of a key; nil if it has none, or its time to live is over.
    ///
    /// One replica answers, with the newest value that was acknowledged before this call, or a newer one.
    /// - Parameters:
    ///   - key: 1 byte to 64 KiB.
    ///   - staleAllowed: the replica's own record will do, though it may be out of date.
    ///   - isHedged: ask a second replica while the first takes unusually long; nil = the configuration's.
    ///   - timeout: of the whole call; nil = the configuration's.
    /// - Throws: INVALID_ARGUMENT for an empty or too large key; otherwise an error of a read, see `ShardKVError`.
    public func get(
        _ key: [UInt8],
        staleAllowed: Bool = false,
        isHedged: Bool? = nil,
        timeout: Duration? = nil
    ) async throws(ShardKVError) -> [UInt8]? {
        try await get(key, options: ReadOptions(staleAllowed: staleAllowed, isHedged: isHedged, timeout: timeout))
    }

    /// Stores a value on all replicas of the key's shard, in place of the one before and its time to live.
    ///
    /// It asks for no version, so it follows `Configuration.replicatesSets`. `set(_:_:options:)` returns the version.
    /// - Parameters:
    ///   - key: 1 byte to 64 KiB.
    ///   - value: 0 bytes to 64 MiB.
    ///   - ttl: how long the value lives, above zero, in whole milliseconds (a part of one counts as one); nil = for
    ///     ever.
    ///   - durability: what the write needs of the disks; nil = the configuration's.
    ///   - timeout: of the whole call; nil = the configuration's.
    /// - Throws: INVALID_ARGUMENT for an empty key, a TTL that is not above zero, or a key or value that is too large;
    ///   otherwise an error of a write, see `ShardKVError`.
    public func set(
        _ key: [UInt8],
        _ value: [UInt8],
        ttl: Duration? = nil,
        durability: WriteOptions.Durability? = nil,
        timeout: Duration? = nil
    ) async throws(ShardKVError) {
        try KeyOperation.check(ttl: ttl)
        let level = DurabilityLevel(durability ?? configuration.durability)
        _ = try await write(SetRequest(key: key, value: value, ttlMilliseconds: ttl.onWire, durability: level), timeout)
    }

    /// The same calls by way of one node.
    /// - Throws: INVALID_ARGUMENT if the shard map has no such node.
    public func replica(_ node: String) throws(ShardKVError) -> ReplicaClient {
        if let shardMap, shardMap.nodes[node] == nil {
            throw ShardKVError(.invalidArgument, "the shard map has no node \(node)")
        }
        return ReplicaClient(client: self, node: node)
    }
}
