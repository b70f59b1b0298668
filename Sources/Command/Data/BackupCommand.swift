import ArgumentParser
import KVBackup
import KVOperations
import KVReplica
import KVStatus

struct BackupCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "backup",
        abstract: "Copy all values of a running cluster into a directory.",
        discussion: """
            Reads each shard from one of its in-sync replicas while the cluster runs. The backup is a point-in-time \
            snapshot of each shard, so it holds whole transactions, and every write that returned before it began. The \
            directory must be new or empty. shardkv log check verifies a backup, and shows its date and cluster. \
            shardkv status shows the age of the last good backup: one that was finished and copied, with the \
            permission backup or administer, and is not doubtful. A backup is doubtful with --stale, or while the \
            cluster reports a loss. With --keep, it then displaces only other doubtful ones.

            The command adapts to the network's speed, and retries through pauses and failovers. After an \
            interruption, run it again: it replaces an unfinished backup of the same cluster.

            With --follow it runs until it is stopped. It writes the changes of all shards into a file every 10 s, \
            takes full backups beside those, and runs --copy for each. shardkv restore --at then goes back to any time.

            If space is short, --keep and --follow delete the oldest backups early, but only after a newer full backup \
            has been verified. The volume needs room for at least two full backups.

            EXAMPLES
              shardkv backup /backups/monday
              shardkv log check /backups/monday
              shardkv backup /backups --follow --keep 8 --copy 'rclone copyto "$BACKUP" "offsite:kv/$BACKUP_NAME"'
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

    @Flag(help: "Take backups continuously. --keep counts the scheduled full ones, and is 7 by default.")
    var follow = false

    @Option(parsing: .unconditional, help: "With --follow: how often a full backup is scheduled. (default: 6h)")
    var every: Duration?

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
        if let keep, keep < 1 { throw ValidationError("--keep must be 1 or more") }
        if every != nil, !follow { throw ValidationError("--every needs --follow") }
        if let every, every < .seconds(10) { throw ValidationError("--every must be at least 10s") }
        if follow, stale || json.isOn { throw ValidationError("--follow takes neither --stale nor --json") }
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
                "warning: the cluster reports a loss, so this backup does not count as good: see shardkv status"
            )
        }
        let document = Document(records: backup.recordCount, directory: keep == nil ? nil : backup.path)
        try json.print(document, or: "\(backup.recordCount) records in \(backup.path)\n")
        if let copyCommand { try backup.copyOffSite(by: copyCommand) }
        // A failure is only a warning, because a backup is most needed when the registry has failed.
        do throws(CommandFailure) { try await backup.recordIfGood(through: options.connector()) } catch {
            StandardStream.note("warning: the backup is good, but shardkv status does not know of it: \(error.message)")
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
