import ArgumentParser
import KVBackup
import KVMetadata
import KVOperations
import KVStatus
import KVWire

struct RestoreCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "restore",
        abstract: "Restore backups or data directories into a running cluster.",
        discussion: """
            The command reads backups, or the data directories of stopped nodes. The target cluster can have any \
            number of nodes and shards. Of several directories, it uses the most advanced intact copy of each shard. \
            Restored values keep their expiry times, and get versions above all earlier ones, so fencing tokens keep \
            increasing.

            After a data loss, --if-older with the cluster's own backups is a repair: it applies the backed-up writes \
            and deletes that the cluster has lost, and changes no other key. It exits with code 2 if the backups have \
            a hole in the lost range, or end before it. Repeating a completed repair writes nothing.

            Any other restore brings back the keys that were deleted after the backup, so select keys with --prefix \
            or --database. It overwrites existing keys unless you add --if-older or --if-absent. For a directory \
            written by shardkv backup --follow, it restores the newest state, or the last state before --at.

            An empty Redis database gets its layout, memory limit and protection from the backup, unless you select it \
            with --into. Other databases keep theirs.

            If the cluster contains keys, the command asks for confirmation. It lists each key that the cluster \
            rejects, restores the others, and exits with code 2. It retries during pauses and failovers. If it is \
            interrupted, run it again with --yes. Large backups need space in TMPDIR or /var/tmp.

            EXAMPLES
              shardkv restore /backups/monday
              shardkv restore /backups --if-older
              shardkv restore /backups/monday --prefix order: --if-older --dry-run
              shardkv restore /backups --at 2027-03-01T14:02:00Z --database 0 --if-older
              shardkv restore /backups/monday --database 2 --yes
              shardkv restore /backups/monday --database 2 --into 3
              shardkv restore /var/lib/shardkv/n1 /var/lib/shardkv/n2 --shardmap other-cluster.json
            """
    )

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

    @Flag(help: "List all newer, deleted and recreated keys. With --at, also show both values of each newer key.")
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
        if ifOlder, try await repairLoss() { return }
        let archive = try source.survey()
        let counts = try await options.withSession { session throws(CommandFailure) in
            var restore = Restore(archive, into: session, rule: rule, database: into)
            let mustAsk = try await mustAsk(session)
            // Nobody is asked, so a client that begins to write meanwhile must keep its values.
            if !mustAsk, !confirmation.isGiven, !dryRun, rule == .overwrite { restore.rule = .ifAbsent }
            return try await perform(restore, caution: caution, mustAsk: mustAsk, session)
        }
        // A backup without any selected key may still prove that keys were deleted.
        if counts.deleted == nil, counts.protected == nil, counts.undecided == nil {
            try source.requireMatch(in: archive)
        }
        try report(counts)
    }

    /// - Returns: false if the restore is no repair.
    private func repairLoss() async throws -> Bool {
        if let into, source.databases != [into] { return false }
        let backups = BackupSet(source.directories)
        let result = try await options.withSession { session throws(CommandFailure) -> (RestoreCounts, [String])? in
            let found = try await transferOptions.withTransfer { transfer throws(CommandFailure) in
                try await Repair(
                    from: backups,
                    at: source.time,
                    in: session,
                    selecting: source.selection,
                    allowsDamage: source.allowDamage,
                    transfer
                )
            }
            guard var repair = found else { return nil }
            repair.into = into
            for warning in repair.warnings { StandardStream.note("warning: \(warning)") }
            if repair.shards.isEmpty, repair.faults.isEmpty {
                StandardStream.note(
                    "note: the loss that followed these backups is already repaired; to bring back deleted keys, use "
                        + "--at or --if-absent"
                )
            }
            let mustAsk = repair.shards.isEmpty ? false : try await mustAsk(session)
            let caution =
                "this repair applies the lost writes and deletes of \(repair.shards.listedShards): keys whose deletes "
                + "were lost are deleted, and absent keys whose last write was lost are recreated"
            let counts = try await perform(
                repair,
                caution: repair.shards.isEmpty ? nil : caution,
                mustAsk: mustAsk,
                session
            )
            return (counts, repair.faults)
        }
        guard let (counts, faults) = result else { return false }
        for fault in faults { StandardStream.note(CommandFailure(fault).line) }
        try report(counts)
        if !faults.isEmpty { throw ExitCode(2) }
        return true
    }

    private func mustAsk(_ session: ClusterSession) async throws(CommandFailure) -> Bool {
        if confirmation.isGiven || dryRun { return false }
        return try await transferOptions.withTransfer { transfer throws(CommandFailure) in
            try await Restore.clusterHasKeys(session, transfer)
        }
    }

    private func perform(_ given: some RestoreJob, caution: String?, mustAsk: Bool, _ session: ClusterSession)
        async throws(CommandFailure) -> RestoreCounts
    {
        var job = given
        job.listener.onFailure = { StandardStream.note("cannot restore: \($0.onOneLine)") }
        job.listener.onNote = { StandardStream.note("note: \($0)") }
        if let caution, mustAsk {
            try await confirm(job, caution: caution)
            job.listener.onNote = { _ in }
        } else if let caution, confirmation.isGiven || dryRun {
            StandardStream.note("note: \(caution)")
        }
        let showsValues = listNewer && source.at != nil
        let listing = RestoreListing(
            listsAll: listNewer,
            isDryRun: dryRun,
            showingValuesOf: showsValues ? session : nil
        )
        // A repair recreates a key only where it cannot rule out a later delete.
        let listsRecreated = listNewer || job is Repair
        job.listener.onKey = { if $0.kind != .recreated || listsRecreated { await listing.list($0) } }
        job.listener.onWarning = { StandardStream.note("warning: \($0)") }
        return try await transferOptions.withTransfer(dryRun ? job.forecast : job.run)
    }

    /// Prints the counts, and throws if a key was not restored.
    private func report(_ counts: RestoreCounts) throws {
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

    private func summary(_ counts: RestoreCounts) -> String {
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
    private func confirm(_ restore: some RestoreJob, caution: String) async throws(CommandFailure) {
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
