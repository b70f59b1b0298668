/// The writes of one key. Each is one call to the key's primary, and takes effect once.
///
/// A `ttl` must be positive, or nil for a value that never expires. A nil `timeout` selects the store's
/// default. A write that throws with `isIndeterminate` may have taken effect: read the key to find out.
extension KeyValueStore {
    /// Stores a value, replacing the previous value and its time to live. `set(_:_:options:)` also returns the new
    /// version.
    /// - Throws: INVALID_ARGUMENT for an empty key, a TTL that is not above zero, or a key or value that is too large;
    ///   otherwise a write error, see ``ShardKVError``.
    public func set(
        _ key: some ByteRepresentable,
        _ value: some ByteRepresentable,
        ttl: Duration? = nil,
        timeout: Duration? = nil
    ) async throws(ShardKVError) {
        _ = try await perform(.plainSet(key.bytes, value.bytes, ttl: ttl), timeout)
    }

    /// Stores a value if a condition holds.
    /// ```swift
    /// // Changes a session, unless it has ended. Its time to live stays.
    /// let version = try await store.set(id, cart, options: WriteOptions(keepsTTL: true, if: .present))
    /// ```
    /// - Returns: the new entry's version, or nil if the condition did not hold, and nothing has changed.
    /// - Throws: INVALID_ARGUMENT for the version 0; otherwise the same errors as `set` without a condition.
    public func set(
        _ key: some ByteRepresentable,
        _ value: some ByteRepresentable,
        options: WriteOptions
    ) async throws(ShardKVError) -> Entry.Version? {
        let set = KeyOperation.set(key, value, ttl: options.ttl, keepsTTL: options.keepsTTL, if: options.condition)
        let result = try await perform(set, options.timeout)
        return result.isRefused ? nil : result.version
    }

    /// Stores a value if the key has none.
    /// - Returns: the new entry's version, or nil if the key has a value.
    /// - Throws: the same errors as `set`.
    public func setIfAbsent(
        _ key: some ByteRepresentable,
        _ value: some ByteRepresentable,
        ttl: Duration? = nil,
        timeout: Duration? = nil
    ) async throws(ShardKVError) -> Entry.Version? {
        try await set(
            key,
            value,
            options: WriteOptions(ttl: ttl, if: .absent, timeout: timeout)
        )
    }

    /// Stores a value if nobody has written the key since `version`.
    /// - Returns: the new entry's version, or nil if the key has another version or no value.
    /// - Throws: INVALID_ARGUMENT for the version 0; otherwise the same errors as `set` without a condition.
    public func set(
        _ key: some ByteRepresentable,
        _ value: some ByteRepresentable,
        ifVersion version: Entry.Version,
        ttl: Duration? = nil,
        timeout: Duration? = nil
    ) async throws(ShardKVError) -> Entry.Version? {
        let options = WriteOptions(ttl: ttl, if: .version(version), timeout: timeout)
        return try await set(key, value, options: options)
    }

    /// Replaces a value if it is the expected one.
    /// - Returns: false if the key has another value, or none.
    /// - Throws: the same errors as `set`.
    public func compareAndSet(
        _ key: some ByteRepresentable,
        expected: some ByteRepresentable,
        new value: some ByteRepresentable,
        ttl: Duration? = nil,
        timeout: Duration? = nil
    ) async throws(ShardKVError) -> Bool {
        try await !perform(.set(key, value, ttl: ttl, if: .equals(expected)), timeout).isRefused
    }

    /// Stores a value, and returns the previous value.
    /// ```swift
    /// // An idempotency key: nil for the first caller, and the first caller's value for all others.
    /// let earlier = try await store.getAndSet(key, receipt, ttl: .seconds(86_400), if: .absent)
    /// ```
    /// - Returns: the value that the key had, whether or not the condition held, or nil if it had none.
    /// - Throws: RESOURCE_EXHAUSTED if that value has more than 1 MiB, and then nothing is written; otherwise the same
    ///   errors as `set`.
    public func getAndSet(
        _ key: some ByteRepresentable,
        _ value: some ByteRepresentable,
        ttl: Duration? = nil,
        keepsTTL: Bool = false,
        if condition: WriteOptions.Condition = .none,
        timeout: Duration? = nil
    ) async throws(ShardKVError) -> [UInt8]? {
        let set = KeyOperation.set(key, value, ttl: ttl, keepsTTL: keepsTTL, if: condition, returnsValue: true)
        return try await perform(set, timeout).value
    }

    /// Removes a key's value. Of concurrent callers, only one gets true.
    /// - Returns: whether a value was removed. It is false if the key had no value, or the condition did not hold.
    /// - Throws: INVALID_ARGUMENT for an empty or too large key, or the version 0; otherwise a write error, see
    ///   ``ShardKVError``.
    @discardableResult
    public func delete(
        _ key: some ByteRepresentable,
        if condition: WriteOptions.Condition = .none,
        timeout: Duration? = nil
    ) async throws(ShardKVError) -> Bool {
        let result = try await perform(.delete(key, if: condition), timeout)
        return result.wasFound && !result.isRefused
    }

