/// Checks conditions on several keys and then runs operations, as one atomic step. It is all or nothing: neither a
/// crash nor a ``RefusedStep`` leaves it partly applied.
///
/// All keys must belong to one shard. Give them the same `{tag}`, in a shard map with `"hashTags": true`.
public struct Transaction: Hashable, Sendable {
    /// A condition on one key.
    public struct Check: Hashable, Sendable {
        /// The key.
        public var key: [UInt8]
        /// The condition on the key. It must not be `.none`.
        public var condition: WriteOptions.Condition

        /// Creates a check that the key meets the condition.
        public init(_ key: some ByteRepresentable, _ condition: WriteOptions.Condition) {
            self.key = key.bytes
            self.condition = condition
        }

        /// The key has no value.
        public static func absent(_ key: some ByteRepresentable) -> Check { Check(key, .absent) }

        /// The key has a value.
        public static func present(_ key: some ByteRepresentable) -> Check { Check(key, .present) }

        /// The key has a value of this version.
        public static func version(of key: some ByteRepresentable, is version: Entry.Version) -> Check {
            Check(key, .version(version))
        }

        /// The key has this value.
        public static func value(of key: some ByteRepresentable, is value: some ByteRepresentable) -> Check {
            Check(key, .equals(value))
        }
    }

    /// The result of a transaction.
    public struct Outcome: Hashable, Sendable {
        /// True if all checks held and the `then` operations ran, and false if the `otherwise` operations ran.
        public var succeeded: Bool
        /// The outcome of each operation that ran, in order.
        public var results: [KeyOperation.Outcome]

        /// Creates an outcome, for use in a custom ``KeyValueStore``.
        public init(succeeded: Bool, results: [KeyOperation.Outcome]) {
            self.succeeded = succeeded
            self.results = results
        }
    }

    /// The operation that its own condition or limit has refused, so that the transaction wrote nothing. It comes in
    /// ``ShardKVError/refusedStep``.
    public struct RefusedStep: Hashable, Sendable {
        /// Whether the operation is one of `otherwise`, and not of `then`.
        public var isInOtherwise: Bool
        /// The operation's position in that list, from 0.
        public var index: Int
        /// The counter as a refused increment found it, after the operations before it. Nil if a condition has failed.
        public var counter: Int64?
        /// That counter's remaining time to live, or nil if it never expires.
        public var ttl: Duration?

        /// Creates a refused step, for use in tests or in a custom ``KeyValueStore``.
        public init(isInOtherwise: Bool = false, index: Int, counter: Int64? = nil, ttl: Duration? = nil) {
            self.isInOtherwise = isInOtherwise
            self.index = index
            self.counter = counter
            self.ttl = ttl
        }
    }

    private static let maxItems = 128

    /// The conditions that decide which operations run, at most 128.
    public var checks: [Check]
    /// The operations that run if all checks hold, at most 128. Each sees the writes of the earlier ones.
    public var then: [KeyOperation]
    /// The operations that run if a check fails, at most 128.
    public var otherwise: [KeyOperation]

    /// Creates a transaction.
    public init(if checks: [Check] = [], then: [KeyOperation] = [], otherwise: [KeyOperation] = []) {
        self.checks = checks
        self.then = then
        self.otherwise = otherwise
    }

    package var keys: [[UInt8]] { checks.map(\.key) + (then + otherwise).map(\.key) }

    package func check() throws(ShardKVError) {
        let longest = max(checks.count, then.count, otherwise.count)
        if longest == 0 { throw ShardKVError(.invalidArgument, "the transaction is empty; give it an operation") }
        guard longest <= Self.maxItems else {
            let message = "transaction too large: a list has \(longest) items (limit \(Self.maxItems)); split it"
            throw ShardKVError(.invalidArgument, message)
        }
        for check in checks {
            try check.condition.check()
            if check.key.isEmpty { throw ShardKVError(.invalidArgument, "the key is empty") }
            if check.condition == .none { throw ShardKVError(.invalidArgument, "a check needs a condition") }
        }
        for operation in then + otherwise { try operation.check(isInTransaction: true) }
    }
}

extension KeyValueStore {
    /// Checks conditions, and then runs operations, all as one step. See ``Transaction``.
    /// ```swift
    /// let outcome = try await store.transact(
    ///     if: [.absent("{eve}:order:17")],
    ///     then: [.set("{eve}:order:17", order), .increment("{eve}:orders")],
    ///     otherwise: [.get("{eve}:order:17")]
    /// )
    /// ```
    /// If an operation fails with an error, or its own condition or limit refuses it, nothing is written.
    /// - Throws: FAILED_PRECONDITION with ``ShardKVError/refusedStep`` if an operation is refused; INVALID_ARGUMENT if
    ///   the keys belong to different shards; RESOURCE_EXHAUSTED if the results have more than 1 MiB of values;
    ///   otherwise the same errors as the individual operations.
    @discardableResult
    public func transact(
        if checks: [Transaction.Check] = [],
        then: [KeyOperation],
        otherwise: [KeyOperation] = [],
        timeout: Duration? = nil
    ) async throws(ShardKVError) -> Transaction.Outcome {
        let transaction = Transaction(if: checks, then: then, otherwise: otherwise)
        return try await commit(transaction, options: CallOptions(timeout: timeout))
    }
}
