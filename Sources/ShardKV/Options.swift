/// How a key is read.
public struct ReadOptions: Hashable, Sendable {
    /// Accepts the first replica's own record, which may be out of date. Use it when no replica can give a current one.
    public var staleAllowed: Bool
    /// Ask a second replica while the first takes unusually long; nil = as the store is configured.
    public var isHedged: Bool?
    /// The timeout of the whole call. Nil = as the store is configured.
    public var timeout: Duration?
    /// Returns an empty value in place of the key's. Use it to read only the version and the time to live.
    public var omitsValue: Bool

    /// The defaults, but for what is given.
    public init(staleAllowed: Bool = false, isHedged: Bool? = nil, timeout: Duration? = nil, omitsValue: Bool = false) {
        self.omitsValue = omitsValue
        self.staleAllowed = staleAllowed
        self.isHedged = isHedged
        self.timeout = timeout
    }
}

/// How a key is written.
public struct WriteOptions: Hashable, Sendable {
    /// What has to be in place for a write to happen.
    public enum Condition: Hashable, Sendable {
        /// Anything.
        case none
        /// No value.
        case absent
        /// Any value.
        case present
        /// The value of this version. The version 0 is INVALID_ARGUMENT.
        case version(Entry.Version)
        /// This value.
        case value([UInt8])

        /// This value, given as text, `Data`, or a type of your own.
        public static func equals(_ value: some ByteRepresentable) -> Condition { .value(value.bytes) }
    }

    /// The least that a write needs of the disks. At each level it returns when all replicas have it.
    public enum Durability: String, CaseIterable, Sendable {
        /// It needs no disk, and waits for none.
        case memory
        /// It is on the disks within a second. It fails with FAILED_PRECONDITION if a replica has no data directory.
        case logged
        /// It returns when it is on the disks. It fails if a replica has no disk, or one that fails.
        case durable
    }

    /// How long the value lives, in whole milliseconds (a part of one counts as one), above zero; nil = for ever.
    public var ttl: Duration?
    /// A key that has a value keeps its time to live. Then `ttl` counts only for a key without a value.
    public var keepsTTL: Bool
    /// What has to be in place.
    public var condition: Condition
    /// What it needs of the disks; nil = as the store is configured.
    public var durability: Durability?
    /// The timeout of the whole call. Nil = as the store is configured.
    public var timeout: Duration?

    /// The defaults, but for what is given.
    public init(
        ttl: Duration? = nil,
        keepsTTL: Bool = false,
        if condition: Condition = .none,
        durability: Durability? = nil,
        timeout: Duration? = nil
    ) {
        self.ttl = ttl
        self.keepsTTL = keepsTTL
        self.condition = condition
        self.durability = durability
        self.timeout = timeout
    }
}

/// What every write takes, whatever it does.
public struct CallOptions: Hashable, Sendable {
    /// What the write needs of the disks; nil = as the store is configured.
    public var durability: WriteOptions.Durability?
    /// The timeout of the whole call. Nil = as the store is configured.
    public var timeout: Duration?

    /// The defaults, but for what is given.
    public init(durability: WriteOptions.Durability? = nil, timeout: Duration? = nil) {
        self.durability = durability
        self.timeout = timeout
    }
}
