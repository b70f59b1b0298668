/// Calls that depend on what is in place.
///
/// A call that throws with `isIndeterminate` may have happened: read the key to learn it.
extension KeyValueStore {
    /// Stores a value if the key has none.
    /// - Returns: the new entry's version; nil = the key has a value.
    /// - Throws: as `set`.
    public func setIfAbsent(
        _ key: some ByteRepresentable,
        _ value: some ByteRepresentable,
        ttl: Duration? = nil,
        timeout: Duration? = nil
    ) async throws(ShardKVError) -> Entry.Version? {
        try await set(key.bytes, value.bytes, options: WriteOptions(ttl: ttl, if: .absent, timeout: timeout))
    }

    /// Stores a value if nobody has written the key since `version`.
    /// - Returns: the new entry's version; nil = another version is in place, or none.
    /// - Throws: INVALID_ARGUMENT for the version 0; otherwise as `set` without a condition.
    public func set(
        _ key: some ByteRepresentable,
        _ value: some ByteRepresentable,
        ifVersion version: Entry.Version,
        ttl: Duration? = nil,
        timeout: Duration? = nil
    ) async throws(ShardKVError) -> Entry.Version? {
        try await set(key.bytes, value.bytes, options: WriteOptions(ttl: ttl, if: .version(version), timeout: timeout))
    }

    /// Removes a key if nobody has written it since `version`.
    /// - Returns: false = another version is in place, or none.
    /// - Throws: INVALID_ARGUMENT for the version 0; otherwise as `delete` without a condition.
    public func delete(
        _ key: some ByteRepresentable,
        ifVersion version: Entry.Version,
        timeout: Duration? = nil
    ) async throws(ShardKVError) -> Bool {
        try await delete(key.bytes, options: WriteOptions(if: .version(version), timeout: timeout))
    }

    /// Replaces a value if it is the expected one.
    /// - Returns: false = the key has another value, or none.
    /// - Throws: ABORTED if others change the key at every attempt; otherwise as `get` and `set`.
    public func compareAndSet(
        _ key: some ByteRepresentable,
        expected: some ByteRepresentable,
        new value: some ByteRepresentable,
        ttl: Duration? = nil,
        timeout: Duration? = nil
    ) async throws(ShardKVError) -> Bool {
        let (key, expected, value) = (key.bytes, expected.bytes, value.bytes)
        return try await tryUntilDone(timeout) { timeout throws(ShardKVError) in
            let entry = try await getEntry(key, options: ReadOptions(timeout: timeout))
            guard let entry, entry.value == expected else { return false }
            let options = WriteOptions(ttl: ttl, if: .version(entry.version), timeout: timeout)
            return try await set(key, value, options: options) == nil ? nil : true
        }
    }

    /// Adds to a number that is stored as decimal text; a key without a value counts as 0.
    /// - Parameters:
    ///   - ttl: how long a number lives that begins with this call; one that is there keeps its time to live.
    ///   - timeout: of the whole call; nil = as the store is configured, for each attempt.
    /// - Returns: the sum.
    /// - Throws: FAILED_PRECONDITION if the value is not a whole number, OUT_OF_RANGE if the sum is not one of 64 bits,
    ///   ABORTED if others change the key at every attempt; otherwise as `get` and `set`.
    @discardableResult
    public func increment(
        _ key: some ByteRepresentable,
        by amount: Int64 = 1,
        ttl: Duration? = nil,
        timeout: Duration? = nil
    ) async throws(ShardKVError) -> Int64 {
        let key = key.bytes
        return try await tryUntilDone(timeout) { timeout throws(ShardKVError) in
            let began = ContinuousClock.now
            let entry = try await getEntry(key, options: ReadOptions(timeout: timeout))
            var options = WriteOptions(ttl: ttl, if: .absent, timeout: timeout)
            var number: Int64 = 0
            if let entry {
                guard let text = String(bytes: entry.value), let present = Int64(text) else {
                    throw ShardKVError(.failedPrecondition, "the value is not a whole number of 64 bits")
                }
                number = present
                options.ttl = entry.ttl
                // The time between the read and the write is about as long as the read took.
                options.ttlPassed = .now - began
                options.condition = .version(entry.version)
            }
            let (sum, overflow) = number.addingReportingOverflow(amount)
            if overflow { throw ShardKVError(.outOfRange, "\(number) + \(amount) is beyond 64 bits") }
            return try await set(key, Array("\(sum)".utf8), options: options) == nil ? nil : sum
        }
    }

    /// Repeats a read and a write that depends on it, as long as others write in between. Each time, one of them has
    /// succeeded.
    private func tryUntilDone<Output>(
        _ timeout: Duration?,
        _ attempt: (_ timeout: Duration?) async throws(ShardKVError) -> Output?
    ) async throws(ShardKVError) -> Output {
        let end = timeout.map { ContinuousClock.now + $0 }
        for round in 0..<1000 {
            let left = end.map { $0 - .now }
            if let left, left <= .zero { break }
            if let output = try await attempt(left) { return output }
            // A random wait keeps callers that conflicted from conflicting again.
            let longest = Duration.milliseconds(1 << min(round, 5))
            do { try await Task.sleep(for: longest * Double.random(in: 0...1)) } catch {
                throw ShardKVError(.cancelled, "the call was cancelled")
            }
        }
        throw ShardKVError(.aborted, "others changed the key at every attempt")
    }
}
