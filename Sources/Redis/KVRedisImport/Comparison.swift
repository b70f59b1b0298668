import KVOperations
import KVRedisCommands
import ShardKV

/// Compares the chosen keys of the source with those of the cluster: their types, values and expiry times.
///
/// The first pass reads all keys. Later passes list the cluster's keys, and read only those that are missing or have a
/// new version.
final class Comparison {
    private let keys: ChosenKeys
    private let targets: Targets
    private let monitor: ImportMonitor
    /// The versions that the cluster's keys had before the last complete pass read them, by the source's database.
    private var versions: [Int: [Name: Entry.Version]]?
    /// What is wrong with each key that differs. A key that has changed at the source meanwhile may be among them.
    private var differences: [SourceKey: String] = [:]

    init(of keys: ChosenKeys, with targets: Targets, _ monitor: ImportMonitor) {
        self.keys = keys
        self.targets = targets
        self.monitor = monitor
    }

    /// The number of keys that the last pass found in the cluster.
    var keyCount: Int { versions?.values.reduce(0) { $0 + $1.count } ?? 0 }

    /// Runs one pass.
    /// - Parameter ledger: the keys that the import has written.
    func run(expecting ledger: Ledger) async throws {
        // Differences that were excused must be compared again.
        for key in exchange(&differences, with: [:]).keys { versions?[key.database]?[Name(bytes: key.name)] = nil }
        monitor.begin("verifying the cluster's keys")
        var listings: [Int: [Name: Entry.Version]] = [:]
        for database in targets.claimed {
            guard let target = try await targets.claim(database) else { continue }
            let listing = try await target.versions()
            listings[database] = listing
            let previous = versions?[database] ?? [:]
            let changed = listing.compactMap { previous[$0.key] == $0.value ? nil : $0.key.bytes }
            try await findExtraKeys(among: changed, of: database, in: target)
            if versions == nil { continue }
            let missing = ledger.names(in: database).filter { listing[Name(bytes: $0)] == nil }
            try await keys.read(changed + missing, in: database) { try await compare($0, of: database, with: target) }
        }
        if versions == nil {
            try await keys.scan("comparing", monitor) { database, names in
                guard let target = try await targets.claim(database) else { return }
                try await keys.read(names, in: database) { try await compare($0, of: database, with: target) }
            }
        }
        versions = listings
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
                differences[SourceKey(database: database, name: name)] = "only the cluster has it"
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
