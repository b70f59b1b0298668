import ArgumentParser
import Glibc
import KVAdmin
import KVCluster
import KVCore
import KVDiskLog
import KVNode
import KVSharding
import KVStatus
import KVWire
import ShardKV

struct BackupCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "backup",
        abstract: "Copy all values of a running cluster into a directory.",
        discussion: """
            Reads each shard from one of its in-sync replicas while the cluster runs. The backup is a point-in-time \
            snapshot of each shard, so it holds whole transactions, and every write that returned before it began. The \
            directory must be new or empty. shardkv log check verifies a backup, and shows its date and cluster. \
            shardkv status shows the age of the last good backup: one that was finished and copied, with the \
            permission administer, and is not doubtful. A backup is doubtful with --stale, or while the cluster \
            reports a loss. With --keep, it then displaces only other doubtful ones.

            The command adapts to the network's speed, and retries through pauses and failovers. After an \
            interruption, run it again: it replaces an unfinished backup of the same cluster.

            EXAMPLES
              shardkv backup /backups/monday
              shardkv log check /backups/monday
              shardkv backup /backups --keep 7 --copy 'rclone copy "$BACKUP" "offsite:kv/$BACKUP_NAME"'
            """
    )

    @Argument(help: "The directory.", completion: .directory)
    var directory: String

    @Option(
        parsing: .unconditional,
        help: ArgumentHelp(
            "Write into a subdirectory that is named after the time, and keep only so many backups of this cluster.",
            valueName: "count"
        )
    )
    var keep: Int?

    @Option(
        name: .customLong("copy"),
        help: ArgumentHelp(
            "A shell command that copies the finished backup off the site. It gets $BACKUP and $BACKUP_NAME.",
            valueName: "command"
        )
    )
    var copyCommand: String?

    @Flag(
        help: ArgumentHelp(
            "Also copy shards that cannot commit, such as those of a lone survivor.",
            discussion:
                "The backup may then have writes that were never acknowledged, or lack those that a cut-off node missed."
        )
    )
    var stale = false

    @OptionGroup var json: JSONOption

    @OptionGroup var options: ClientOptions

    @OptionGroup var transferOptions: TransferOptions

    private struct Document: Encodable {
        let records: Int
        /// The new subdirectory, with --keep.
        let directory: String?
    }

    /// A finished backup.
    private struct Backup {
        var path: String
        let label: BackupLabel
        let count: Int
        /// Whether it may lack acknowledged writes.
        let isDoubtful: Bool
    }

    func validate() throws {
        if let keep, keep < 1 { throw ValidationError("--keep must be 1 or more") }
    }

    func run() async throws {
        guard !directory.isRemotePath else {
            throw CommandFailure(
                "\(directory) is not a directory: back up to a local one, and upload it with --copy, such as "
                    + #"--copy 'rclone copy "$BACKUP" "REMOTE:BUCKET/$BACKUP_NAME"'. "#
                    + "For a local name with a colon, put ./ before it"
            )
        }
        let backup = try await take()
        let document = Document(records: backup.count, directory: keep == nil ? nil : backup.path)
        try json.print(document, or: "\(backup.count) records in \(backup.path)\n")
        if let copyCommand { try Self.copyOffSite(backup.path, by: copyCommand) }
        if !backup.isDoubtful { await record(backup.label) }
    }

    /// Writes the backup into the directory, or with --keep into the series that it holds.
    private func take() async throws(CommandFailure) -> Backup {
        guard let keep else { return try await write(to: directory) }
        let series = try BackupSeries(directory)
        do throws(CommandFailure) {
            var backup = try await write(to: series.unfinishedPath)
            backup.path = try series.add(backup.label, isDoubtful: backup.isDoubtful, keeping: keep)
            return backup
        } catch {
            // The failed backup may have filled a disk that a node shares.
            try? series.discardUnfinished()
            throw error
        }
    }

    private func write(to path: String) async throws(CommandFailure) -> Backup {
        try await options.withClient { client throws(CommandFailure) in
            try await Transfer.run(transferOptions) { transfer throws(CommandFailure) in
                let (map, cluster) = try await transfer.persist { _ throws(CommandFailure) in
                    let reader = try await ShardReader(client, options)
                    return (reader.map, try await clusterName(reader))
                }
                let time = await ClusterTime(client, options)
                let label = BackupLabel(cluster: cluster, takenAt: CalendarTime(milliseconds: time.milliseconds))
                let backup = try BackupWriter(path, label: label, routing: map.routing, time: time)
                var count = 0
                for shard in map.shards where !map.members(of: shard).isEmpty {
                    do throws(CommandFailure) { count += try await copy(shard, client, backup, transfer) } catch {
                        let advice =
                            stale
                            ? ". If the shard has no member, stop a node and copy its data directory instead"
                            : ", with --stale if the shard has too few members or disks"
                        throw CommandFailure("\(error.message); the backup is unfinished: run it again\(advice)")
                    }
                    transfer.reach(Double(shard) / Double(map.numShards))
                }
                try backup.finish()
                let isDoubtful = stale ? true : await warnOfLoss(client, map)
                return Backup(path: path, label: label, count: count, isDoubtful: isDoubtful)
            }
        }
    }

    /// Prints a warning if the cluster reports a loss that no operator has acknowledged, and returns whether it does.
    private func warnOfLoss(_ client: ShardKVClient, _ map: ShardMap) async -> Bool {
        let status = await ClusterStatus.ask(client, map, timeout: options.plainTimeout)
        let problems = status.statuses.flatMap(\.problems)
        guard problems.contains(where: { $0.kind == Problem.Kind.recordsLost.rawValue }) else { return false }
        StandardStream.note(
            "warning: the cluster reports a loss, so this backup does not count as good: see shardkv status"
        )
        return true
    }

    private static func copyOffSite(_ path: String, by command: String) throws(CommandFailure) {
        // The absolute path stays valid if the command changes its directory.
        let resolved = realpath(path, nil)
        defer { free(resolved) }
        let absolute = resolved.map { String(cString: $0) } ?? path
        // Standard output is kept for the result, which may be JSON. Any step that fails is a failure of the copy, as
        // in `tar … | ssh …`. Debian's sh cannot notice that in a pipeline.
        let script = """
            export BACKUP=\(absolute.quotedForShell); export BACKUP_NAME="${BACKUP##*/}"; exec >&2
            set -- -e -c \(command.quotedForShell)
            if command -v bash >/dev/null; then exec bash -o pipefail "$@"; else exec /bin/sh "$@"; fi
            """
        let code = Shell.exitCode(of: script)
        guard code != 0 else { return }
        let outcome = code.map { "exited with code \($0)" } ?? "was killed, or there is no /bin/sh"
        throw CommandFailure("the backup in \(path) is complete, but was not copied: the command of --copy \(outcome)")
    }

    /// Tells the cluster about a good backup. A failure is only a warning, because a backup is most needed when the
    /// registry has failed.
    private func record(_ label: BackupLabel) async {
        let request = ChangeSettingsRequest(lastBackupMilliseconds: label.takenAt.milliseconds)
        var options = options
        options.timeout = options.plainTimeout
        do throws(CommandFailure) {
            _ = try await options.withAdmin { try await $0.call(request) }
        } catch {
            StandardStream.note("warning: the backup is good, but shardkv status does not know of it: \(error.message)")
        }
    }

    /// Copies one shard. If the shard moves or its node exits midway, the copy restarts from a new snapshot.
    /// - Returns: the number of records copied.
    private func copy(
        _ shard: Int,
        _ client: ShardKVClient,
        _ backup: BackupWriter,
        _ transfer: Transfer
    ) async throws(CommandFailure) -> Int {
        var mostRead = 0
        return try await transfer.persist { factor throws(CommandFailure) in
            var options = options
            options.timeout = options.readTimeout * factor
            var count = 0
            var hasBegun = false
            do throws(CommandFailure) {
                let reader = try await ShardReader(client, options)
                try await reader.read(shard, asSnapshot: true, staleAllowed: stale) { records throws(CommandFailure) in
                    hasBegun = true
                    try backup.append(records)
                    count += records.count
                    // Records that an earlier attempt had already read do not count as progress.
                    guard count > mostRead || mostRead == 0 else { return }
                    let bytes = records.reduce(0) { $0 + $1.key.count + $1.value.count }
                    transfer.advance(records: count - exchange(&mostRead, with: count), bytes: bytes)
                }
                return count
            } catch {
                guard hasBegun, !backup.hasFailed else { throw error }
                // The node failed midway, so it may have lost the shard or its snapshot. Discard the partial copy, and
                // retry.
                backup.erase(shard)
                var failure = error
                failure.isTransient = true
                throw failure
            }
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

/// Writes a backup in the format of a node's write-ahead log.
private final class BackupWriter {
    private static let flushBytes = 4 << 20

    private let time: ClusterTime
    private let disk: FileDisk
    private let log: RecordLog
    private let appender: LogAppender
    private(set) var hasFailed = false

    init(_ directory: String, label: BackupLabel, routing: KeyRouting, time: ClusterTime) throws(CommandFailure) {
        self.time = time
        do {
            disk = try FileDisk(path: directory, creates: true)
            var configuration = RecordLog.Configuration()
            configuration.reservedSegments = 0
            let identity = LogIdentity(cluster: label.cluster, node: LogIdentity.backupNode)
            try Self.clear(disk, for: identity)
            let logReplay = try LogReplay(disk: disk, identity: identity, configuration: configuration)
            while logReplay.loadNext({ _ in }) {}
            log = try logReplay.start(now: 0)
            log.note(routing)
            log.setNote(BackupLabel.timeNote, to: Array("\(label.takenAt.milliseconds)".utf8))
            appender = log.makeAppender()
        } catch { throw CommandFailure("can't write a backup to \(directory): \(error)") }
    }

    /// Removes an unfinished backup of the same cluster. Throws if the directory has anything else.
    private static func clear(_ disk: FileDisk, for identity: LogIdentity) throws {
        // Ignore lost+found, which exists even on a freshly formatted volume.
        let names = try disk.names().filter { $0 != "lost+found" }
        if names.isEmpty { return }
        let report = try? LogReplay(disk: disk, identity: nil).report
        let manifests = names.filter { $0.hasPrefix("manifest") }
        let segments = names.filter { $0.hasPrefix("log-") && Int($0.dropFirst(4)) != nil }
        guard report?.identity == identity, report?.wasClosed == false, manifests.count + segments.count == names.count
        else { throw CommandFailure("it is not empty") }
        // Delete the manifests last, so that an interruption still leaves a recognizable unfinished backup.
        for name in segments + manifests { try disk.remove(name) }
    }

    func append(_ records: [ShardValue]) throws(CommandFailure) {
        let now = time.milliseconds
        for record in records {
            record.key.withUnsafeBytes { key in
                record.value.withUnsafeBytes { value in
                    let ttl = record.ttlMillisecondsRemaining
                    let deadline = TimeToLive.deadline(ttlMilliseconds: ttl, now: now)
                    appender.append(
                        LogRecord(key: key, value: value, version: record.version, deadline: deadline, kind: .live)
                    )
                }
            }
        }
        if log.backlog(now: 0).bytes >= Self.flushBytes { try flush() }
    }

    /// Logs that the shard's records written so far must be ignored.
    func erase(_ shard: Int) { appender.append(.isErased, of: shard) }

    private func flush() throws(CommandFailure) {
        if !log.flush(now: 0) || log.state != .healthy {
            hasFailed = true
            throw CommandFailure("the backup is not complete: \(log.state.reason ?? "the disk fails")")
        }
    }

    func finish() throws(CommandFailure) {
        log.setNote(RecordArchive.distinctKeysNote, to: [1])
        try flush()
        do { try log.close() } catch { throw CommandFailure("the backup is not complete: \(error)") }
        log.giveBackRoom()
    }
}
