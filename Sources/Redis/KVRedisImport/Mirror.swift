import KVBackup
import KVOperations
import KVRedisCommands

/// Keeps the cluster's databases equal to the source.
///
/// Each key is either equal in both, or stale, or an obstacle. Copying a stale key writes its whole present value, so
/// the result does not depend on what the cluster had, or on how long the key has waited.
final class Mirror {
    /// What has become of some keys of one database.
    private struct Outcome: Sendable {
        var names: [[UInt8]] = []
        var refusals: [[UInt8]: String] = [:]
        var busy: [(name: [UInt8], value: Value)] = []
    }

    private let keys: ChosenKeys
    private let targets: Targets
    private let assessment: Assessment
    private let monitor: ImportMonitor

    private(set) var ledger = Ledger()
    /// The keys that the cluster cannot store, with the reasons.
    private(set) var obstacles: [SourceKey: String] = [:]
    /// Grows with each copied change that cannot be an expiry.
    private(set) var writeCount = 0
    /// Whether the next round must read all keys, whatever the source reports.
    private var isAllStale = true
    /// The keys that the present round has found expired.
    private var expired: Set<Name> = []
    /// The large collections that have changed during the import, as the cluster has them. Only their differences are
    /// written. They get their expiry times at the switch: one that took longer to write than it lives would otherwise
    /// have to be written again and again.
    private var busy: [SourceKey: Value] = [:]
    /// The keys that are being written, by database. So the databases are written in parallel, while the next keys are
    /// read, but two writes of one key never overlap.
    private var writes: [Int: Task<Outcome, any Error>] = [:]

    init(from keys: ChosenKeys, to targets: Targets, assessment: Assessment, monitor: ImportMonitor) {
        self.keys = keys
        self.targets = targets
        self.assessment = assessment
        self.monitor = monitor
    }

    deinit { for write in writes.values { write.cancel() } }

    /// The number of copied keys that have not expired.
    var keyCount: Int { ledger.count(at: Int(CalendarTime.now.milliseconds)) }

    /// Performs one round: copies the keys that have changed.
    func copy(_ changes: Changes) async throws {
        // If the import's own read makes a key expire, the source reports that in the next round.
        let expiredBefore = exchange(&expired, with: [])
        if exchange(&isAllStale, with: false) || changes.affectAll {
            try await copyAll(reported: changes.names)
            writeCount += 1
        } else if !changes.names.isEmpty {
            let names = changes.names.map(\.bytes)
            for database in Set(keys.counts.keys).union(ledger.databases) {
                try await write(names, of: database, haveChanged: true)
            }
            // A writer may leave no trace, as when it takes a lock and releases it. But if only some databases are
            // chosen, such a report may be about one of the others.
            if keys.choice.databases.isEmpty {
                writeCount += changes.names.count { !expired.contains($0) && !expiredBefore.contains($0) }
            }
        }
        for database in Array(writes.keys) { try await finishWrite(of: database) }
    }

    func retryObstacles() async throws {
        try await copy(Changes(names: Set(obstacles.keys.map { Name(bytes: $0.name) })))
    }

    /// Checks against a quiet source's own counts that no key was overlooked. Keys with TTLs cannot be counted exactly.
    /// - Returns: the difference, if any. The next round then reads all keys again.
    func checkCounts() -> String? {
        guard keys.choice.prefixes.isEmpty else { return nil }
        for (database, count) in keys.counts {
            let copied = ledger.countWithoutTTL(in: database)
            guard count.all - count.expiring != copied else { continue }
            isAllStale = true
            return "the source reports \(count.all - count.expiring) keys without a TTL in database \(database), but "
                + "the import found \(copied): stop all writers, and request the cutover again"
        }
        return nil
    }

    /// Gives the busy collections their expiry times.
    func setWithheldDeadlines() async throws {
        for (database, values) in Dictionary(grouping: exchange(&busy, with: [:]), by: \.key.database) {
            try await targets.claim(database)?.expire(
                values.compactMap { key, value in value.deadline.map { (key.name, $0) } }
            )
        }
    }

