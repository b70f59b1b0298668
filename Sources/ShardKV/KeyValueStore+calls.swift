extension KeyValueStore {
    /// The value of a key; nil if it has none, or its time to live is over.
    /// - Parameters: see `ReadOptions`.
    /// - Throws: INVALID_ARGUMENT for an empty or too large key; otherwise an error of a read, see `ShardKVError`.
    public func get(
        _ key: some ByteRepresentable,
        staleAllowed: Bool = false,
        isHedged: Bool? = nil,
        timeout: Duration? = nil
    ) async throws(ShardKVError) -> [UInt8]? {
        let options = ReadOptions(staleAllowed: staleAllowed, isHedged: isHedged, timeout: timeout)
        return try await get(key.bytes, options: options)
    }

    /// The value of a key as text, `Data`, or a type of your own; nil if it has none.
    /// - Throws: FAILED_PRECONDITION if the value stands for nothing of this type; otherwise as `get`.
    public func get<Value: ByteRepresentable>(
        _ key: some ByteRepresentable,
        as type: Value.Type,
        staleAllowed: Bool = false,
        isHedged: Bool? = nil,
        timeout: Duration? = nil
    ) async throws(ShardKVError) -> Value? {
        let options = ReadOptions(staleAllowed: staleAllowed, isHedged: isHedged, timeout: timeout)
        guard let bytes = try await get(key.bytes, options: options) else { return nil }
        if let value = Value(bytes: bytes) { return value }
        throw ShardKVError(.failedPrecondition, "the value is not a \(type): \(bytes.count) bytes")
    }

    /// The value of a key with its version and the rest of its time to live; nil if it has none.
    /// - Throws: as `get`.
    public func getEntry(
        _ key: some ByteRepresentable,
        staleAllowed: Bool = false,
        isHedged: Bool? = nil,
        timeout: Duration? = nil
    ) async throws(ShardKVError) -> Entry? {
        let options = ReadOptions(staleAllowed: staleAllowed, isHedged: isHedged, timeout: timeout)
        return try await getEntry(key.bytes, options: options)
    }

    /// Stores a value, in place of the one before and its time to live. `set(_:_:options:)` also returns its version.
    /// - Parameters:
    ///   - ttl: how long the value lives, above zero; nil = for ever.
    ///   - timeout: of the whole call; nil = as the store is configured.
    /// - Throws: INVALID_ARGUMENT for an empty key, a TTL that is not above zero, or a key or value that is too large;
    ///   otherwise an error of a write, see `ShardKVError`.
    public func set(
        _ key: some ByteRepresentable,
        _ value: some ByteRepresentable,
        ttl: Duration? = nil,
        timeout: Duration? = nil
    ) async throws(ShardKVError) {
        try await set(key.bytes, value.bytes, ttl: ttl, timeout: timeout)
    }

    /// Stores a value by calling `set(_:_:options:)`.
    /// - Throws: as `set(_:_:options:)`.
    public func set(_ key: [UInt8], _ value: [UInt8], ttl: Duration?, timeout: Duration?) async throws(ShardKVError) {
        _ = try await set(key, value, options: WriteOptions(ttl: ttl, timeout: timeout))
    }

    /// Removes a key; it need not be there.
    /// - Throws: INVALID_ARGUMENT for an empty or too large key; otherwise an error of a write, see `ShardKVError`.
    public func delete(_ key: some ByteRepresentable, timeout: Duration? = nil) async throws(ShardKVError) {
        try await delete(key.bytes, options: WriteOptions(timeout: timeout))
    }
}
