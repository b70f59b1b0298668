internal import KVClient
internal import KVWire

/// A client that sends every call to one node, without routing, failover or retries. Use it to inspect a cluster.
///
/// The usual guarantees apply: a read returns the newest value, and a write reaches all replicas. To see the node's
/// local copy of a key, read with `staleAllowed`.
public struct ReplicaClient: KeyValueStore {
    let client: ShardKVClient
    /// The node's name in the shard map.
    public let node: String

    /// See `KeyValueStore`.
    public func get(_ key: [UInt8], options: ReadOptions) async throws(ShardKVError) -> [UInt8]? {
        try await getEntry(key, options: options)?.value
    }

    /// See `KeyValueStore`.
    public func getEntry(_ key: [UInt8], options: ReadOptions) async throws(ShardKVError) -> Entry? {
        Entry(try await send(GetRequest(key, options, withMetadata: true), timeout: options.timeout))
    }

    /// See `KeyValueStore`.
    public func perform(_ operation: KeyOperation, options: CallOptions) async throws(ShardKVError)
        -> KeyOperation.Outcome
    {
        let request = try operation.mutation()
        return KeyOperation.Outcome(try await send(request, timeout: options.timeout), of: operation)
    }

    /// See `KeyValueStore`.
    public func commit(_ transaction: Transaction, options: CallOptions) async throws(ShardKVError)
        -> Transaction.Outcome
    {
        let request = try TransactRequest(transaction)
        return try Transaction.Outcome(await send(request, timeout: options.timeout), of: transaction)
    }

    /// See `KeyValueStore`.
    public func claim(_ claim: LockClaim, options: CallOptions) async throws(ShardKVError) -> LockClaim.Outcome {
        let timeout = claim.wait + (options.timeout ?? client.configuration.timeout)
        return LockClaim.Outcome(try await send(LockRequest(claim), timeout: timeout))
    }

    /// See `KeyValueStore`.
    public func page(of scan: Scan.Position, timeout: Duration?) async throws(ShardKVError) -> Scan.Page {
        Scan.Page(try await send(ScanRequest(scan), timeout: timeout), of: scan)
    }

    /// See `KeyValueStore`.
    public func changes(of watch: Watch.Position) async throws(ShardKVError) -> Watch.Batch {
        let request = WatchRequest(watch)
        let timeout = .milliseconds(request.waitMilliseconds) + client.configuration.timeout
        return Watch.Batch(try await send(request, timeout: timeout))
    }

    private func send<Request: RequestMessage>(_ request: Request, timeout: Duration?) async throws(ShardKVError)
        -> Request.Response
    {
        // A client that gets its map from the servers learns the node's address only with that.
        do throws(CallFailure) {
            let milliseconds = (timeout ?? client.configuration.timeout).milliseconds
            _ = try await client.cluster.fetchedMap(timeoutMilliseconds: milliseconds)
        } catch { throw ShardKVError(error) }
        return try await client.send(request, to: node, timeout: timeout)
    }
}
