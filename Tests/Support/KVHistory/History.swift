internal import KVShardMap

/// What was done to a cluster, and what was seen of it. The order within each list means nothing.
///
/// The calls of each key must have a linearizable order, in which:
/// - Records vanish only when they expire, or when all processes of their shard have exited.
/// - No value expires before its time to live, counted from the start of its call. So no lock expires early.
/// - Each call takes effect at most once, with one version.
/// - Versions grow in the order of a key's writes, even across the loss of a shard.
/// - A write in doubt either never takes effect, or does so before a later write of its client to that shard has
///   returned. That write must have begun when no older call was open.
package struct History: Sendable {
    package var operations: [Operation] = []
    package var losses: [Loss] = []
    /// Decides which keys a loss concerns.
    package var shardCount = 1
    package var hashTags = false
    /// How much sooner or later than asked for a value may expire: clocks drift, and messages take time.
    package var expiryTolerance = ExpiryTolerance()

    package struct ExpiryTolerance: Sendable {
        package var drift: Double
        /// For rounding. A lock's owner counts its time from the begin of its call.
        package var earlyMilliseconds: UInt64
        package var lateMilliseconds: UInt64
        /// How much later still single values may end, because a fault held up their copies.
        package var lateValues: [[UInt8]: UInt64] = [:]

        package init(drift: Double = 0.04, earlyMilliseconds: UInt64 = 5, lateMilliseconds: UInt64 = 100) {
            self.drift = drift
            self.earlyMilliseconds = earlyMilliseconds
            self.lateMilliseconds = lateMilliseconds
        }
    }

    package init() {}

    /// One violation at most for each key: what comes after the first one proves nothing.
    package func violations() -> [Violation] {
        let keys = Dictionary(grouping: closingCalls(), by: \.key)
        return keys.sorted { $0.key.lexicographicallyPrecedes($1.key) }.compactMap { key, operations in
            let shard = shard(of: key)
            let losses = losses.filter { $0.shard == shard }.sorted { $0.span.begin < $1.span.begin }
            let lasting = operations.filter { operation in !losses.contains { $0.mayHaveAnswered(operation) } }
            let operations = losses.reduce(lasting) { $1.allowingRepeats($0) }
            let rolledBack = losses.sorted { $0.span.end > $1.span.end }
                .reduce(operations) { $1.addingRollback(of: key, to: $0) }
            var checker = KeyChecker(
                losses.reduce(rolledBack) { $1.allowingOlderRecords($0) },
                losses: losses.filter { $0.remains == .nothing || $0.remains == .older }.map(\.span),
                expiryTolerance
            )
            let versions = VersionChecker(
                operations.filter { operation in !losses.contains { $0.explains(operation) } },
                setbacks: losses.filter { $0.remains == .older }.map(\.span)
            )
            return checker.violation() ?? versions.violation()
        }
    }

    private func shard(of key: [UInt8]) -> Int {
        Int(key.withUnsafeBytes(KeyRouting(shardCount: shardCount, hashTags: hashTags).hash) % UInt32(shardCount)) + 1
    }

    /// Ends the spans of writes in doubt. A client's call tells the shard which of its calls are closed, and the shard
    /// refuses those once that call is committed (S5).
    private func closingCalls() -> [Operation] {
        var closed = operations
        let numbered = operations.indices.filter { operations[$0].call != nil }
        let series = Dictionary(grouping: numbered) {
            "\(operations[$0].call!.series) \(shard(of: operations[$0].key))"
        }
        for indices in series.values {
            let calls = indices.map { operations[$0] }
            for index in indices where operations[index].outcome == .unknown {
                let write = operations[index]
                let shard = shard(of: write.key)
                if losses.contains(where: { $0.shard == shard && $0.repeatsCalls && !$0.span.precedes(write.span) }) {
                    continue
                }
                // Every call that may have a lower number has ended by then.
                let quiet = calls.lazy.filter { $0.span.begin <= write.call!.end }.map(\.call!.end).max()!
                let later = calls.lazy.filter { $0.span.begin > quiet && $0.outcome == .done }
                closed[index].span.end = later.map(\.span.end).min() ?? Span.never
            }
        }
        return closed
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
