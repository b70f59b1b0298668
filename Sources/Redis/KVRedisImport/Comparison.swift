import KVOperations
import KVRedisCommands

/// Compares all chosen keys of the source with those of the cluster: their types, values and expiry times.
struct Comparison {
    private var keyCount = 0
    /// What is wrong with each key that differs. A key that has changed at the source meanwhile may be among them.
    private var differences: [SourceKey: String] = [:]

    mutating func compare(_ keys: ChosenKeys, with targets: Targets, _ monitor: ImportMonitor) async throws {
        try await keys.scan("comparing", monitor) { database, names in
            guard let target = try await targets.claim(database) else { return }
            try await keys.read(names, in: database) { try await compare($0, of: database, with: target) }
        }
        for database in targets.claimed {
            guard let target = try await targets.claim(database) else { continue }
            try await target.scan { names in
                for (name, expiry) in try await target.expiries(of: keys.absent(of: names, in: database))
                where target.lasts(until: expiry ?? -1) {
                    differences[SourceKey(database: database, name: name)] = "only the cluster has it"
                }
                return true
            }
        }
    }

    /// Names the keys that differ without an excuse, and throws if there are any.
    /// - Returns: the number of compared keys.
    func judge(_ monitor: ImportMonitor, isExcused: (SourceKey) -> Bool) throws -> Int {
        let faults = differences.filter { !isExcused($0.key) }
        for (key, difference) in faults { monitor.report(.differs, "\(key): \(difference)") }
        if faults.isEmpty { return keyCount }
        throw CommandFailure(
            "\(faults.count) keys differ, so check that nothing else writes to the cluster's databases"
        )
    }

    private mutating func compare(_ portion: ChosenKeys.Portion, of database: Int, with target: TargetDatabase)
        async throws
    {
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

    private static func difference(of found: Value?, from value: Value, expiringAt deadline: Int?) -> String? {
        guard let found else { return "the cluster has no \(value.type) of this name" }
        guard value.hasSameContent(as: found) else { return "the values differ" }
        return abs((found.deadline ?? 0) - (deadline ?? 0)) > TargetDatabase.tolerance ? "the TTLs differ" : nil
    }
}
