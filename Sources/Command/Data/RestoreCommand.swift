import ArgumentParser
import KVBackup
import KVOperations
import KVStatus
import KVWire
import Synchronization

struct RestoreCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "restore",
        abstract: "Restore backups or data directories into a running cluster.",
        discussion: """
            The command reads backups, or the data directories of stopped nodes. The target cluster can have any \
            number of nodes and shards. If several directories contain a key, the newest value wins. A directory that \
            is more than a minute older than the others may bring back deleted keys. Restored values keep their expiry \
            times. They receive new versions that are higher than all versions in the directories, so fencing tokens \
            keep increasing.

            Existing keys are overwritten unless you add --if-older. Keys that were deleted after the backup reappear, \
            so use --prefix or --database to restore only what was lost. If the cluster contains keys, the command \
            asks for confirmation before writing.

            For a directory written by shardkv backup --follow, the command restores the newest state, or the last \
            state before --at (point-in-time recovery). A backup taken after data loss is used only if --at selects it \
            or you pass its directory. A time more than a minute beyond the backups is rejected.

            With --if-older, the command also reapplies deletes that the cluster has lost, if the versions prove the \
            loss. It lists the keys for which it cannot tell. It never deletes keys in a protected Redis database, and \
            exits with code 2 if lost deletes remain there.

            Large backups need space for temporary files in TMPDIR or /var/tmp.

            Redis keys are written in the layout of the target database, either sharded or unsharded. An empty \
            database becomes sharded if it is sharded in the backup, unless you select it with --into.

            The command checks the cluster's size limits and memory before the first write. If a key is rejected \
            later, the command lists that key, restores the remaining keys, and exits with code 2.

            The command adapts to the network speed, and retries during pauses and failovers. If it is interrupted, \
            run it again with --yes.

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
            "Restore into this Redis database without changing its layout. Requires exactly one --database.",
            valueName: "number"
        )
    )
    var into: Int?

    @Flag(
        help: ArgumentHelp(
            "Restore only keys that are missing or older than in the backup, and reapply lost deletes.",
            discussion:
                "If you restore into a different cluster, layout or database, every existing key counts as newer."
        )
    )
    var ifOlder = false

    @Flag(help: "List all newer, deleted and recreated keys. Requires --if-older.")
    var listNewer = false

    @Flag(help: "Skip keys that already have a value.")
    var ifAbsent = false

    @Flag(help: "Count the keys that would be restored, overwritten or deleted, without changing them.")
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
                "the values were restored, but \(count) lost deletes were not applied to protected databases: see above"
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
            ? ", or are unchanged" : rule == .overwrite && (confirmation.isGiven || dryRun) ? "" : ", or already exist"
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
