internal import KVCore

/// What was done to a cluster, and what was seen of it. The order within each list means nothing.
package struct History: Sendable {
    package var operations: [Operation] = []
    package var losses: [Loss] = []
    /// Decides which keys a loss concerns.
    package var shardCount = 1
    /// How much sooner or later than asked for a value may expire: clocks drift, and messages take time.
    package var expiryTolerance = ExpiryTolerance()

    package struct ExpiryTolerance: Sendable {
        package var drift: Double
        package var milliseconds: UInt64

        package init(drift: Double = 0.04, milliseconds: UInt64 = 0) {
            self.drift = drift
            self.milliseconds = milliseconds
        }
    }

    package init() {}

    /// One violation at most for each key: what comes after the first one proves nothing.
    package func violations() -> [Violation] {
        let keys = Dictionary(grouping: operations, by: \.key)
        return keys.sorted { $0.key.lexicographicallyPrecedes($1.key) }.compactMap { key, operations in
            let shard = Int(key.withUnsafeBytes { RoutingHash.fnv1($0) } % UInt32(shardCount)) + 1
            let losses = losses.filter { $0.shard == shard }
            let operations = Loss.separate(operations, by: losses)
            var checker = KeyChecker(operations, losses: losses.map(\.span), expiryTolerance)
            return checker.violation()
        }
    }

    /// What was done to a key, in the order of beginning.
    package func lines(of key: [UInt8]) -> [String] {
        operations.filter { $0.key == key }.sorted { $0.span.begin < $1.span.begin }.map(\.description)
    }
}

/// An operation that no order explains.
package struct Violation: Sendable, Hashable, CustomStringConvertible {
    package var operation: Operation
    package var description: String
}
