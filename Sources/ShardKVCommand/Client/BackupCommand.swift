import ArgumentParser
import KVCore
import KVDiskLog
import KVSharding
import KVEventLoop
import KVWire
import ShardKV

struct BackupCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "backup",
        abstract: "Copy all values of a running cluster into a directory.",
        discussion: """
            Reads each shard from one of its members while the cluster runs. The backup has every write that returned \
            before it began, and may miss later ones. The directory must be new or empty. shardkv log check verifies a \
            backup.

            EXAMPLES
              shardkv backup /backups/monday
              shardkv log check /backups/monday
              shardkv restore /backups/monday --shardmap other-cluster.json
            """
    )

    @Argument(help: "The directory.", completion: .directory)
    var directory: String

    @OptionGroup var options: ClientOptions

    /// Shards move, and nodes end: then another node is asked from the start.
    private static let attempts = 3

    func run() async throws {
        let count = try await options.withClient { client throws(CommandFailure) in
            let reader = try await ShardReader(client, options)
            let backup = try BackupWriter(directory, cluster: try await clusterName(reader))
            for shard in reader.map.shards where !reader.map.members(of: shard).isEmpty {
                try await copy(shard, reader, backup)
            }
            try backup.finish()
            return backup.count
        }
        print("\(count) records in \(directory)")
    }

    private func copy(_ shard: Int, _ reader: ShardReader, _ backup: BackupWriter) async throws(CommandFailure) {
        for attempt in 1... {
            do throws(CommandFailure) {
                return try await reader.read(shard) { records throws(CommandFailure) in try backup.append(records) }
            } catch {
                if backup.hasFailed { throw error }
                if attempt == Self.attempts {
                    throw CommandFailure(
                        "\(error.message); the backup is unfinished: see shardkv status, delete \(directory), and try again"
                    )
                }
            }
            try? await Task.sleep(for: .milliseconds(200 << attempt))
        }
    }

    private func clusterName(_ reader: ShardReader) async throws(CommandFailure) -> String {
        var failure = CommandFailure("UNAVAILABLE: the shard map has no node")
        for node in reader.map.nodeNames {
            do throws(ShardKVError) {
                return try await reader.client.send(GetStatusRequest(), to: node, timeout: options.plainTimeout).cluster
            } catch { failure = CommandFailure(error) }
        }
        throw failure
    }
}

/// Writes records as a node's log does.
private final class BackupWriter {
    private static let flushBytes = 4 << 20

    private let disk: FileDisk
    private let log: RecordLog
    private let appender: LogAppender
    private(set) var count = 0
    private(set) var hasFailed = false

    init(_ directory: String, cluster: String) throws(CommandFailure) {
        do {
            disk = try FileDisk(path: directory, creates: true)
            guard try disk.names().isEmpty else { throw CommandFailure("it is not empty") }
            var configuration = RecordLog.Configuration()
            configuration.reservedSegments = 0
            let identity = LogIdentity(cluster: cluster, node: LogIdentity.backupNode)
            let recovery = try Recovery(disk: disk, identity: identity, configuration: configuration)
            while recovery.loadNext({ _ in }) {}
            log = try recovery.start(now: 0)
            appender = log.makeAppender()
        } catch { throw CommandFailure("can't write a backup to \(directory): \(error)") }
    }

    func append(_ records: [ShardValue]) throws(CommandFailure) {
        let now = SteadyClock.wall.milliseconds
        for record in records {
            record.key.withUnsafeBytes { key in
                record.value.withUnsafeBytes { value in
                    let ttl = record.ttlMillisecondsRemaining
                    let deadline = KVCore.TimeToLive.deadline(ttlMilliseconds: ttl, now: now)
                    appender.append(
                        LogRecord(key: key, value: value, version: record.version, deadline: deadline, kind: .live)
                    )
                }
            }
        }
        count += records.count
        if log.backlog(now: 0).bytes >= Self.flushBytes { try flush() }
    }

    private func flush() throws(CommandFailure) {
        if !log.flush(now: 0) || log.state != .healthy {
            hasFailed = true
            throw CommandFailure("the backup is not complete: \(log.state.reason ?? "the disk fails")")
        }
    }

    func finish() throws(CommandFailure) {
        try flush()
        do { try log.close() } catch { throw CommandFailure("the backup is not complete: \(error)") }
        log.giveBackRoom()
    }
}
