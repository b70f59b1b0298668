extension KeyValueStore {
    /// The value of a key; nil if it has none, or it has expired.
    ///
    /// ``ReadOptions`` explains the options.
    /// - Throws: INVALID_ARGUMENT for an empty or too large key; otherwise a read error, see `ShardKVError`.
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
    /// - Throws: FAILED_PRECONDITION if the value cannot be decoded as this type; otherwise the same errors as `get`.
    public func get<Value: ByteRepresentable>(
        _ key: some ByteRepresentable,
        as type: Value.Type,
        staleAllowed: Bool = false,
        isHedged: Bool? = nil,
        timeout: Duration? = nil
    ) async throws(ShardKVError) -> Value? {
        let options = ReadOptions(staleAllowed: staleAllowed, isHedged: isHedged, timeout: timeout)
        return try Value.decode(await get(key.bytes, options: options))
    }

    /// Whether a key has a value. The value is not transferred.
    /// - Throws: the same errors as `get`.
    public func exists(
        _ key: some ByteRepresentable,
        staleAllowed: Bool = false,
        timeout: Duration? = nil
    ) async throws(ShardKVError) -> Bool {
        let options = ReadOptions(staleAllowed: staleAllowed, timeout: timeout, omitsValue: true)
        return try await getEntry(key.bytes, options: options) != nil
    }

    /// The value of a key with its version and its remaining time to live; nil if it has none.
    /// - Throws: the same errors as `get`.
    public func getEntry(
        _ key: some ByteRepresentable,
        staleAllowed: Bool = false,
        isHedged: Bool? = nil,
        timeout: Duration? = nil
    ) async throws(ShardKVError) -> Entry? {
        let options = ReadOptions(staleAllowed: staleAllowed, isHedged: isHedged, timeout: timeout)
        return try await getEntry(key.bytes, options: options)
    }
}

extension ByteRepresentable {
    /// - Throws: FAILED_PRECONDITION if the bytes cannot be decoded as this type.
    static func decode(_ bytes: [UInt8]?) throws(ShardKVError) -> Self? {
        guard let bytes else { return nil }
        if let value = Self(bytes: bytes) { return value }
        throw ShardKVError(.failedPrecondition, "the value is not a \(Self.self): \(bytes.count) bytes")
    }
}