    /// Removes a key's value if nobody has written the key since `version`.
    /// - Returns: false if the key has another version or no value.
    /// - Throws: the same errors as `delete`.
    public func delete(
        _ key: some ByteRepresentable,
        ifVersion version: Entry.Version,
        timeout: Duration? = nil
    ) async throws(ShardKVError) -> Bool {
        try await !perform(.delete(key, if: .version(version)), timeout).isRefused
    }

    /// Removes a key's value, and returns it. Of concurrent callers, only one gets it.
    /// - Throws: RESOURCE_EXHAUSTED if the value exceeds 1 MiB, in which case it is not removed; otherwise the same
    ///   errors as `delete`.
    public func getAndDelete(
        _ key: some ByteRepresentable,
        timeout: Duration? = nil
    ) async throws(ShardKVError) -> [UInt8]? {
        try await perform(.delete(key, returnsValue: true), timeout).value
    }

    /// Gives a key's value a new time to live, and so a new version. It never restores a deleted or expired key.
    ///
    /// With a `slack` above zero, the value lives for at least `ttl`, and its life is never shortened. While that much
    /// remains, the call is usually a read: it waits for no disk, and the version stays. Otherwise the value gets
    /// `ttl + slack`. A tenth of `ttl` suits sessions. Do not use it for locks.
    /// - Returns: false if the key has no value, or the condition did not hold.
    /// - Throws: INVALID_ARGUMENT if `slack` is negative, or has no `ttl`; otherwise the same errors as `set`.
    @discardableResult
    public func touch(
        _ key: some ByteRepresentable,
        ttl: Duration?,
        slack: Duration = .zero,
        if condition: WriteOptions.Condition = .none,
        timeout: Duration? = nil
    ) async throws(ShardKVError) -> Bool {
        let result = try await perform(.touch(key, ttl: ttl, slack: slack, if: condition), timeout)
        return result.wasFound && !result.isRefused
    }

    /// Returns a key's value, and gives it a new time to live, as ``touch(_:ttl:slack:if:timeout:)`` does.
    /// ```swift
    /// // A sliding session: it ends 30 to 33 minutes after its last use, and a logout is final.
    /// let session = try await store.getAndTouch(id, ttl: .seconds(1800), slack: .seconds(180))
    /// ```
    /// - Throws: RESOURCE_EXHAUSTED if the value has more than 1 MiB; otherwise the same errors as `set`.
    public func getAndTouch(
        _ key: some ByteRepresentable,
        ttl: Duration?,
        slack: Duration = .zero,
        timeout: Duration? = nil
    ) async throws(ShardKVError) -> [UInt8]? {
        try await perform(.touch(key, ttl: ttl, slack: slack, returnsValue: true), timeout).value
    }

    /// `getAndTouch` for text, `Data`, or a type of your own.
    /// - Throws: FAILED_PRECONDITION if the value cannot be decoded as this type; otherwise the same errors as
    ///   `getAndTouch`.
    public func getAndTouch<Value: ByteRepresentable>(
        _ key: some ByteRepresentable,
        as type: Value.Type,
        ttl: Duration?,
        slack: Duration = .zero,
        timeout: Duration? = nil
    ) async throws(ShardKVError) -> Value? {
        try Value.decode(await getAndTouch(key, ttl: ttl, slack: slack, timeout: timeout))
    }

    /// Adds to a counter: a whole number of 64 bits in decimal text. A key without a value counts as 0.
    ///
    /// `ttl` applies only to a new counter. An existing counter keeps its time to live.
    /// - Returns: the sum.
    /// - Throws: FAILED_PRECONDITION if the value is not such a number; OUT_OF_RANGE if the sum overflows; otherwise
    ///   the same errors as `set`.
    @discardableResult
    public func increment(
        _ key: some ByteRepresentable,
        by amount: Int64 = 1,
        ttl: Duration? = nil,
        timeout: Duration? = nil
    ) async throws(ShardKVError) -> Int64 {
        try await perform(.increment(key, by: amount, ttl: ttl), timeout).counter
    }

    /// Adds to a counter, unless the sum would be above `limit` (or below it, for a negative amount).
    /// ```swift
    /// let quota = try await store.increment("calls:eve", limit: 100, ttl: .seconds(60))
    /// if quota.isRefused { return tooManyRequests(retryAfter: quota.ttl) }
    /// ```
    /// - Returns: whether the limit prevented the increment, the counter's value, and its remaining time to live.
    /// - Throws: the same errors as `increment` without a limit.
    public func increment(
        _ key: some ByteRepresentable,
        by amount: Int64 = 1,
        limit: Int64,
        ttl: Duration? = nil,
        timeout: Duration? = nil
    ) async throws(ShardKVError) -> KeyOperation.Outcome {
        try await perform(.increment(key, by: amount, limit: limit, ttl: ttl), timeout)
    }

    private func perform(
        _ operation: KeyOperation,
        _ timeout: Duration?
    ) async throws(ShardKVError) -> KeyOperation.Outcome {
        try await perform(operation, options: CallOptions(timeout: timeout))
    }
}
