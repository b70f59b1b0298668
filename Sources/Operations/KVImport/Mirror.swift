import KVBackup
import KVOperations
import KVRedis

/// Keeps the cluster's databases equal to the local copy of the source.
///
/// Each key is either equal in both, or stale, or an obstacle. Copying a stale key writes its whole present value, so
/// the result does not depend on what the cluster had, or on how long the key has waited.
final class Mirror {
    /// What has become of some keys of one database.
    private struct Outcome: Sendable {
        var names: [[UInt8]] = []
        var refusals: [[UInt8]: String] = [:]
        var busy: [(name: [UInt8], value: Value)] = []
        /// How many of the keys a writer has deleted, before they could expire.
        var deletionCount = 0
    }

    private let copy: LocalCopy
    private let targets: Targets
    private let monitor: ImportMonitor
    var capacity: ClusterCapacity

    /// The keys that have changed since they were copied.
    private(set) var stale: Set<SourceKey> = []
    /// The keys that the cluster cannot store, with the reasons.
    private(set) var obstacles: [SourceKey: String] = [:]
    /// Counts the changes at the source that cannot be expiries. A deletion counts once it has been copied.
    private(set) var writeCount = 0
    /// Whether any key may be stale. That is so at first, and after changes that cause no events.
    private(set) var isAllStale = true
    private var generation: [String?]?
    /// The source's replication stream, as last seen.
    private var stream: String?
    /// The large collections that have changed during the import, as the cluster has them. Only their differences are
    /// written. They get their expiry times at the switch: one that took longer to write than it lives would otherwise
    /// have to be written again and again.
    private var busy: [SourceKey: Value] = [:]
    /// The keys that are being written, by database. So the databases are written in parallel, while the next keys are
    /// read, but two writes of one key never overlap.
    private var writes: [Int: Task<Outcome, any Error>] = [:]

    init(from copy: LocalCopy, to targets: Targets, capacity: ClusterCapacity, monitor: ImportMonitor) {
        self.copy = copy
        self.targets = targets
        self.capacity = capacity
        self.monitor = monitor
    }

    deinit { for write in writes.values { write.cancel() } }

    /// Says why the cluster cannot store a key, if it cannot.
    func obstacle(to found: LocalCopy.Found, at name: [UInt8], in target: TargetDatabase?) -> String? {
        switch found {
        case .absent: return nil
        case .unsupported(let reason): return reason
        case .value(let value):
            guard let target else { return "the cluster has databases 0 to 15; choose one with --database" }
            return capacity.excess(keyBytes: target.key(name).record.count, valueBytes: value.longestItemBytes)
                .map { "\($0); shardkv settings raises the limits" }
        }
    }

    /// Learns which keys have changed.
    /// - Returns: the state of the local copy. All changes up to its position are known now.
    @discardableResult
    func noteChanges() throws -> LocalCopy.State {
        let state = try copy.state()
        try copy.takeEvents { key, isRemoval in
            guard targets.isChosen(key.database) else { return }
            stale.insert(key)
            if !isRemoval { writeCount += 1 }
        }
        // If a source without a disk restarts, the cluster has the only copy of its keys.
        if let present = state.position?.stream, let earlier = exchange(&stream, with: present), earlier != present,
            generation != state.generation
        {
            throw CommandFailure(
                "the source has restarted or was replaced, so check that it has lost no keys; the cluster keeps its "
                    + "copy until the next run"
            )
        }
        // A replica that has lost its source has no generation, and may still resume where it was.
        if generation == nil || state.position != nil, exchange(&generation, with: state.generation) != state.generation
        {
            isAllStale = true
            writeCount += 1
        }
        return state
    }

    /// Copies the keys that are known to be stale.
    func copyStaleKeys(of state: LocalCopy.State) async throws {
        if exchange(&isAllStale, with: false) { try await copyAll(of: state) }
        for (database, keys) in Dictionary(grouping: exchange(&stale, with: []), by: \.database) {
            try await write(keys.map(\.name), of: database, haveChanged: true)
        }
        for database in Array(writes.keys) { try await finishWrite(of: database) }
    }

    func retryObstacles() { stale.formUnion(obstacles.keys) }

    /// Gives the busy collections their expiry times.
    func setWithheldDeadlines() async throws {
        for (database, values) in Dictionary(grouping: exchange(&busy, with: [:]), by: \.key.database) {
            try await targets.claim(database)?.expire(
                values.compactMap { key, value in value.deadline.map { (key.name, $0) } }
            )
        }
    }

    private func copyAll(of state: LocalCopy.State) async throws {
        let counts = state.keyCounts.filter { targets.isChosen($0.key) }
        monitor.begin("copying", keyCount: counts.values.reduce(0, +))
        retryObstacles()
        let databases = Set(counts.keys).union(targets.claimed).sorted()
        // Remove the keys that the source no longer has first, to make room.
        for database in databases {
            try await targets.claim(database)?.scan { names in
                try await write(copy.absent(of: names, in: database), of: database, haveChanged: false)
                return true
            }
        }
        var turns = databases.map { (database: $0, cursor: "0") }[...]
        while let (database, cursor) = turns.popFirst() {
            let (names, next) = try copy.page(of: database, at: cursor)
            if let next { turns.append((database, next)) }
            try await write(Array(Set(names)), of: database, haveChanged: false)
            monitor.advance(by: names.count)
            // Keep the events from piling up in the server.
            try noteChanges()
        }
    }

    /// Reads keys, and starts to write them.
    private func write(_ names: [[UInt8]], of database: Int, haveChanged: Bool) async throws {
        let target = try await targets.claim(database)
        try await copy.read(names, in: database) { portion in
            try await finishWrite(of: database)
            if target != nil { try await targets.checkClaim(on: database) }
            var small: [(name: [UInt8], value: Value?)] = []
            var large: [(name: [UInt8], value: Value, old: Value?)] = []
            var outcome = Outcome(names: portion.map(\.name))
            // The busy collections that have expired. The cluster has them without their expiry times.
            var expired: Set<[UInt8]> = []
            for (name, found) in portion {
                let old = busy.isEmpty ? nil : busy.removeValue(forKey: SourceKey(database: database, name: name))
                if let reason = obstacle(to: found, at: name, in: target) {
                    outcome.refusals[name] = reason
                } else if case .value(let value) = found {
                    if value.isLarge { large.append((name, value, old)) } else { small.append((name, value)) }
                } else {
                    small.append((name, nil))
                    if let target, let deadline = old?.deadline, !target.lasts(until: target.clusterTime(deadline)) {
                        expired.insert(name)
                    }
                }
            }
            writes[database] = Task { [small, large, outcome, expired] in
                guard let target else { return outcome }
                async let written = target.write(small)
                var outcome = try await Self.write(large, to: target, areBusy: haveChanged, addingTo: outcome)
                let (refusals, deleted) = try await written
                outcome.refusals.merge(refusals) { first, _ in first }
                outcome.deletionCount = deleted.count { !expired.contains($0) }
                return outcome
            }
        }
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
        writeCount += outcome.deletionCount
        for (name, value) in outcome.busy { busy[SourceKey(database: database, name: name)] = value }
        if outcome.refusals.isEmpty, obstacles.isEmpty { return }
        for name in outcome.names {
            let key = SourceKey(database: database, name: name)
            let reason = outcome.refusals[name]
            if let reason, obstacles[key] == nil { monitor.report(.cannotStore, "cannot store \(key): \(reason)") }
            obstacles[key] = reason
        }
    }
}
