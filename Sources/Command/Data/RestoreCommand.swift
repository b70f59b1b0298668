import ArgumentParser
import KVCore
import KVDiskLog
import KVSharding
import KVEventLoop
import ShardKV

struct RestoreCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "restore",
        abstract: "Restore backups, or stopped nodes' data directories, into a running cluster.",
        discussion: """
            The cluster may have any number of nodes and shards. If several directories have a key, the newest value \
            wins. A directory that is over a minute older than the others may bring deleted keys back. Values keep \
            their expiry times. They get new versions, above all versions in the directories, so fencing tokens keep \
            growing. Existing keys are overwritten, unless you add --if-absent.

            The command adapts to the network's speed, and retries through pauses and failovers. After an \
            interruption, run it again.

            EXAMPLES
              shardkv restore /backups/monday
              shardkv restore /var/lib/shardkv/n1 /var/lib/shardkv/n2 --shardmap other-cluster.json
            """
    )

    @Argument(help: "The directories.", completion: .directory)
    var directories: [String]

    @Flag(help: "Skip keys that already have a value.")
    var ifAbsent = false

    @Flag(help: "Restore what is left of a damaged directory, or of a backup that was not finished.")
    var allowDamage = false

    @OptionGroup var json: JSONOption

    @OptionGroup var options: ClientOptions

    @OptionGroup var transferOptions: TransferOptions

    private static let maxCallsInFlight = 512
    private static let maxBytesInFlight = 16 << 20

    private struct Outcome: Sendable {
        var isSet: Bool
        var bytes: Int
        var time: Duration
    }

    func run() async throws {
        let archive = try RecordArchive(directories)
        let survey = try archive.read()
        if let fault = survey.faults.first, !allowDamage {
            throw CommandFailure("\(fault); add --allow-damage to restore what is left")
        }
        for fault in survey.faults { StandardStream.note("warning: \(fault)") }
        let count = try await options.withClient { client throws(CommandFailure) in
            try await Transfer.run(transferOptions) { transfer throws(CommandFailure) in
                try await raiseVersions(above: survey.greatestVersion, client, transfer)
                do throws(CommandFailure) { return try await set(archive.batches(survey), client, transfer) } catch {
                    throw CommandFailure(
                        "\(error.message); the restore is unfinished: see shardkv status, and run it again"
                    )
                }
            }
        }
        let reason = ifAbsent ? "they have expired, or have a value" : "they have expired"
        let left = count.left > 0 ? ", \(count.left) left out: \(reason)" : ""
        try json.print(["restored": count.set, "skipped": count.left], or: "\(count.set) records restored\(left)\n")
    }

    private func raiseVersions(
        above version: Version,
        _ client: ShardKVClient,
        _ transfer: Transfer
    ) async throws(CommandFailure) {
        let map = try await transfer.persist { _ throws(CommandFailure) in try await options.shardMap(of: client) }
        for shard in map.shards where !map.members(of: shard).isEmpty {
            try await transfer.persist { _ throws(CommandFailure) in
                do throws(ShardKVError) {
                    try await client.raiseVersions(of: shard, above: version, timeout: options.readTimeout)
                } catch { throw CommandFailure(error) }
            }
            transfer.advance()
        }
    }

    private func set(
        _ batches: RecordArchive.Batches,
        _ client: ShardKVClient,
        _ transfer: Transfer
    ) async throws(CommandFailure) -> (set: Int, left: Int) {
        let time = await ClusterTime(client, options)
        do {
            return try await withThrowingTaskGroup(of: Outcome.self) { group in
                var batches = batches
                var layouts = RedisLayoutCheck(KeyValueAccess(client, options))
                var window = TransferWindow(mostBytes: Self.maxBytesInFlight)
                var inFlight = (calls: 0, bytes: 0)
                var count = (set: 0, left: 0)
                func note(_ outcome: Outcome) {
                    inFlight = (inFlight.calls - 1, inFlight.bytes - outcome.bytes)
                    window.note(outcome.bytes, took: outcome.time)
                    if outcome.isSet { count.set += 1 } else { count.left += 1 }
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
                        group.addTask { try await set(record, time, client, transfer) }
                    }
                    transfer.reach(batch.fraction)
                }
                while let outcome = try await group.next() { note(outcome) }
                return count
            }
        } catch { throw error as? CommandFailure ?? CommandFailure("\(error)") }
    }

    private func set(
        _ record: RecordArchive.Record,
        _ time: ClusterTime,
        _ client: ShardKVClient,
        _ transfer: Transfer
    ) async throws(CommandFailure) -> Outcome {
        let began = ContinuousClock.now
        let isSet = try await transfer.persist { factor throws(CommandFailure) in
            var options = options
            options.timeout = options.writeTimeout(valueBytes: record.value.count) * factor
            do throws(ShardKVError) {
                return try await Self.set(record, time, KeyValueAccess(client, options), if: ifAbsent ? .absent : .none)
            } catch  where error.code == .invalidArgument {
                let key = String(decoding: Quoting.quoted(Array(record.key.prefix(100))), as: UTF8.self)
                throw CommandFailure("key \(key): \(error.message); shardkv settings shows and raises the size limits")
            } catch { throw CommandFailure(error) }
        }
        transfer.advance(records: 1, bytes: record.key.count + record.value.count)
        return Outcome(isSet: isSet, bytes: record.bytes, time: began.duration(to: .now))
    }

    /// Writes a record with its remaining TTL. Returns false if it has expired, or if the condition did not hold.
    private static func set(
        _ record: RecordArchive.Record,
        _ time: ClusterTime,
        _ access: KeyValueAccess,
        if condition: WriteOptions.Condition
    ) async throws(ShardKVError) -> Bool {
        // Compute the TTL only now, because time has passed while earlier records were restored.
        let now = time.milliseconds
        if record.deadline > 0, record.deadline <= now { return false }
        let left = min(record.deadline - min(record.deadline, now), UInt64(Int64.max))
        let ttl = record.deadline == 0 ? nil : Duration.milliseconds(left)
        return try await access.set(record.key, record.value, ttl: ttl, if: condition) != nil
    }
}
