package import KVClient
internal import KVCore
package import KVWire

/// Implements `KeyValueStore` by translating each call into a request for `ClusterClient`.
extension ShardKVClient: KeyValueStore {
    /// See `KeyValueStore`.
    public func get(_ key: [UInt8], options: ReadOptions) async throws(ShardKVError) -> [UInt8]? {
        let response = try await read(GetRequest(key, options), options)
        return response.wasFound ? response.value : nil
    }

    /// See `KeyValueStore`.
    public func getEntry(_ key: [UInt8], options: ReadOptions) async throws(ShardKVError) -> Entry? {
        Entry(try await read(GetRequest(key, options, withMetadata: true), options))
    }

    /// See `KeyValueStore`.
    public func perform(_ operation: KeyOperation, options: CallOptions) async throws(ShardKVError)
        -> KeyOperation.Outcome
    {
        let request = try operation.mutation()
        return KeyOperation.Outcome(try await write(request, options.timeout), of: operation)
    }

    /// See `KeyValueStore`.
    public func commit(_ transaction: Transaction, options: CallOptions) async throws(ShardKVError)
        -> Transaction.Outcome
    {
        let request = try TransactRequest(transaction)
        return try Transaction.Outcome(await write(request, options.timeout), of: transaction)
    }

    /// See `KeyValueStore`.
    public func claim(_ claim: LockClaim, options: CallOptions) async throws(ShardKVError) -> LockClaim.Outcome {
        LockClaim.Outcome(try await write(LockRequest(claim), options.timeout))
    }

    /// See `KeyValueStore`.
    public func page(of scan: Scan.Position, timeout: Duration?) async throws(ShardKVError) -> Scan.Page {
        let milliseconds = timeout?.milliseconds ?? timeoutMilliseconds
        do throws(CallFailure) {
            let page = try await cluster.scan(ScanRequest(scan), shard: scan.shard, timeoutMilliseconds: milliseconds)
            return Scan.Page(page, of: scan)
        } catch { throw ShardKVError(error) }
    }

    /// See `KeyValueStore`.
    public func changes(of watch: Watch.Position) async throws(ShardKVError) -> Watch.Batch {
        do throws(CallFailure) {
            return Watch.Batch(try await cluster.watch(WatchRequest(watch), timeoutMilliseconds: timeoutMilliseconds))
        } catch { throw ShardKVError(error) }
    }

    @inline(__always)
    package func read(_ request: GetRequest, _ options: ReadOptions) async throws(ShardKVError) -> GetResponse {
        let isHedged = options.isHedged ?? configuration.hedging
        let milliseconds = options.timeout?.milliseconds ?? timeoutMilliseconds
        do throws(CallFailure) {
            return try await cluster.get(request, isHedged: isHedged, timeoutMilliseconds: milliseconds)
        } catch { throw ShardKVError(error) }
    }

    package func write(
        _ request: some MutationRequest,
        _ timeout: Duration?
    ) async throws(ShardKVError) -> MutationResponse {
        do throws(CallFailure) {
            return try await cluster.write(request, timeoutMilliseconds: timeout?.milliseconds ?? timeoutMilliseconds)
        } catch { throw ShardKVError(error) }
    }

    /// Sends a request to one specific node, without routing or retries.
    package func send<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        timeout: Duration? = nil
    ) async throws(ShardKVError) -> Request.Response {
        let milliseconds = timeout?.milliseconds ?? timeoutMilliseconds
        do throws(CallFailure) {
            return try await cluster.send(request, to: node, timeoutMilliseconds: milliseconds)
        } catch { throw ShardKVError(error) }
    }

    /// Sends a request to a node of the shard, with the routing and the retries of a read.
    package func send<Request: RequestMessage>(
        _ request: Request,
        toShard shard: Int,
        timeout: Duration
    ) async throws(ShardKVError) -> Request.Response {
        do throws(CallFailure) {
            return try await cluster.send(request, toShard: shard, timeoutMilliseconds: timeout.milliseconds)
        } catch { throw ShardKVError(error) }
    }

    package func explain(_ key: [UInt8], timeout: Duration) async throws(ShardKVError) -> Explanation {
        do throws(CallFailure) {
            return try await cluster.explain(key, timeoutMilliseconds: timeout.milliseconds)
        } catch { throw ShardKVError(error) }
    }
}
