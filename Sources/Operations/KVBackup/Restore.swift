import KVAdmin
import KVCluster
import KVCore
package import KVOperations
import KVSharding
import KVWire
import ShardKV

/// Writes the records of an archive into a running cluster, with their remaining TTLs and with new versions.
package struct Restore: Sendable {
    private static let maxCallsInFlight = 512
    private static let maxBytesInFlight = 16 << 20

    /// What happens to a record, or would happen in a dry run.
    fileprivate enum Fate {
        case written
        /// Only a dry run tells this from `written`.
        case overwrites
        case leftOut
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

        fileprivate mutating func add(_ fate: Fate) {
            if fate == .leftOut { skipped += 1 } else { restored += 1 }
            if fate == .overwrites { overwritten? += 1 }
        }
    }

    private let archive: SurveyedArchive
    private let session: any TransferSession
    private let ifAbsent: Bool

    /// - Parameter ifAbsent: whether to skip keys that already have a value.
    package init(_ archive: SurveyedArchive, into session: any TransferSession, ifAbsent: Bool) {
        self.archive = archive
        self.session = session
        self.ifAbsent = ifAbsent
    }

    /// Restores the records. After a failure some may have been written, and it is safe to run it again.
    package func run(_ transfer: Transfer) async throws(CommandFailure) -> Counts {
        try await raiseVersions(above: archive.survey.greatestVersion, transfer)
        do throws(CommandFailure) { return try await restoreAll(isDryRun: false, transfer) } catch {
            throw CommandFailure(
                "\(error.message); the restore is unfinished: see shardkv status, and run it again with --yes"
            )
        }
    }

    /// A dry run: counts what `run` would do, and changes nothing.
    package func forecast(_ transfer: Transfer) async throws(CommandFailure) -> Counts {
        try await restoreAll(isDryRun: true, transfer)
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

    private func restoreAll(isDryRun: Bool, _ transfer: Transfer) async throws(CommandFailure) -> Counts {
        let time = await ClusterTime(session)
        do {
            return try await withThrowingTaskGroup(of: Outcome.self) { group in
                var batches = archive.batches()
                var layouts = RedisLayoutCheck(session)
                var window = TransferWindow(mostBytes: Self.maxBytesInFlight)
                var inFlight = (calls: 0, bytes: 0)
                var counts = Counts(overwritten: isDryRun ? 0 : nil)
                func note(_ outcome: Outcome) {
                    inFlight = (inFlight.calls - 1, inFlight.bytes - outcome.bytes)
                    window.note(outcome.bytes, took: outcome.time)
                    counts.add(outcome.fate)
                }
                while let batch = try await batches.next() {
                    for record in batch.records {
                        try await layouts.admit(record.key)
                        while inFlight.calls >= Self.maxCallsInFlight || inFlight.bytes + record.bytes > window.bytes,
                            let outcome = try await group.next()
                        {
                            note(outcome)
                        }
                        inFlight = (inFlight.calls + 1, inFlight.bytes + record.bytes)
                        group.addTask { try await restore(record, isDryRun: isDryRun, time, transfer) }
                    }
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
        let fate = try await transfer.persist { factor throws(CommandFailure) -> Fate in
            var session = session
            let valueBytes = min(record.value.count, record.isJoined ? 4 << 20 : .max)
            session.timeouts.chosen = session.timeouts.write(valueBytes: valueBytes) * factor
            if record.isJoined, !isDryRun { return try await write(collection: record, time, session) }
            do throws(ShardKVError) {
                if record.isDeleted { return try await delete(record.key, isDryRun: isDryRun, session) }
                // Read the time only now, because it has passed while earlier records were restored.
                let now = time.milliseconds
                if record.hasExpired(at: now) { return .leftOut }
                return isDryRun ? try await predict(record, session) : try await write(record, now: now, session)
            } catch  where error.code == .invalidArgument {
                let key = Quoting.excerpt(record.key)
                throw CommandFailure("key \(key): \(error.message); shardkv settings shows and raises the size limits")
            } catch { throw CommandFailure(error) }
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
        _ session: any TransferSession
    ) async throws(CommandFailure) -> Fate {
        guard !record.hasExpired(at: time.milliseconds), let key = RedisKey(record: record.key) else { return .leftOut }
        do throws(ShardKVError) {
            if ifAbsent, try await predict(record, session) == .leftOut { return .leftOut }
        } catch { throw CommandFailure(error) }
        let restore = CollectionRestore(
            key: key,
            value: record.value,
            session: session,
            timeout: session.timeouts.write(valueBytes: 0)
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
