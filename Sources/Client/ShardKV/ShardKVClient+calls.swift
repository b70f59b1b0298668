internal import KVShardMap
internal import KVWire

extension ShardKVClient {
    /// The value of a key; nil if it has none, or it has expired.
    ///
    /// One replica answers, with the newest value that was acknowledged before this call, or a newer one.
    /// - Parameters:
    ///   - key: 1 byte to 64 KiB.
    ///   - staleAllowed: whether to accept the replica's local value, which may be stale.
    ///   - isHedged: whether to ask a second replica if the first is unusually slow, or nil for the configured default.
    ///   - timeout: the timeout of the whole call, or nil for the configured default.
    /// - Throws: INVALID_ARGUMENT for an empty or too large key; otherwise a read error, see `ShardKVError`.
    public func get(
        _ key: [UInt8],
        staleAllowed: Bool = false,
        isHedged: Bool? = nil,
        timeout: Duration? = nil
    ) async throws(ShardKVError) -> [UInt8]? {
        try await get(key, options: ReadOptions(staleAllowed: staleAllowed, isHedged: isHedged, timeout: timeout))
    }

    /// Stores a value on all replicas of the key's shard, replacing the previous value and its time to live.
    ///
    /// This method returns no version. `set(_:_:options:)` returns it.
    /// - Parameters:
    ///   - key: 1 byte to 64 KiB.
    ///   - value: 0 bytes to the cluster's limit, 4 MiB by default.
    ///   - ttl: the time to live, which must be positive and is rounded up to whole milliseconds. If it is nil, the
    ///     value never expires.
    ///   - timeout: the timeout of the whole call, or nil for the configured default.
    /// - Throws: INVALID_ARGUMENT for an empty key, a TTL that is not above zero, or a key or value that is too large;
    ///   otherwise a write error, see `ShardKVError`.
    public func set(
        _ key: [UInt8],
        _ value: [UInt8],
        ttl: Duration? = nil,
        timeout: Duration? = nil
    ) async throws(ShardKVError) {
        try KeyOperation.check(ttl: ttl)
        _ = try await write(SetRequest(key: key, value: value, ttlMilliseconds: ttl.onWire), timeout)
    }

    /// Returns a client that sends every call to the given node, without failover or retries.
    /// - Throws: INVALID_ARGUMENT if the shard map has no such node.
    public func replica(_ node: String) throws(ShardKVError) -> ReplicaClient {
        if let shardMap, shardMap.nodes[node] == nil {
            throw ShardKVError(.invalidArgument, "the shard map has no node \(node)")
        }
        return ReplicaClient(client: self, node: node)
    }
}
