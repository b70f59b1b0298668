/// How a key is read.
public struct ReadOptions: Hashable, Sendable {
    /// Whether to accept a replica's local value, which may be stale. Use it when no replica can give a current value.
    public var staleAllowed: Bool
    /// Whether to ask a second replica when the first is unusually slow, or nil for the store's default.
    public var isHedged: Bool?
    /// The timeout of the whole call, or nil for the store's default.
    public var timeout: Duration?
    /// Whether to return an empty value instead of the stored one. Use it to read only the version and the time to
    /// live.
    public var omitsValue: Bool

    /// Creates read options.
    public init(staleAllowed: Bool = false, isHedged: Bool? = nil, timeout: Duration? = nil, omitsValue: Bool = false) {
        self.omitsValue = omitsValue
        self.staleAllowed = staleAllowed
        self.isHedged = isHedged
        self.timeout = timeout
    }
}

/// How a key is written.
public struct WriteOptions: Hashable, Sendable {
    /// A condition that the key must meet for a write to take effect.
    public enum Condition: Hashable, Sendable {
        /// The write is unconditional.
        case none
        /// The key must have no value.
        case absent
        /// The key must have a value.
        case present
        /// The key's value must have this version. Version 0 fails with INVALID_ARGUMENT.
        case version(Entry.Version)
        /// The key must have this value.
        case value([UInt8])

        /// The key must have this value, given as text, `Data`, or a type of your own.
        public static func equals(_ value: some ByteRepresentable) -> Condition { .value(value.bytes) }
    }

    /// The time to live, which must be positive and is rounded up to whole milliseconds. If it is nil, the value never
    /// expires.
    public var ttl: Duration?
    /// Whether an existing value's time to live is kept. If so, `ttl` applies only to a key without a value.
    public var keepsTTL: Bool
    /// The condition that the key must meet.
    public var condition: Condition
    /// The timeout of the whole call, or nil for the store's default.
    public var timeout: Duration?

    /// Creates write options.
    public init(
        ttl: Duration? = nil,
        keepsTTL: Bool = false,
        if condition: Condition = .none,
        timeout: Duration? = nil
    ) {
        self.ttl = ttl
        self.keepsTTL = keepsTTL
        self.condition = condition
        self.timeout = timeout
    }
}

/// The options that all kinds of writes have in common.
public struct CallOptions: Hashable, Sendable {
    /// The timeout of the whole call, or nil for the store's default.
    public var timeout: Duration?

    /// Creates call options.
    public init(timeout: Duration? = nil) {
        self.timeout = timeout
    }
}
