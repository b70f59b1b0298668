import ArgumentParser
import KVBackup
import KVOperations
import KVReplica
import KVStatus

struct BackupCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "backup",
        abstract: "Back up a running cluster to a directory.",
        discussion: """
            Reads each shard from an in-sync replica. The backup is a point-in-time snapshot of each shard. It \
            contains only whole transactions, and every write that was acknowledged before the backup began. The \
            directory must be new or empty. To verify a backup and show its date and cluster, run shardkv log check.

            shardkv status shows the age of the last good backup. A good backup was completed and copied, was taken \
            with the backup or administer permission, and is not doubtful. A backup is doubtful if it was taken with \
            --stale, or while the cluster reported data loss. With --keep, a doubtful backup replaces only other \
            doubtful backups.

            The command adapts to the network speed, and retries during pauses and failovers. If it is interrupted, \
            run it again. It replaces an unfinished backup of the same cluster.

            With --follow, the command runs until you stop it. It takes an incremental backup every 10 seconds in \
            addition to periodic full backups, and runs --copy for each backup. You can then use shardkv restore --at \
            for point-in-time recovery.

            If disk space is low, --keep and --follow delete the oldest backups early, but only after a newer full \
            backup has been verified. The volume needs space for at least two full backups.

            EXAMPLES
              shardkv backup /backups/monday
              shardkv log check /backups/monday
              shardkv backup /backups --follow --keep 8 --copy 'rclone copyto "$BACKUP" "offsite:kv/$BACKUP_NAME"'
            """
    )

    @Argument(help: "The destination directory.", completion: .directory)
    var directory: String

    @Option(
        parsing: .unconditional,
        help: ArgumentHelp(
            "Write to a timestamped subdirectory, and keep only this many backups of the cluster.",
            valueName: "count"
        )
    )
    var keep: Int?

    @Flag(help: "Take backups continuously. --keep then counts scheduled full backups, and defaults to 7.")
    var follow = false

    @Option(parsing: .unconditional, help: "The interval between full backups with --follow. (default: 6h)")
    var every: Duration?

    @Option(
        name: .customLong("copy"),
        help: ArgumentHelp(
            """
            A shell command that copies each finished backup off-site. It receives the variables $BACKUP and \
            $BACKUP_NAME.
            """,
            valueName: "command"
        )
    )
    var copyCommand: String?

    @Flag(
        help: ArgumentHelp(
            "Also back up shards that cannot commit writes, for example on the only surviving node.",
            discussion:
                "The backup may then contain unacknowledged writes, or lack writes that an isolated node missed."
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

    /// Words that are subcommands of other backup tools.
    private static let subcommandWords: Set<String> = [
        "cancel", "check", "clean", "cleanup", "copy", "create", "delete", "describe", "export", "follow", "get",
        "help",
        "history", "import", "info", "init", "inspect", "list", "log", "logs", "ls", "new", "now", "prune", "remove",
        "restore", "rm", "run", "save", "schedule", "setup", "show", "start", "status", "stop", "take", "verify",
    ]

    func validate() throws {
        if Self.subcommandWords.contains(directory.lowercased()) {
            throw ValidationError(
                "shardkv backup has no subcommand '\(directory)'. To list or verify backups, run shardkv log check "
                    + "DIRECTORY. To back up into a directory with this name, write ./\(directory)"
            )
        }
        // `run` refuses a remote place, with advice on uploading.
        if !directory.isRemotePath { try LocalPath.require(directory, for: "The backup's place") }
        if let keep, keep < 1 { throw ValidationError("--keep must be 1 or more") }
        if every != nil, !follow { throw ValidationError("--every needs --follow") }
        if let every, every < .seconds(10) { throw ValidationError("--every must be at least 10s") }
        if follow, stale || json.isOn { throw ValidationError("--follow cannot be combined with --stale or --json") }
    }

    func run() async throws {
        guard !directory.isRemotePath else {
            throw CommandFailure(
                "\(directory) is not a directory: back up to a local one, and upload it with --copy, such as "
                    + #"--copy 'rclone copyto "$BACKUP" "REMOTE:BUCKET/$BACKUP_NAME"'. "#
                    + "For a local name with a colon, put ./ before it"
            )
        }
        if follow { return try await runContinuously() }
        let backup = try await options.withSession { session throws(CommandFailure) in
            try await transferOptions.withTransfer { transfer throws(CommandFailure) in
                try await Backup(session, transfer, staleAllowed: stale).take(into: directory, keeping: keep) {
                    StandardStream.note($0.onOneLine)
                }
            }
        }
        if backup.doubt == .reportedLoss {
            StandardStream.note(
                "warning: the cluster reports data loss, so this backup may lack acknowledged writes and does not "
                    + "count as a good backup: see shardkv status"
            )
        }
        let document = Document(records: backup.recordCount, directory: keep == nil ? nil : backup.path)
        try json.print(document, or: "\(backup.recordCount) records in \(backup.path)\n")
        if let copyCommand { try backup.copyOffSite(by: copyCommand) }
        // A failure is only a warning, because a backup is most needed when the registry has failed.
        do throws(CommandFailure) { try await backup.recordIfGood(through: options.connector()) } catch {
            StandardStream.note(
                "warning: the backup succeeded, but could not be recorded for shardkv status: \(error.message)"
            )
        }
    }

    private func runContinuously() async throws {
        let schedule = ContinuousBackups.Options(
            every: every ?? .seconds(6 * 3600),
            keep: keep ?? 7,
            copyCommand: copyCommand
        )
        try await options.withSession { session throws(CommandFailure) in
            guard session.node == nil else { throw CommandFailure("--follow needs all nodes: leave out --node") }
            let backups = try await ContinuousBackups(
                in: directory,
                session,
                options.connector(),
                schedule,
                giveUpAfter: transferOptions.giveUpAfter
            ) {
                StandardStream.note($0.onOneLine)
            }
            try await backups.run()
        }
    }
}
