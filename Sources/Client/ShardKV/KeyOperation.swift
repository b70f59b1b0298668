/// One operation on one key, alone or as a step of a ``Transaction``.
public struct KeyOperation: Hashable, Sendable {
    /// The kind of operation. A `ttl` must be positive, and is rounded up to whole milliseconds. With a nil `ttl` the
    /// value never expires.
    public enum Action: Hashable, Sendable {
        /// Reads the key. It is allowed only in a transaction.
        case get
        /// Stores a value. With `keepsTTL`, `ttl` applies only to a key without a value.
        case set([UInt8], ttl: Duration?, keepsTTL: Bool)
        /// Removes the value.
        case delete
        /// Adds to a counter, unless the sum would pass the limit. `ttl` applies only to a new counter.
        case increment(by: Int64, limit: Int64?, ttl: Duration?)
        /// Gives a value a new time to live. With `slack` above zero, it only ensures that at least `ttl` remains.
        case touch(ttl: Duration?, slack: Duration = .zero)
    }

    /// The key: 1 byte to 64 KiB.
    public var key: [UInt8]
    /// The action to perform on the key.
    public var action: Action
    /// The condition that the key must meet. It must be `.none` for a get or an increment.
    public var condition = WriteOptions.Condition.none
    /// Whether the outcome includes the key's previous value, which is limited to 1 MiB. An increment returns no value.
    public var returnsValue = false
    /// Whether the outcome of a set includes the new version.
    public var returnsVersion = true

    /// Reads a key in a transaction.
    public static func get(_ key: some ByteRepresentable) -> KeyOperation {
        KeyOperation(key: key.bytes, action: .get, returnsValue: true)
    }

    /// Stores a value.
    public static func set(
        _ key: some ByteRepresentable,
        _ value: some ByteRepresentable,
        ttl: Duration? = nil,
        keepsTTL: Bool = false,
        if condition: WriteOptions.Condition = .none,
        returnsValue: Bool = false
    ) -> KeyOperation {
        let action = Action.set(value.bytes, ttl: ttl, keepsTTL: keepsTTL)
        return KeyOperation(key: key.bytes, action: action, condition: condition, returnsValue: returnsValue)
    }

    /// Removes a key's value.
    public static func delete(
        _ key: some ByteRepresentable,
        if condition: WriteOptions.Condition = .none,
        returnsValue: Bool = false
    ) -> KeyOperation {
        KeyOperation(key: key.bytes, action: .delete, condition: condition, returnsValue: returnsValue)
    }

    /// Adds to a counter. With a `limit`, the counter is left unchanged if the sum would be above the limit (or below
    /// it, for a negative amount).
    public static func increment(
        _ key: some ByteRepresentable,
        by amount: Int64 = 1,
        limit: Int64? = nil,
        ttl: Duration? = nil
    ) -> KeyOperation {
        KeyOperation(key: key.bytes, action: .increment(by: amount, limit: limit, ttl: ttl))
    }

    /// Gives a key's value a new time to live. It does nothing if the key has no value.
    ///
    /// ``KeyValueStore/touch(_:ttl:slack:if:timeout:)`` explains `slack`. In a transaction the value always gets a new
    /// version.
    public static func touch(
        _ key: some ByteRepresentable,
        ttl: Duration?,
        slack: Duration = .zero,
        if condition: WriteOptions.Condition = .none,
        returnsValue: Bool = false
    ) -> KeyOperation {
        let action = Action.touch(ttl: ttl, slack: slack)
        return KeyOperation(key: key.bytes, action: action, condition: condition, returnsValue: returnsValue)
    }

    /// A set without a condition or a result, which the client may therefore send to all replicas at once.
    static func plainSet(_ key: [UInt8], _ value: [UInt8], ttl: Duration?) -> KeyOperation {
        KeyOperation(key: key, action: .set(value, ttl: ttl, keepsTTL: false), returnsVersion: false)
    }
}

extension KeyOperation {
    package func check(isInTransaction: Bool = false) throws(ShardKVError) {
        try condition.check()
        if key.isEmpty { throw ShardKVError(.invalidArgument, "the key is empty") }
        switch action {
        case .get where !isInTransaction:
            throw ShardKVError(.invalidArgument, "a get is an operation only in a transaction; call get(_:) instead")
        case .get where condition != .none, .increment where condition != .none:
            throw ShardKVError(
                .invalidArgument,
                "a get or an increment cannot have a condition; use a transaction's checks"
            )
        case .touch(let ttl, let slack) where slack < .zero || slack > .zero && ttl == nil:
            throw ShardKVError(.invalidArgument, "slack must not be negative, and requires a TTL")
        case .set(_, let ttl, _), .increment(_, _, let ttl), .touch(let ttl, _): try Self.check(ttl: ttl)
        case .get, .delete: break
        }
    }

    /// Rejects a TTL that is not positive. On the wire, 0 would mean "never expires".
    package static func check(ttl: Duration?) throws(ShardKVError) {
        if let ttl, ttl <= .zero {
            throw ShardKVError(
                .invalidArgument,
                "the TTL must be above 0, not \(ttl); omit it for a value that never expires"
            )
        }
    }
}

extension WriteOptions.Condition {
    func check() throws(ShardKVError) {
        if self == .version(0) {
            throw ShardKVError(.invalidArgument, "version 0 is not valid: versions are always above 0")
        }
    }
}

extension KeyOperation {
    /// The result of an operation.
    public struct Outcome: Hashable, Sendable {
        /// Whether the condition failed or the counter would have passed its limit. If so, nothing has changed. A
        /// transaction throws instead.
        public var isRefused: Bool
        /// Whether the key had a value before. A set reports this only with `returnsValue`.
        public var wasFound: Bool
        /// The value that the key had before. Nil if it had none, or if `returnsValue` is false.
        public var value: [UInt8]?
        /// The version of the key's value afterwards. Nil if it has none, or if `returnsVersion` is false.
        public var version: Entry.Version?
        /// The counter's value after an increment.
        public var counter: Int64
        /// The remaining time to live after an increment or a get, or nil if the value never expires.
        public var ttl: Duration?

        /// Creates an outcome, for use in a custom ``KeyValueStore``.
        public init(
            isRefused: Bool = false,
            wasFound: Bool = false,
            value: [UInt8]? = nil,
            version: Entry.Version? = nil,
            counter: Int64 = 0,
            ttl: Duration? = nil
        ) {
            self.isRefused = isRefused
            self.wasFound = wasFound
            self.value = value
            self.version = version
            self.counter = counter
            self.ttl = ttl
        }
    }
}
