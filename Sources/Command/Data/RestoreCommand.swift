import ArgumentParser
import KVBackup
import KVOperations
import KVStatus
import KVWire
import Synchronization

struct RestoreCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "restore",
        abstract: "Restore backups, or stopped nodes' data directories, into a running cluster.",
        discussion: """
            The cluster may have any number of nodes and shards. If several directories have a key, the newest value \
            wins. A directory that is over a minute older than the others may bring deleted keys back. Values keep \
            their expiry times. They get new versions, above all versions in the directories, so fencing tokens keep \
            growing. Existing keys are overwritten, unless you add --if-older. Keys that were deleted since the \
            backup come back, so restore only what was lost, with --prefix or --database. If the cluster has keys, the \
            command asks before it writes.

            The folder of shardkv backup --follow is restored to its newest state, or to the last one before --at. A \
            backup that was taken after a loss is used only if --at selects it, or you name its directory. A time that \
            is more than a minute beyond the backups is refused.

            With --if-older, the command also deletes keys whose deletes the cluster has lost, if versions prove that. \
            It lists the keys that it cannot decide, and deletes nothing in a protected Redis database. If lost \
            deletes remain there, it exits with 2.

            Large backups need temporary files, in TMPDIR or /var/tmp.

            Redis keys are written in the layout that their database has in the cluster, ordinary or sharded. An empty \
            database becomes sharded if it is so in the backup, unless --into names it.

            The command checks the cluster's size limits and memory before its first write. If a key is refused after \
            that, it lists the key, restores the others, and exits with 2.

            The command adapts to the network's speed, and retries through pauses and failovers. After an \
            interruption, run it again with --yes.

            EXAMPLES
              shardkv restore /backups/monday
              shardkv restore /backups/monday --prefix order: --if-older --dry-run
              shardkv restore /backups --at 2027-03-01T14:02:00Z --database 0 --if-older
              shardkv restore /backups/monday --database 2 --yes
              shardkv restore /backups/monday --database 2 --into 3
              shardkv restore /var/lib/shardkv/n1 /var/lib/shardkv/n2 --shardmap other-cluster.json
            """
    )

    private static let listedByDefault = 20

    @OptionGroup var source: ArchiveOptions

    @Option(
        help: ArgumentHelp(
            "Write the keys of the one --database into this Redis database, which keeps its layout.",
            valueName: "number"
        )
    )
    var into: Int?

    @Flag(
        help: ArgumentHelp(
            "Write only the keys that are absent, or older than the backup's, and apply lost deletes.",
            discussion: "In another cluster, layout or database, each existing key counts as newer."
        )
    )
    var ifOlder = false

    @Flag(help: "With --if-older: list all newer, deleted and recreated keys.")
    var listNewer = false

    @Flag(help: "Skip keys that already have a value.")
    var ifAbsent = false

    @Flag(help: "Only count what would be restored, and what it would overwrite or delete.")
    var dryRun = false

    @OptionGroup var confirmation: Confirmation

    @OptionGroup var json: JSONOption

    @OptionGroup var options: ClientOptions

    @OptionGroup var transferOptions: TransferOptions

    private var rule: RestoreRule { ifOlder ? .ifOlder : ifAbsent ? .ifAbsent : .overwrite }

    /// What the restore may do to the writes since the backup.
    private var caution: String {
        "keys that were deleted since the backup come back"
            + (rule == .overwrite ? ", and newer values are overwritten (--if-older keeps them)" : "")
            + (rule == .ifOlder ? ", and older values of keys that the backup shows as deleted are deleted" : "")
    }

    func validate() throws {
        if ifOlder, ifAbsent { throw ValidationError("Give either --if-older or --if-absent") }
        if listNewer, !ifOlder { throw ValidationError("--list-newer needs --if-older") }
        guard let into else { return }
        if source.databases.count != 1 { throw ValidationError("--into needs exactly one --database") }
        guard (0..<RedisPartition.databaseCount).contains(into) else {
            throw ValidationError("--into must be a number from 0 to 15")
        }
    }

    func run() async throws {
        let archive = try await openArchive()
        let counts = try await options.withSession { session throws(CommandFailure) in
            var restore = Restore(archive, into: session, rule: rule, database: into) {
                StandardStream.note("cannot restore: \($0.onOneLine)")
            }
            restore.onSharding = {
                StandardStream.note("note: this restore shards database \($0), as in the backup; that cannot be undone")
            }
            if confirmation.isGiven || dryRun {
                StandardStream.note("note: \(caution)")
            } else if try await transferOptions.withTransfer(restore.clusterHasKeys) {
                try await confirm(restore)
                restore.onSharding = { _ in }
            } else if rule == .overwrite {
                // Nobody was asked, so a client that begins to write meanwhile must keep its values.
                restore.rule = .ifAbsent
            }
            // Restored keys are newer too, so a second run could not tell which ones the first has left.
            let listedCounts = Mutex<[Restore.KeyNotice: Int]>([:])
            restore.onWarning = { StandardStream.note("warning: \($0)") }
            restore.onKey = { [listNewer, dryRun] notice, key in
                if notice == .recreated, !listNewer { return }
                let count = listedCounts.withLock { counts in
                    counts[notice, default: 0] += 1
                    return counts[notice, default: 0]
                }
                if !listNewer, notice == .newer || notice == .deleted, count > Self.listedByDefault { return }
                let redisKey = RedisKey(record: key)
                let name = String(decoding: Quoting.quoted(redisKey?.name ?? key), as: UTF8.self)
                let label =
                    switch notice {
                    case .deleted where dryRun: "would delete"
                    case .recreated where dryRun: "would recreate"
                    default: notice.rawValue
                    }
                StandardStream.note(
                    "\(label): \(name)" + (redisKey.map { " of database \($0.partition.database)" } ?? "")
                )
            }
            if dryRun { return try await transferOptions.withTransfer(restore.forecast) }
            return try await transferOptions.withTransfer(restore.run)
        }
        // A backup without any selected key may still prove that keys were deleted.
        if counts.deleted == nil, counts.protected == nil, counts.undecided == nil {
            try source.requireMatch(in: archive)
        }
        try json.print(counts, or: summary(counts) + "\n")
        if let failed = counts.failed {
            throw CommandFailure("\(failed) keys, which are listed above, cannot be restored")
        }
        if let count = counts.protected, !dryRun {
            throw CommandFailure(
                "the values are restored, but \(count) lost deletes remain in protected databases: see above"
            )
        }
    }

    private func openArchive() async throws -> SurveyedArchive {
        guard ifOlder else { return try source.open() }
        guard source.at == nil else { return try source.open(repairing: nil) }
        let cluster = try await options.withSession { session throws(CommandFailure) in
            try await transferOptions.withTransfer { transfer throws(CommandFailure) in
                try await Restore.clusterWithLoss(session, transfer)
            }
        }
        return try source.open(repairing: cluster)
    }

    private func summary(_ counts: Restore.Counts) -> String {
        let other =
            ifOlder
            ? ", or are unchanged" : rule == .overwrite && (confirmation.isGiven || dryRun) ? "" : ", or have a value"
        var left = counts.newer.map { ", \($0) newer keys kept" } ?? ""
        if let count = counts.deleted {
            left += ", \(count) keys \(counts.overwritten == nil ? "" : "would be ")deleted"
        }
        if let count = counts.protected { left += ", \(count) deleted keys kept in protected databases" }
        if let count = counts.undecided { left += ", \(count) undecided keys kept (they may have been deleted)" }
        if counts.skipped > 0 { left += ", \(counts.skipped) left out: they have expired\(other)" }
        guard let overwritten = counts.overwritten else { return "\(counts.restored) records restored\(left)" }
        let parts = "\(counts.restored - overwritten) missing, \(overwritten) overwritten"
        return "\(counts.restored) records would be restored (\(parts))\(left)"
    }

    /// Shows the counts of a dry run at a terminal, and throws unless the operator agrees.
    private func confirm(_ restore: Restore) async throws(CommandFailure) {
        guard Confirmation.canAsk(isJSON: json.isOn) else {
            throw CommandFailure(
                "nothing was changed: the cluster has keys; \(caution); "
                    + "see the counts with --dry-run, and add --yes to confirm"
            )
        }
        let counts = try await transferOptions.withTransfer(restore.forecast)
        StandardStream.note("The cluster has keys: \(caution).\n\(summary(counts))")
        try confirmation.require(isJSON: json.isOn)
    }
}
