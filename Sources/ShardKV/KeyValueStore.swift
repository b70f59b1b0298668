/// What a program needs of a ShardKV cluster. `ShardKVClient` is one; in tests `InMemoryStore` of the product
/// `ShardKVTesting` takes its place.
///
/// The other calls (`setIfAbsent`, `increment`, those with text and with many keys) are made of these five, for every
/// store.
public protocol KeyValueStore: Sendable {
    /// The value of a key; nil if it has none, or its time to live is over.
    /// - Throws: INVALID_ARGUMENT for an empty or too large key; otherwise an error of a read, see `ShardKVError`.
    func get(_ key: [UInt8], options: ReadOptions) async throws(ShardKVError) -> [UInt8]?

    /// The value of a key with its version and the rest of its time to live; nil if it has none.
    /// - Throws: INVALID_ARGUMENT for an empty or too large key; otherwise an error of a read, see `ShardKVError`.
    func getEntry(_ key: [UInt8], options: ReadOptions) async throws(ShardKVError) -> Entry?

    /// Stores a value, in place of the one before and its time to live.
    /// - Returns: the new entry's version; nil = the condition did not hold, and nothing has changed.
    /// - Throws: INVALID_ARGUMENT for an empty key, a TTL that is not above zero, or a key or value that is too large;
    ///   otherwise an error of a write, see `ShardKVError`.
    func set(_ key: [UInt8], _ value: [UInt8], options: WriteOptions) async throws(ShardKVError) -> Entry.Version?

    /// Stores a value without a condition, and asks for no version. Only such a Set can be replicated by the client.
    /// The default calls `set(_:_:options:)`.
    /// - Throws: as `set(_:_:options:)`.
    func set(_ key: [UInt8], _ value: [UInt8], ttl: Duration?, timeout: Duration?) async throws(ShardKVError)

    /// Removes a key; it need not be there.
    /// - Returns: whether the condition held. If not, nothing has changed.
    /// - Throws: INVALID_ARGUMENT for an empty or too large key; otherwise an error of a write, see `ShardKVError`.
    @discardableResult
    func delete(_ key: [UInt8], options: WriteOptions) async throws(ShardKVError) -> Bool
}

/// How a key is read.
public struct ReadOptions: Hashable, Sendable {
    /// Accepts the first replica's own record, which may be out of date. Use it when no replica can give a current one.
    public var staleAllowed: Bool
    /// Ask a second replica while the first takes unusually long; nil = as the store is configured.
    public var isHedged: Bool?
    /// The timeout of the whole call. Nil = as the store is configured.
    public var timeout: Duration?

    /// The defaults, but for what is given.
    public init(staleAllowed: Bool = false, isHedged: Bool? = nil, timeout: Duration? = nil) {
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
        /// The value of this version. The version 0 is INVALID_ARGUMENT.
        case version(Entry.Version)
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
    /// What has to be in place.
    public var condition: Condition
    /// What it needs of the disks; nil = as the store is configured.
    public var durability: Durability?
    /// The timeout of the whole call. Nil = as the store is configured.
    public var timeout: Duration?
    /// How much of `ttl` has passed already, where it is the rest of an entry's.
    package var ttlPassed = Duration.zero

    /// The defaults, but for what is given.
    public init(
        ttl: Duration? = nil,
        if condition: Condition = .none,
        durability: Durability? = nil,
        timeout: Duration? = nil
    ) {
        self.ttl = ttl
        self.condition = condition
        self.durability = durability
        self.timeout = timeout
    }
}

extension WriteOptions {
    /// On the wire a TTL of 0 means "never expires", and the version 0 "no condition".
    package func check() throws(ShardKVError) {
        if let ttl, ttl <= .zero {
            throw ShardKVError(.invalidArgument, "the TTL must be above 0, not \(ttl); without one a value stays")
        }
        if condition == .version(0) { throw ShardKVError(.invalidArgument, "no value has the version 0") }
    }
}
