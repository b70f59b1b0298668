import KVAdmin
import KVCluster
import KVCore
package import KVOperations
import KVSharding
import KVWire
import ShardKV

/// Writes the records of an archive into a running cluster, with their remaining TTLs and with new versions.
///
/// What can be known in advance is checked before the first write. After that, a key that the cluster cannot take is
/// reported, and does not stop the others.
package struct Restore: Sendable {
    private static let maxCallsInFlight = 512
    private static let maxBytesInFlight = 16 << 20

    /// What happens to a record, or would happen in a dry run.
    fileprivate enum Fate: Equatable {
        case written
        /// Only a dry run tells this from `written`.
        case overwrites
        case leftOut
        /// The cluster cannot take the record. The message names its key, and the reason.
        case failed(String)
    }

    private struct Outcome: Sendable {
        var fate: Fate
        var bytes: Int
        var time: Duration
    }

    /// The numbers of records, as `--json` prints them.
    package struct Counts: Encodable, Sendable {
        package var restored = 0
        package var skipped = 0
        /// How many of the restored records replace a value. Only a dry run has it.
        package var overwritten: Int?
        /// How many keys could not be restored, or nil if there are none.
        package var failed: Int?

        fileprivate mutating func add(_ fate: Fate) {
            switch fate {
            case .written, .overwrites: restored += 1
            case .leftOut: skipped += 1
            case .failed: failed = (failed ?? 0) + 1
            }
            if fate == .overwrites { overwritten? += 1 }
        }
    }

    private let archive: SurveyedArchive
    private let session: any TransferSession
    private let ifAbsent: Bool
    private let database: Int?
    private let report: @Sendable (String) -> Void

    /// - Parameters:
    ///   - ifAbsent: whether to skip keys that already have a value.
    ///   - database: the Redis database that gets all selected Redis keys, and keeps its layout. If it is nil, each key
    ///     goes into the database that it came from.
    ///   - report: is told of each key that cannot be restored.
    package init(
        _ archive: SurveyedArchive,
        into session: any TransferSession,
        ifAbsent: Bool,
        database: Int? = nil,
        report: @escaping @Sendable (String) -> Void = { _ in }
    ) {
        self.archive = archive
        self.session = session
        self.ifAbsent = ifAbsent
        self.database = database
        self.report = report
    }

    /// Restores the records. After a failure some may have been written, and it is safe to run it again.
    package func run(_ transfer: Transfer) async throws(CommandFailure) -> Counts {
        let layout = try await check(transfer)
        try await raiseVersions(above: archive.survey.greatestVersion, transfer)
        do throws(CommandFailure) {
            for database in layout.databasesToShard {
                try await transfer.persist { _ throws(CommandFailure) in try await database.shard() }
            }
            return try await restoreAll(in: layout, isDryRun: false, transfer)
        } catch {
            throw CommandFailure(
                "\(error.message); the restore is unfinished: see shardkv status, and run it again with --yes"
            )
        }
    }

    /// A dry run: counts what `run` would do, and changes nothing.
    package func forecast(_ transfer: Transfer) async throws(CommandFailure) -> Counts {
        try await restoreAll(in: check(transfer), isDryRun: true, transfer)
    }

    /// Whether the cluster has any key. Throws if the token may not look.
    package func clusterHasKeys(_ transfer: Transfer) async throws(CommandFailure) -> Bool {
        try await transfer.persist { _ throws(CommandFailure) in
            do throws(ShardKVError) {
                return try await session.hasKeys(withPrefix: [])
            } catch  where error.code == .permissionDenied {
                throw CommandFailure(
                    "nothing was changed: this token cannot see whether the cluster has keys; add --yes"
                )
            } catch { throw CommandFailure(error) }
        }
    }

    /// Finds out where the records go, and throws if the cluster's size limits or memory are too small for them.
    private func check(_ transfer: Transfer) async throws(CommandFailure) -> RestoreLayout {
        let layout = try await transfer.persist { _ throws(CommandFailure) in
            try await RestoreLayout(of: archive, in: session, into: database)
        }
        var capacity = try await ClusterCapacity(session, transfer)
        let survey = archive.survey
        // The survey's figures are upper bounds, so most archives need not be read again.
        if capacity.excess(keyBytes: survey.maxKeyBytes, valueBytes: survey.maxValueBytes) == nil,
            capacity.fitsAnywhere(survey.totalBytes)
        {
            return layout
        }
        let time = await ClusterTime(session)
        var batches = archive.batches(warns: false)
        var oversizedCount = 0
        while let batch = try await batches.next() {
            for record in batch.records where !record.isDeleted && !record.hasExpired(at: time.milliseconds) {
                guard case .key(let key) = layout.place(record) else { continue }
                let valueBytes = record.isJoined ? 0 : record.value.count
                guard let excess = capacity.excess(keyBytes: key.count, valueBytes: valueBytes) else {
                    capacity.add(key: key, valueBytes: record.value.count)
                    continue
                }
                if archive.allowsDamage { continue }
                report("key \(Quoting.excerpt(record.key)): \(excess)")
                oversizedCount += 1
            }
        }
        if oversizedCount > 0 {
            throw CommandFailure(
                "nothing was changed: \(oversizedCount) keys exceed the size limits; raise those with "
                    + "shardkv settings, or add --allow-damage to restore the other keys"
            )
        }
        if let shortage = capacity.shortage { throw CommandFailure("nothing was changed: \(shortage)") }
        return layout
    }

    private func raiseVersions(above version: Version, _ transfer: Transfer) async throws(CommandFailure) {
        let map = try await transfer.persist { _ throws(CommandFailure) in try await session.shardMap() }
        // The backup's cluster has gone on after the backup, but its views are no newer than the present time.
        let now = ShardView.leastNumber(wallMilliseconds: await ClusterTime(session).milliseconds)
        let version = max(version, Version(view: now, count: 0))
        for shard in map.shards where !map.members(of: shard).isEmpty {
            try await transfer.persist { _ throws(CommandFailure) in
                do throws(ShardKVError) {
                    let request = RaiseVersionsRequest(shard: shard, above: version)
                    _ = try await session.send(request, toShard: shard, timeout: session.timeouts.read)
                } catch { throw CommandFailure(error) }
            }
            transfer.advance()
        }
    }

    private func restoreAll(in layout: RestoreLayout, isDryRun: Bool, _ transfer: Transfer)
        async throws(CommandFailure) -> Counts
    {
        let routing = try await transfer.persist { _ throws(CommandFailure) in try await session.shardMap() }.routing
        let time = await ClusterTime(session)
        do {
            return try await withThrowingTaskGroup(of: Outcome.self) { group in
                var batches = archive.batches()
                var window = TransferWindow(mostBytes: Self.maxBytesInFlight)
                var inFlight = (calls: 0, bytes: 0)
                var counts = Counts(overwritten: isDryRun ? 0 : nil)
                func count(_ fate: Fate) {
                    if case .failed(let message) = fate { report(message) }
                    counts.add(fate)
                }
                func note(_ outcome: Outcome) {
                    inFlight = (inFlight.calls - 1, inFlight.bytes - outcome.bytes)
                    window.note(outcome.bytes, took: outcome.time)
                    count(outcome.fate)
                }
                while let batch = try await batches.next() {
                    var records: [(shard: Int, record: RecordArchive.Record)] = []
                    for var record in batch.records {
                        switch layout.place(record) {
                        case .key(let key):
                            record.key = key
                            records.append((key.withUnsafeBytes(routing.shard(of:)), record))
                        case .nowhere: break
                        case .refused(let reason): count(.failed("key \(Quoting.excerpt(record.key)): \(reason)"))
                        }
                    }
                    // A shard replicates the writes that arrive together in one message.
                    for (_, record) in records.sorted(by: { $0.shard < $1.shard }) {
                        while inFlight.calls >= Self.maxCallsInFlight || inFlight.bytes + record.bytes > window.bytes,
                            let outcome = try await group.next()
                        {
                            note(outcome)
                        }
                        inFlight = (inFlight.calls + 1, inFlight.bytes + record.bytes)
                        group.addTask { try await restore(record, isDryRun: isDryRun, time, transfer) }
                    }
                    for fault in batch.faults { count(.failed(fault)) }
                    transfer.reach(batch.fraction)
                }
                while let outcome = try await group.next() { note(outcome) }
                return counts
            }
        } catch { throw error as? CommandFailure ?? CommandFailure("\(error)") }
    }

    private func restore(
        _ record: RecordArchive.Record,
        isDryRun: Bool,
        _ time: ClusterTime,
        _ transfer: Transfer
    ) async throws(CommandFailure) -> Outcome {
        let began = session.clock.now
        let fate: Fate
        do throws(CommandFailure) {
            fate = try await transfer.persist { factor throws(CommandFailure) -> Fate in
                var session = session
                let valueBytes = min(record.value.count, record.isJoined ? 4 << 20 : .max)
                session.timeouts.chosen = session.timeouts.write(valueBytes: valueBytes) * factor
                if record.isJoined, !isDryRun {
                    return try await write(collection: record, time, session, transfer)
                }
                do throws(ShardKVError) {
                    if record.isDeleted { return try await delete(record.key, isDryRun: isDryRun, session) }
                    // Read the time only now, because it has passed while earlier records were restored.
                    let now = time.milliseconds
                    if record.hasExpired(at: now) { return .leftOut }
                    return isDryRun ? try await predict(record, session) : try await write(record, now: now, session)
                } catch { throw CommandFailure(error) }
            }
        } catch {
            guard error.isAboutKey else { throw error }
            fate = .failed("key \(Quoting.excerpt(record.key)): \(error.message)")
        }
        transfer.advance(records: 1, bytes: record.key.count + record.value.count)
        return Outcome(fate: fate, bytes: record.bytes, time: began.duration(to: session.clock.now))
    }

    /// Repeats a delete that a recovery has lost. That changes a key with a value, which `ifAbsent` forbids.
    private func delete(_ key: [UInt8], isDryRun: Bool, _ session: any TransferSession) async throws(ShardKVError)
        -> Fate
    {
        if ifAbsent { return .leftOut }
        if isDryRun { return .overwrites }
        _ = try await session.write(DeleteRequest(key: key), timeout: session.timeouts.write(valueBytes: 0))
        return .written
    }

    /// Finds out what `write` would do with a record that has not expired.
    private func predict(_ record: RecordArchive.Record, _ session: any TransferSession) async throws(ShardKVError)
        -> Fate
    {
        guard try await session.hasValue(record.key) else { return .written }
        return ifAbsent ? .leftOut : .overwrites
    }

    private func write(
        collection record: RecordArchive.Record,
        _ time: ClusterTime,
        _ session: any TransferSession,
        _ transfer: Transfer
    ) async throws(CommandFailure) -> Fate {
        guard !record.hasExpired(at: time.milliseconds), let key = RedisKey(record: record.key) else { return .leftOut }
        do throws(ShardKVError) {
            if ifAbsent, try await predict(record, session) == .leftOut { return .leftOut }
        } catch { throw CommandFailure(error) }
        let restore = CollectionRestore(
            key: key,
            value: record.value,
            session: session,
            timeout: session.timeouts.write(valueBytes: 0),
            random: transfer.random
        )
        let isWritten = try await restore.run(ifAbsent: ifAbsent) {
            record.deadline == 0 ? nil : record.deadline - min(record.deadline, time.milliseconds)
        }
        return isWritten ? .written : .leftOut
    }

    /// Writes a record that has not expired, with its remaining TTL.
    private func write(
        _ record: RecordArchive.Record,
        now: UInt64,
        _ session: any TransferSession
    ) async throws(ShardKVError) -> Fate {
        let ttl = record.deadline == 0 ? nil : Duration.milliseconds(min(record.deadline - now, UInt64(Int64.max)))
        return try await session.set(record.key, record.value, ttl: ttl, ifAbsent: ifAbsent) ? .written : .leftOut
    }
}