    /// - Parameter reported: the keys whose changes the source has reported by name.
    private func copyAll(reported: Set<Name>) async throws {
        // Remove the keys that the source no longer has first, to make room.
        monitor.begin("looking for deleted keys")
        for database in ledger.databases {
            let copied = ledger.names(in: database)
            let absent = try copied.batches(of: 16384).map { try keys.absent(of: $0, in: database) }
            let soon = Int(CalendarTime.now.milliseconds) + TargetDatabase.tolerance
            let vanishedCount = absent.joined().count {
                !reported.contains(Name(bytes: $0))
                    && ledger.lasts(SourceKey(database: database, name: $0), until: soon)
            }
            // The source does not say which database was flushed, and a few deletes may not have been reported yet.
            if vanishedCount > copied.count / 10 {
                try await targets.requireUnprotected(database, toDelete: vanishedCount)
            }
            for names in absent { try await write(names, of: database, haveChanged: false) }
        }
        try await keys.scan("copying", monitor) { database, names in
            try await write(names, of: database, haveChanged: false)
        }
    }

    /// Reads keys, and starts to write those that differ from the ledger.
    private func write(_ names: [[UInt8]], of database: Int, haveChanged: Bool) async throws {
        try await keys.read(names, in: database) { portion in
            try await finishWrite(of: database)
            let portion = portion.filter { record($0.found, for: SourceKey(database: database, name: $0.name)) }
            if portion.isEmpty { return }
            let target = try await targets.claim(database)
            if target != nil { try await targets.checkClaim(on: database) }
            var small: [(name: [UInt8], value: Value?)] = []
            var large: [(name: [UInt8], value: Value, old: Value?)] = []
            var outcome = Outcome(names: portion.map(\.name))
            for (name, found) in portion {
                let key = SourceKey(database: database, name: name)
                let old = busy.isEmpty ? nil : busy.removeValue(forKey: key)
                if let reason = assessment.obstacle(to: found, at: key, isSharded: target?.isSharded == true) {
                    outcome.refusals[name] = reason
                } else if case .value(let value) = found {
                    if value.isLarge { large.append((name, value, old)) } else { small.append((name, value)) }
                } else {
                    small.append((name, nil))
                }
            }
            writes[database] = Task { [small, large, outcome] in
                guard let target else { return outcome }
                async let refusals = target.write(small)
                var outcome = try await Self.write(large, to: target, areBusy: haveChanged, addingTo: outcome)
                outcome.refusals.merge(try await refusals) { first, _ in first }
                return outcome
            }
        }
    }

    /// Notes a key's new state, and whether a writer has caused it.
    /// - Returns: whether the key must be written.
    private func record(_ found: KeyReader.Found, for key: SourceKey) -> Bool {
        let entry: Ledger.Entry? =
            switch found {
            case .absent: nil
            case .value(let value): .of(value)
            case .unsupported: .unknown
            }
        let old = ledger.record(entry, for: key)
        guard old != entry || entry == .unknown else { return false }
        let now = Int(CalendarTime.now.milliseconds)
        guard entry == nil, let old, (0..<now + TargetDatabase.tolerance).contains(old.deadline) else {
            writeCount += 1
            return true
        }
        expired.insert(Name(bytes: key.name))
        // Otherwise the cluster's key has expired too.
        return old.deadline > now || busy[key] != nil
    }

    private static func write(
        _ large: [(name: [UInt8], value: Value, old: Value?)],
        to target: TargetDatabase,
        areBusy: Bool,
        addingTo outcome: Outcome
    ) async throws -> Outcome {
        let results = try await large.concurrentMap(limit: 64) { name, value, old in
            (name: name, value: value, refusal: try await target.write(large: value, at: name, replacing: old))
        }
        var outcome = outcome
        var deadlines: [(name: [UInt8], deadline: Int)] = []
        for (name, value, refusal) in results {
            if let refusal {
                outcome.refusals[name] = refusal
            } else if areBusy {
                outcome.busy.append((name, value))
            } else if let deadline = value.deadline {
                deadlines.append((name, deadline))
            }
        }
        try await target.expire(deadlines)
        return outcome
    }

    private func finishWrite(of database: Int) async throws {
        guard let outcome = try await writes.removeValue(forKey: database)?.value else { return }
        for (name, value) in outcome.busy { busy[SourceKey(database: database, name: name)] = value }
        if outcome.refusals.isEmpty, obstacles.isEmpty { return }
        for name in outcome.names {
            let key = SourceKey(database: database, name: name)
            let reason = outcome.refusals[name]
            if let reason, obstacles[key] == nil { monitor.report(.cannotStore, "cannot store \(key): \(reason)") }
            if reason != nil { ledger.record(.unknown, for: key) }
            obstacles[key] = reason
        }
    }
}
