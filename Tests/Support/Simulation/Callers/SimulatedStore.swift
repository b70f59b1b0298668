internal import KVOperations
internal import KVWire
internal import ShardKV

/// Lets the Swift library's own code, such as `RedisDatabaseStore`, call the simulated cluster. It has no watches.
struct SimulatedStore: KeyValueStore {
    let session: SimulatedSession

    func get(_ key: [UInt8], options: ReadOptions) async throws(ShardKVError) -> [UInt8]? {
        try await getEntry(key, options: options)?.value
    }

    func getEntry(_ key: [UInt8], options: ReadOptions) async throws(ShardKVError) -> Entry? {
        Entry(try await session.get(GetRequest(key, options, withMetadata: true)))
    }

    func perform(_ operation: KeyOperation, options: CallOptions) async throws(ShardKVError) -> KeyOperation.Outcome {
        KeyOperation.Outcome(try await write(operation.mutation(), options), of: operation)
    }

    func commit(_ transaction: Transaction, options: CallOptions) async throws(ShardKVError) -> Transaction.Outcome {
        try Transaction.Outcome(await write(TransactRequest(transaction), options), of: transaction)
    }

    func claim(_ claim: LockClaim, options: CallOptions) async throws(ShardKVError) -> LockClaim.Outcome {
        LockClaim.Outcome(try await write(LockRequest(claim), options))
    }

    func page(of scan: Scan.Position, timeout: Duration?) async throws(ShardKVError) -> Scan.Page {
        Scan.Page(try await session.scan(ScanRequest(scan), shard: scan.shard), of: scan)
    }

    func changes(of watch: Watch.Position) async throws(ShardKVError) -> Watch.Batch {
        throw ShardKVError(.unimplemented, "SimulatedWatcher makes the watches")
    }

    private func write(_ request: some MutationRequest, _ options: CallOptions) async throws(ShardKVError)
        -> MutationResponse
    {
        try await session.write(request, timeout: options.timeout ?? session.timeouts.plain)
    }
}
