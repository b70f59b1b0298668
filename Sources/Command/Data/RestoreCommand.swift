import ArgumentParser
import KVBackup
import KVOperations
import KVStatus
import KVWire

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

            Redis keys are written in the layout that their database has in the cluster, ordinary or sharded. An empty \
            database becomes sharded if it is so in the backup, unless --into names it.

            The command checks the cluster's size limits and memory before its first write. If a key is refused after \
            that, it lists the key, restores the others, and exits with 2.

            The command adapts to the network's speed, and retries through pauses and failovers. After an \
            interruption, run it again with --yes.

            EXAMPLES
              shardkv restore /backups/monday
              shardkv restore /backups/monday --prefix order: --if-absent --dry-run
              shardkv restore /backups/monday --database 2 --yes
              shardkv restore /backups/monday --database 2 --into 3
              shardkv restore /var/lib/shardkv/n1 /var/lib/shardkv/n2 --shardmap other-cluster.json
            """
    )

    @OptionGroup var source: ArchiveOptions

    @Option(
        help: ArgumentHelp(
            "Write the keys of the one --database into this Redis database, which keeps its layout.",
            valueName: "number"
        )
    )
    var into: Int?

    @Flag(help: "Skip keys that already have a value.")
    var ifAbsent = false

    @Flag(help: "Only count what would be restored, and what it would overwrite.")
    var dryRun = false

    @Flag(help: "Do not ask before writing into a cluster that has keys.")
    var yes = false

    @OptionGroup var json: JSONOption

    @OptionGroup var options: ClientOptions

    @OptionGroup var transferOptions: TransferOptions

    func validate() throws {
        guard let into else { return }
        if source.databases.count != 1 { throw ValidationError("--into needs exactly one --database") }
        guard (0..<RedisPartition.databaseCount).contains(into) else {
            throw ValidationError("--into must be a number from 0 to 15")
        }
    }

    func run() async throws {
        let archive = try source.open()
        let counts = try await options.withSession { session throws(CommandFailure) in
            let restore = Restore(archive, into: session, ifAbsent: ifAbsent, database: into) {
                StandardStream.note("cannot restore: \($0.onOneLine)")
            }
            if dryRun { return try await transferOptions.withTransfer(restore.forecast) }
            if !yes, try await transferOptions.withTransfer(restore.clusterHasKeys) { try await confirm(restore) }
            return try await transferOptions.withTransfer(restore.run)
        }
        try json.print(counts, or: summary(counts) + "\n")
        if let failed = counts.failed {
            throw CommandFailure("\(failed) keys, which are listed above, cannot be restored")
        }
    }

    private func summary(_ counts: Restore.Counts) -> String {
        let reason = ifAbsent ? "they have expired, or have a value" : "they have expired"
        let left = counts.skipped > 0 ? ", \(counts.skipped) left out: \(reason)" : ""
        guard let overwritten = counts.overwritten else { return "\(counts.restored) records restored\(left)" }
        let parts = "\(counts.restored - overwritten) missing, \(overwritten) overwritten"
        return "\(counts.restored) records would be restored (\(parts))\(left)"
    }

    /// Shows the counts of a dry run at a terminal, and throws unless the operator agrees.
    private func confirm(_ restore: Restore) async throws(CommandFailure) {
        guard StandardStream.input.isTerminal else {
            throw CommandFailure(
                "nothing was changed: the cluster has keys; see the counts with --dry-run, and add --yes to confirm"
            )
        }
        let counts = try await transferOptions.withTransfer(restore.forecast)
        try StandardStream.error.write(
            "The cluster has keys, and those that were deleted since the backup come back.\n"
                + "\(summary(counts))\nContinue? Type yes: "
        )
        guard readLine()?.split(separator: " ") == ["yes"] else { throw CommandFailure("nothing was changed") }
    }
}
