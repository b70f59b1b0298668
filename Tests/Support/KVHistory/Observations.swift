/// What clients saw of transactions, locks, scans and watches. A `History` checks each key alone; these checks cover
/// the promises of docs/concepts/consistency.md that span several keys or several calls.
package struct Observations: Sendable {
    package typealias Key = [UInt8]

    /// One transaction that read all accounts. Transfers only move amounts between accounts, and an account without a
    /// value counts as 0, so the balances always add up to 0.
    package struct Audit: Sendable {
        var balances: [Int]
        var span: Span

        package init(balances: [Int], span: Span) {
            self.balances = balances
            self.span = span
        }
    }

    /// One owner's time with a lock.
    package struct Tenure: Sendable {
        var token: UInt64
        var requestedAt: UInt64
        /// While the owner's client said that it held the lock.
        var held: Span

        package init(token: UInt64, requestedAt: UInt64, held: Span) {
            self.token = token
            self.requestedAt = requestedAt
            self.held = held
        }
    }

    /// A complete scan of all keys.
    package struct Scan: Sendable {
        /// In the form of `Contents.summary`.
        var items: [(key: Key, value: [UInt8])]
        var span: Span

        package init(items: [(key: Key, value: [UInt8])], span: Span) {
            self.items = items
            self.span = span
        }
    }

    /// What a watcher of all keys was told.
    package enum WatchEvent: Sendable {
        /// The value is in the form of `Contents.summary`.
        case set(Key, value: [UInt8], version: UInt64, expires: Bool, at: UInt64)
        case deleted(Key, version: UInt64)
        /// The watcher has to forget all keys.
        case reset
    }

    package var audits: [Audit] = []
    package var tenures: [Tenure] = []
    /// When the lock may have vanished: its shard lost its records, or a node restarted while its clock was wrong.
    package var lockLosses: [Span] = []
    package var scans: [Scan] = []
    /// In the order of their arrival.
    package var events: [WatchEvent] = []

    package init() {}

    /// - Parameters:
    ///   - operations: all writes of the keys that were scanned and watched.
    ///   - losses: those of a key's shard.
    package func violations(_ operations: [Operation], losses: @escaping (Key) -> [Loss]) -> [String] {
        let writes = WriteIndex(operations, losses: losses)
        return tornTransfers + lockViolations + scans.flatMap { violations(of: $0, writes) } + watchViolations(writes)
    }

    /// A write in doubt that a watcher has heard of was committed. Each becomes a read of its value, so that the check
    /// of the history fails if no order has that write.
    package func watchedReads(_ operations: [Operation], losses: @escaping (Key) -> [Loss]) -> [Operation] {
        let writes = WriteIndex(operations, losses: losses)
        return events.compactMap { event in
            guard case .set(let key, let value, _, _, let time) = event, let write = writes.write(of: value, to: key),
                write.outcome == .unknown, write.span.begin <= time
            else { return nil }
            let span = Span(write.span.begin, time)
            if writes.mayHaveLost(key, during: span) { return nil }
            return Operation(client: "watcher", key: key, action: .read(write.value), span: span)
        }
    }

    /// The keys in which the watcher's copy differs from the store. There must be none some time after the last write.
    /// - Parameter store: the versions of all values that do not expire.
    package func unwatchedKeys(of store: [Key: UInt64]) -> [String] {
        var copy: [Key: UInt64] = [:]
        for event in events {
            switch event {
            case .set(let key, _, let version, let expires, _): copy[key] = expires ? nil : version
            case .deleted(let key, _): copy[key] = nil
            case .reset: copy = [:]
            }
        }
        return Set(store.keys).union(copy.keys).filter { store[$0] != copy[$0] }.map(name).sorted()
    }

    private var tornTransfers: [String] {
        // A torn transfer spoils all later sums too.
        guard let audit = audits.filter({ $0.balances.reduce(0, +) != 0 }).min(by: { $0.span.end < $1.span.end })
        else { return [] }
        return ["a transfer is torn: at \(audit.span.end) µs the balances \(audit.balances) do not add up to 0"]
    }

    private var lockViolations: [String] {
        let byToken = tenures.sorted { $0.token < $1.token }
        return byToken.indices.compactMap { index in
            let first = byToken[index]
            for next in byToken[(index + 1)...] {
                let tokens = "\(first.token) and \(next.token), at \(next.held.begin) µs"
                if next.token == first.token || next.held.begin < first.requestedAt {
                    return "the lock's tokens do not grow: \(tokens)"
                }
                let mayBeLost = lockLosses.contains { first.requestedAt <= $0.end && $0.begin <= next.held.begin }
                if !first.held.precedes(next.held), !mayBeLost { return "the lock has two owners: \(tokens)" }
            }
            return nil
        }
    }

    private func violations(of scan: Scan, _ writes: WriteIndex) -> [String] {
        let missing = Set(writes.lastingKeys(during: scan.span)).subtracting(scan.items.map(\.key)).map(name).sorted()
        let invented = scan.items.filter { !writes.mayHaveWritten($0.value, to: $0.key, by: scan.span.end) }
        return (missing.isEmpty ? [] : ["the scan at \(scan.span.begin) µs lacks \(missing)"])
            + invented.map { "the scan at \(scan.span.begin) µs has an uncommitted value of \(name($0.key))" }
    }

    private func watchViolations(_ writes: WriteIndex) -> [String] {
        var (versions, violations) = ([Key: UInt64](), [String]())
        func hear(_ key: Key, _ version: UInt64) {
            if let known = versions.updateValue(version, forKey: key), known > version {
                violations.append("the watcher hears of \(name(key)) at version \(version) after \(known)")
            }
        }
        for event in events {
            switch event {
            case .set(let key, let value, let version, _, let time):
                hear(key, version)
                if !writes.mayHaveWritten(value, to: key, by: time) {
                    violations.append("the watcher hears an uncommitted value of \(name(key)) at \(time) µs")
                }
            case .deleted(let key, let version): hear(key, version)
            case .reset: versions = [:]
            }
        }
        return violations
    }

    private func name(_ key: Key) -> String { String(decoding: key, as: UTF8.self) }
}

