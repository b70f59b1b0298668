import KVOperations
import KVRedisCommands

/// Compares the chosen keys of the source with those of the cluster: their types, values and expiry times.
///
/// The first pass reads all keys. Later passes read only those that differed, or have changed in the cluster since.
final class Comparison {
    private let keys: ChosenKeys
    private let targets: Targets
    private let monitor: ImportMonitor
    /// By the source's database.
    private var targetChanges: [Int: TargetChanges] = [:]
    /// The keys that must be compared again, by the source's database. They outlast an interrupted pass.
    private var pending: [Int: Set<Name>] = [:]
    private var hasReadAllKeys = false
    /// What is wrong with each key that differs. A key that has changed at the source meanwhile may be among them.
    private(set) var differences: [SourceKey: String] = [:]

    init(of keys: ChosenKeys, with targets: Targets, _ monitor: ImportMonitor) {
        self.keys = keys
        self.targets = targets
        self.monitor = monitor
    }

    /// Runs one pass.
    /// - Parameter ledger: the keys that the import has written.
    func run(expecting ledger: Ledger) async throws {
        for key in exchange(&differences, with: [:]).keys {
            pending[key.database, default: []].insert(Name(bytes: key.name))
        }
        for database in targets.claimed {
            guard let target = try await targets.claim(database) else { continue }
            let changes = targetChanges[database] ?? TargetChanges(of: target)
            targetChanges[database] = changes
            let changed = try await changes.take { ledger.names(in: database) }
            pending[database, default: []].formUnion(changed)
            let names = Array(pending[database] ?? [])
            try await findExtraKeys(among: names.filter(changes.mayExist).map(\.bytes), of: database, in: target)
            guard hasReadAllKeys else { continue }
            try await keys.read(names.map(\.bytes), in: database) { try await compare($0, of: database, with: target) }
        }
        pending = [:]
        if hasReadAllKeys { return }
        try await keys.scan("comparing", monitor) { database, names in
            guard let target = try await targets.claim(database) else { return }
            try await keys.read(names, in: database) { try await compare($0, of: database, with: target) }
        }
        hasReadAllKeys = true
    }

    /// Names the keys that differ without an excuse, and throws if there are any.
    func judge(isExcused: (SourceKey) -> Bool) throws {
        let faults = differences.filter { !isExcused($0.key) }
        for (key, difference) in faults { monitor.report(.differs, "\(key): \(difference)") }
        if faults.isEmpty { return }
        throw CommandFailure(
            "\(faults.count) keys differ, so check that nothing else writes to the cluster's databases"
        )
    }

    private func findExtraKeys(among names: [[UInt8]], of database: Int, in target: TargetDatabase) async throws {
        for names in names.batches(of: 4096) {
            for (name, expiry) in try await target.expiries(of: keys.absent(of: names, in: database))
            where target.lasts(until: expiry ?? -1) {
                differences[SourceKey(database: database, name: name)] = "the key exists only in the cluster"
            }
        }
    }

    private func compare(_ portion: ChosenKeys.Portion, of database: Int, with target: TargetDatabase) async throws {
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
    }

    private static func difference(of found: Value?, from value: Value, expiringAt deadline: Int?) -> String? {
        guard let found else { return "the cluster has no \(value.type) of this name" }
        guard value.hasSameContent(as: found) else { return "the values differ" }
        return abs((found.deadline ?? 0) - (deadline ?? 0)) > TargetDatabase.tolerance ? "the TTLs differ" : nil
    }
}
