import KVOperations
import KVRedis

/// Compares all keys of the local copy with those of the cluster: their types, values and expiry times.
struct Comparison {
    private(set) var keyCount = 0
    /// What is wrong with each key that differs. A key that has changed at the source meanwhile may be among them.
    private(set) var differences: [SourceKey: String] = [:]

    mutating func compare(_ database: Int, of copy: LocalCopy, with target: TargetDatabase, _ monitor: ImportMonitor)
        async throws
    {
        try await copy.scan(database) { names in
            try await copy.read(names, in: database) { portion in
                let values = portion.compactMap { name, found in
                    if case .value(let value) = found { (name: name, value: value) } else { nil }
                }
                let found = try await target.read(like: values)
                for (name, value) in values {
                    let deadline = value.deadline.map(target.clusterTime)
                    guard let difference = Self.difference(of: found[name], from: value, expiringAt: deadline),
                        target.lasts(until: deadline ?? -1)
                    else { continue }
                    differences[SourceKey(database: database, name: name)] = difference
                }
                keyCount += values.count
            }
            monitor.advance(by: names.count)
        }
        try await target.scan { names in
            for (name, expiry) in try await target.expiries(of: copy.absent(of: names, in: database))
            where target.lasts(until: expiry ?? -1) {
                differences[SourceKey(database: database, name: name)] = "only the cluster has it"
            }
            return true
        }
    }

    private static func difference(of found: Value?, from value: Value, expiringAt deadline: Int?) -> String? {
        guard let found else { return "the cluster has no \(value.type) of this name" }
        guard value.hasSameContent(as: found) else { return "the values differ" }
        return abs((found.deadline ?? 0) - (deadline ?? 0)) > TargetDatabase.tolerance ? "the TTLs differ" : nil
    }
}