/// The writes of a history, by key and by value.
private struct WriteIndex {
    private let byKey: [[UInt8]: [Operation]]
    private let byValue: [[UInt8]: [[UInt8]: Operation]]
    private let losses: ([UInt8]) -> [Loss]

    init(_ operations: [Operation], losses: @escaping ([UInt8]) -> [Loss]) {
        byKey = Dictionary(grouping: operations.filter(\.isWrite), by: \.key)
        byValue = byKey.mapValues { writes in
            Dictionary(writes.compactMap { write in write.value.map { (Contents.summary(of: $0), write) } }) { $1 }
        }
        self.losses = losses
    }

    func write(of value: [UInt8], to key: [UInt8]) -> Operation? { byValue[key]?[value] }

    func mayHaveLost(_ key: [UInt8], during span: Span) -> Bool {
        losses(key).contains { $0.remains != .all && Self.overlap($0.span, span) }
    }

    /// Whether a write of this value had begun by then, and was not refused.
    func mayHaveWritten(_ value: [UInt8], to key: [UInt8], by time: UInt64) -> Bool {
        guard let write = write(of: value, to: key), write.span.begin <= time else { return false }
        // A call that is executed twice may be refused the second time.
        return write.outcome != .failed || losses(key).contains { $0.repeatsCalls && Self.overlap($0.span, write.span) }
    }

    /// The keys that certainly had a value during all of a span: a Set without a time to live returned before it, and
    /// nothing that ends a value can have followed that Set.
    func lastingKeys(during span: Span) -> [[UInt8]] {
        byKey.compactMap { key, writes in
            let lasts = { (write: Operation) in write.value != nil && write.ttlMilliseconds == 0 }
            let sets = writes.filter { lasts($0) && $0.outcome == .done && $0.span.precedes(span) }
            guard let begin = sets.map(\.span.begin).max() else { return nil }
            let since = Span(begin, span.end)
            let mayHaveEnded = writes.contains { !lasts($0) && $0.outcome != .failed && Self.overlap($0.span, since) }
            return mayHaveEnded || mayHaveLost(key, during: since) ? nil : key
        }
    }

    private static func overlap(_ one: Span, _ other: Span) -> Bool { !one.precedes(other) && !other.precedes(one) }
}
