import ArgumentParser
import KVCluster
import KVCore
import KVDiskLog
import KVSharding
import KVWire
import ShardKV

struct RestoreCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "restore",
        abstract: "Restore backups, or stopped nodes' data directories, into a running cluster.",
        discussion: """
            The cluster may have any number of nodes and shards. If several directories have a key, the newest value \
            wins. A directory that is over a minute older than the others may bring deleted keys back. Values keep \
            their expiry times. They get new versions, above all versions in the directories, so fencing tokens keep \
            growing. Existing keys are overwritten, unless you add --if-absent. Keys that were deleted since the \
            backup come back, so restore only what was lost, with --prefix or --database. If the cluster has keys, the \
            command asks before it writes.

            The command adapts to the network's speed, and retries through pauses and failovers. After an \
            interruption, run it again with --yes.

            EXAMPLES
              shardkv restore /backups/monday
              shardkv restore /backups/monday --prefix order: --if-absent --dry-run
              shardkv restore /backups/monday --database 2 --yes
              shardkv restore /var/lib/shardkv/n1 /var/lib/shardkv/n2 --shardmap other-cluster.json
            """
    )

    @OptionGroup var source: ArchiveOptions

    @Flag(help: "Skip keys that already have a value.")
    var ifAbsent = false

    @Flag(help: "Only count what would be restored, and what it would overwrite.")
    var dryRun = false

    @Flag(help: "Do not ask before writing into a cluster that has keys.")
    var yes = false

    @OptionGroup var json: JSONOption

    @OptionGroup var options: ClientOptions

    @OptionGroup var transferOptions: TransferOptions

    private static let maxCallsInFlight = 512
    private static let maxBytesInFlight = 16 << 20

    /// What happens to a record, or would happen in a dry run.
    private enum Fate {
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
    private struct Counts: Encodable {
        var restored = 0
        var skipped = 0
        /// How many of the restored records replace a value. Only a dry run has it.
        var overwritten: Int?

        mutating func add(_ fate: Fate) {
            if fate == .leftOut { skipped += 1 } else { restored += 1 }
            if fate == .overwrites { overwritten? += 1 }
        }
    }

    func run() async throws {
        let (archive, survey) = try source.open()
        let counts = try await options.withClient { client throws(CommandFailure) in
            if dryRun { return try await forecast(archive, survey, client) }
            if !yes, try await hasKeys(client) { try await confirm(archive, survey, client) }
            return try await Transfer.run(transferOptions) { transfer throws(CommandFailure) in
                try await raiseVersions(above: survey.greatestVersion, client, transfer)
                do throws(CommandFailure) {
                    return try await restore(archive.batches(survey), isDryRun: false, client, transfer)
                } catch {
                    throw CommandFailure(
                        "\(error.message); the restore is unfinished: see shardkv status, and run it again with --yes"
                    )
                }
            }
        }
        try json.print(counts, or: summary(counts) + "\n")
    }

    private func summary(_ counts: Counts) -> String {
        let reason = ifAbsent ? "they have expired, or have a value" : "they have expired"
        let left = counts.skipped > 0 ? ", \(counts.skipped) left out: \(reason)" : ""
        guard let overwritten = counts.overwritten else { return "\(counts.restored) records restored\(left)" }
        let parts = "\(counts.restored - overwritten) missing, \(overwritten) overwritten"
        return "\(counts.restored) records would be restored (\(parts))\(left)"
    }

    private func forecast(
        _ archive: RecordArchive,
        _ survey: RecordArchive.Survey,
        _ client: ShardKVClient
    ) async throws(CommandFailure) -> Counts {
        try await Transfer.run(transferOptions) { transfer throws(CommandFailure) in
            try await restore(archive.batches(survey), isDryRun: true, client, transfer)
        }
    }

    /// Whether the cluster has any key. Throws if the token may not look.
    private func hasKeys(_ client: ShardKVClient) async throws(CommandFailure) -> Bool {
        try await Transfer.run(transferOptions) { transfer throws(CommandFailure) in
            try await transfer.persist { _ throws(CommandFailure) in
                do throws(ShardKVError) {
                    var keys = try KeyValueAccess(client, options).keys(withPrefix: []).makeAsyncIterator()
                    return try await keys.next(isolation: #isolation) != nil
                } catch  where error.code == .permissionDenied {
                    throw CommandFailure(
                        "nothing was changed: this token cannot see whether the cluster has keys; add --yes"
                    )
                } catch { throw CommandFailure(error) }
            }
        }
    }

    /// Shows the counts of a dry run at a terminal, and throws unless the operator agrees.
    private func confirm(
        _ archive: RecordArchive,
        _ survey: RecordArchive.Survey,
        _ client: ShardKVClient
    ) async throws(CommandFailure) {
        guard StandardStream.input.isTerminal else {
            throw CommandFailure(
                "nothing was changed: the cluster has keys; see the counts with --dry-run, and add --yes to confirm"
            )
        }
        let counts = try await forecast(archive, survey, client)
        try StandardStream.error.write(
            "The cluster has keys, and those that were deleted since the backup come back.\n"
                + "\(summary(counts))\nContinue? Type yes: "
        )
        guard readLine()?.split(separator: " ") == ["yes"] else { throw CommandFailure("nothing was changed") }
    }

    private func raiseVersions(
        above version: Version,
        _ client: ShardKVClient,
        _ transfer: Transfer
    ) async throws(CommandFailure) {
        let map = try await transfer.persist { _ throws(CommandFailure) in try await options.shardMap(of: client) }
        // The backup's cluster has gone on after the backup, but its views are no newer than the present time.
        let now = ShardView.leastNumber(wallMilliseconds: await ClusterTime(client, options).milliseconds)
        let version = max(version, Version(view: now, count: 0))
        for shard in map.shards where !map.members(of: shard).isEmpty {
            try await transfer.persist { _ throws(CommandFailure) in
                do throws(ShardKVError) {
                    let request = RaiseVersionsRequest(shard: shard, above: version)
                    _ = try await client.send(request, toShard: shard, timeout: options.readTimeout)
                } catch { throw CommandFailure(error) }
            }
            transfer.advance()
        }
    }

    private func restore(
        _ batches: RecordArchive.Batches,
        isDryRun: Bool,
        _ client: ShardKVClient,
        _ transfer: Transfer
    ) async throws(CommandFailure) -> Counts {
        let time = await ClusterTime(client, options)
        do {
            return try await withThrowingTaskGroup(of: Outcome.self) { group in
                var batches = batches
                var layouts = RedisLayoutCheck(KeyValueAccess(client, options))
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
                        group.addTask { try await restore(record, isDryRun: isDryRun, time, client, transfer) }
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
        _ client: ShardKVClient,
        _ transfer: Transfer
    ) async throws(CommandFailure) -> Outcome {
        let began = ContinuousClock.now
        let fate = try await transfer.persist { factor throws(CommandFailure) -> Fate in
            var options = options
            options.timeout =
                options.writeTimeout(valueBytes: min(record.value.count, record.isJoined ? 4 << 20 : .max)) * factor
            if record.isJoined, !isDryRun { return try await write(collection: record, time, client, options) }
            do throws(ShardKVError) {
                let access = KeyValueAccess(client, options)
                // Read the time only now, because it has passed while earlier records were restored.
                let now = time.milliseconds
                if record.hasExpired(at: now) { return .leftOut }
                return isDryRun ? try await predict(record, access) : try await write(record, now: now, access)
            } catch  where error.code == .invalidArgument {
                let key = Quoting.excerpt(record.key)
                throw CommandFailure("key \(key): \(error.message); shardkv settings shows and raises the size limits")
            } catch { throw CommandFailure(error) }
        }
        transfer.advance(records: 1, bytes: record.key.count + record.value.count)
        return Outcome(fate: fate, bytes: record.bytes, time: began.duration(to: .now))
    }

    /// Finds out what `write` would do with a record that has not expired.
    private func predict(_ record: RecordArchive.Record, _ access: KeyValueAccess) async throws(ShardKVError) -> Fate {
        guard try await access.ttl(of: record.key) != nil else { return .written }
        return ifAbsent ? .leftOut : .overwrites
    }

    private func write(
        collection record: RecordArchive.Record,
        _ time: ClusterTime,
        _ client: ShardKVClient,
        _ options: ClientOptions
    ) async throws(CommandFailure) -> Fate {
        guard !record.hasExpired(at: time.milliseconds), let key = RedisKey(record: record.key) else { return .leftOut }
        do throws(ShardKVError) {
            if ifAbsent, try await predict(record, KeyValueAccess(client, options)) == .leftOut { return .leftOut }
        } catch { throw CommandFailure(error) }
        let restore = CollectionRestore(
            key: key,
            value: record.value,
            client: client,
            timeout: options.writeTimeout(valueBytes: 0)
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
        _ access: KeyValueAccess
    ) async throws(ShardKVError) -> Fate {
        let ttl = record.deadline == 0 ? nil : Duration.milliseconds(min(record.deadline - now, UInt64(Int64.max)))
        let version = try await access.set(record.key, record.value, ttl: ttl, if: ifAbsent ? .absent : .none)
        return version == nil ? .leftOut : .written
    }
}
