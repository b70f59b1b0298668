/// The interface of a ShardKV cluster. ``ShardKVClient`` implements it, and `InMemoryStore` from `ShardKVTesting`
/// replaces the client in tests.
///
/// Programs call `get`, `set`, `increment`, `transact`, `scan`, `watch`, `withLock` and similar methods, which
/// extensions build on the requirements below. Each requirement may also throw an error of a read or of a write, see
/// ``ShardKVError``.
public protocol KeyValueStore: Sendable {
    /// The value of a key; nil if it has none, or it has expired.
    /// - Throws: INVALID_ARGUMENT for an empty or too large key.
    func get(_ key: [UInt8], options: ReadOptions) async throws(ShardKVError) -> [UInt8]?

    /// The value of a key with its version and its remaining time to live; nil if it has none.
    /// - Throws: INVALID_ARGUMENT for an empty or too large key.
    func getEntry(_ key: [UInt8], options: ReadOptions) async throws(ShardKVError) -> Entry?

    /// Writes one key.
    /// - Throws: INVALID_ARGUMENT for an empty key, a TTL that is not above zero, a key or value that is too large, or
    ///   the action `get`. An increment throws FAILED_PRECONDITION if the value is not a whole number, and OUT_OF_RANGE
    ///   if the sum is beyond 64 bits.
    func perform(_ operation: KeyOperation, options: CallOptions) async throws(ShardKVError) -> KeyOperation.Outcome

    /// Runs a transaction.
    /// - Throws: INVALID_ARGUMENT for keys of different shards, for no key, or for a list of more than 128 items;
    ///   otherwise the same errors as `perform`.
    func commit(_ transaction: Transaction, options: CallOptions) async throws(ShardKVError) -> Transaction.Outcome

    /// Asks for a lock once. The timeout is in addition to the claim's `wait`.
    /// - Throws: INVALID_ARGUMENT for an empty key or owner, or a TTL that is not above zero.
    func claim(_ claim: LockClaim, options: CallOptions) async throws(ShardKVError) -> LockClaim.Outcome

    /// Reads one page of a scan.
    /// - Throws: INVALID_ARGUMENT for a position that did not come from this store.
    func page(of scan: Scan.Position, timeout: Duration?) async throws(ShardKVError) -> Scan.Page

    /// Waits for the next changes of a watch. It may return none. With an empty cursor it does not wait.
    /// - Throws: INVALID_ARGUMENT for an empty key, or a position that did not come from this store.
    func changes(of watch: Watch.Position) async throws(ShardKVError) -> Watch.Batch

    /// The values of many keys, each with its own outcome. The default calls `get` for each.
    func getMany(_ keys: [[UInt8]], options: ReadOptions) async -> [Result<[UInt8]?, ShardKVError>]

    /// Writes many keys, each with its own outcome. The default calls `perform` for each.
    func performMany(_ operations: [KeyOperation], options: CallOptions) async -> [Result<
        KeyOperation.Outcome, ShardKVError
    >]
}
