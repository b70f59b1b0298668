internal import KVCore
internal import KVWire

/// The same calls by way of one node: no routing, no other node, no retry. To look into a cluster.
///
/// The node answers as it does for every client: a read finds the newest value, and a write reaches all replicas. What
/// the node itself has of a key tells a read with `staleAllowed`.
public struct ReplicaClient: KeyValueStore {
    let client: ShardKVClient
    /// The node's name in the shard map.
    public let node: String

    /// See `KeyValueStore`.
    /// - Throws: INVALID_ARGUMENT for invalid arguments; otherwise see `ShardKVError`.
    public func get(_ key: [UInt8], options: ReadOptions) async throws(ShardKVError) -> [UInt8]? {
        try await getEntry(key, options: options)?.value
    }

    /// See `KeyValueStore`.
    /// - Throws: INVALID_ARGUMENT for invalid arguments; otherwise see `ShardKVError`.
    public func getEntry(_ key: [UInt8], options: ReadOptions) async throws(ShardKVError) -> Entry? {
        let request = GetRequest(key: key, withMetadata: true, staleAllowed: options.staleAllowed)
        return Entry(try await client.send(request, to: node, timeout: options.timeout))
    }

    /// See `KeyValueStore`.
    /// - Throws: INVALID_ARGUMENT for invalid arguments; otherwise see `ShardKVError`.
    public func set(
        _ key: [UInt8],
        _ value: [UInt8],
        options: WriteOptions
    ) async throws(ShardKVError) -> Entry.Version? {
        var request = try SetRequest(key, value, options, client.configuration)
        request.withVersion = true
        let response = try await client.send(request, to: node, timeout: options.timeout)
        return response.isConditionFailed ? nil : response.version.rawValue
    }

    /// See `KeyValueStore`.
    /// - Throws: INVALID_ARGUMENT for invalid arguments; otherwise see `ShardKVError`.
    @discardableResult
    public func delete(_ key: [UInt8], options: WriteOptions) async throws(ShardKVError) -> Bool {
        let request = try DeleteRequest(key, options, client.configuration)
        let response = try await client.send(request, to: node, timeout: options.timeout)
        return !response.isConditionFailed
    }
}
