internal import ShardKV

/// The keys of an `InMemoryStore`, and what each call does to them.
struct MemoryContents {
    private struct Record {
        /// The value, or nil for a tombstone, from which watches learn that the key was deleted or has expired.
        var value: [UInt8]?
        var version: Entry.Version
        /// When the value expires, or nil if it never does.
        var deadline: Duration?
    }

    private var records: [[UInt8]: Record] = [:]
    private var now = Duration.zero
    /// The version of the latest write. It starts at 1, so that no watch cursor is 0.
    private(set) var newestVersion: Entry.Version = 1

    var count: Int { records.values.count { $0.value != nil } }

    mutating func advance(by duration: Duration) {
        now += duration
        let expired = records.filter { $0.value.deadline.map { $0 <= now } ?? false }
        for (key, _) in expired.sorted(by: { $0.value.version < $1.value.version }) { put(key, nil, ttl: nil) }
    }

    func entry(_ key: [UInt8]) -> Entry? {
        guard let record = records[key], let value = record.value else { return nil }
        return Entry(value: value, ttl: record.deadline.map { $0 - now }, version: record.version)
    }

    func items(withPrefix prefix: [UInt8]) -> [(key: [UInt8], entry: Entry)] {
        records.keys.compactMap { key in key.starts(with: prefix) ? entry(key).map { (key, $0) } : nil }
    }

    /// The newest state of each watched key that has changed after `version`, the oldest first.
    /// - Parameter version: pass nil to get all existing values and no deletions.
    func events(of watch: Watch.Position, after version: Entry.Version?) -> [Watch.Event] {
        let changed = records.filter { key, record in
            (watch.isPrefix ? key.starts(with: watch.key) : key == watch.key)
                && (version.map { record.version > $0 } ?? (record.value != nil))
        }
        return changed.sorted { $0.value.version < $1.value.version }.map { key, record in
            entry(key).map { .set(key: key, $0) } ?? .deleted(key: key, version: record.version)
        }
    }

    mutating func perform(_ operation: KeyOperation, isInTransaction: Bool = false) throws(ShardKVError)
        -> KeyOperation.Outcome
    {
        let key = operation.key
        let old = entry(operation.key)
        var result = KeyOperation.Outcome(wasFound: old != nil, value: operation.returnsValue ? old?.value : nil)
        result.isRefused = !holds(operation.condition, for: key)
        switch operation.action {
        case .get: result.ttl = old?.ttl
        case .set(let value, let ttl, let keepsTTL):
            result.wasFound = result.value != nil
            if !result.isRefused { put(key, value, ttl: keepsTTL && old != nil ? old?.ttl : ttl) }
        case .delete:
            if !result.isRefused, old != nil { put(key, nil, ttl: nil) }
        case .touch(let ttl?, let slack) where slack > .zero:
            guard !result.isRefused, let old, isInTransaction || old.ttl ?? ttl < ttl else { break }
            put(key, old.value, ttl: old.ttl.map { max($0, ttl + slack) })
        case .touch(let ttl, _):
            if !result.isRefused, let old { put(key, old.value, ttl: ttl) }
        case .increment(let amount, let limit, let ttl):
            guard let number = old == nil ? 0 : String(bytes: old!.value).flatMap({ Int64($0) }) else {
                throw ShardKVError(.failedPrecondition, "the value is not a 64-bit integer")
            }
            let (sum, overflow) = number.addingReportingOverflow(amount)
            result.isRefused = limit.map { overflow || (amount < 0 ? sum < $0 : sum > $0) } ?? false
            if overflow, !result.isRefused {
                throw ShardKVError(.outOfRange, "\(number) + \(amount) overflows a 64-bit integer")
            }
            if !result.isRefused { put(key, String(sum).bytes, ttl: old == nil ? ttl : old?.ttl) }
            result.counter = result.isRefused ? number : sum
            result.ttl = entry(key)?.ttl
        }
        if operation.returnsVersion { result.version = entry(key)?.version }
        return result
    }

    mutating func commit(_ transaction: Transaction) throws(ShardKVError) -> Transaction.Outcome {
        let keys = transaction.keys
        if let other = keys.first(where: { Self.tag(of: $0) != Self.tag(of: keys[0]) }) {
            let names = [keys[0], other].map { "'\(String(decoding: $0, as: UTF8.self))'" }.joined(separator: " and ")
            throw ShardKVError(
                .invalidArgument,
                "the keys \(names) may be in different shards; give them the same {tag}"
            )
        }
        let succeeded = transaction.checks.allSatisfy { holds($0.condition, for: $0.key) }
        var changed = self
        var results = [KeyOperation.Outcome]()
        for operation in succeeded ? transaction.then : transaction.otherwise {
            // All writes of a transaction get the same version.
            let written = changed.newestVersion
            changed.newestVersion = newestVersion
            let result = try changed.perform(operation, isInTransaction: true)
            if result.isRefused {
                var step = Transaction.RefusedStep(isInOtherwise: !succeeded, index: results.count, ttl: result.ttl)
                if case .increment = operation.action { step.counter = result.counter }
                throw ShardKVError(refusedStep: step)
            }
            results.append(result)
            changed.newestVersion = max(written, changed.newestVersion)
        }
        self = changed
        return Transaction.Outcome(succeeded: succeeded, results: results)
    }

    mutating func put(_ key: [UInt8], _ value: [UInt8]?, ttl: Duration?) {
        newestVersion += 1
        records[key] = Record(value: value, version: newestVersion, deadline: ttl.map { now + $0 })
    }

    private func holds(_ condition: WriteOptions.Condition, for key: [UInt8]) -> Bool {
        switch condition {
        case .none: true
        case .absent: entry(key) == nil
        case .present: entry(key) != nil
        case .version(let version): entry(key)?.version == version
        case .value(let value): entry(key)?.value == value
        }
    }

    /// The part of a key that determines its shard: the text in its `{tag}`, or else the whole key.
    private static func tag(of key: [UInt8]) -> ArraySlice<UInt8> {
        guard let open = key.firstIndex(of: UInt8(ascii: "{")),
            let close = key[open...].firstIndex(of: UInt8(ascii: "}")), close > open + 1
        else { return key[...] }
        return key[(open + 1)..<close]
    }
}
