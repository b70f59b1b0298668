import ArgumentParser
import KVAdmin
import KVConnections
import KVCore
import KVMetadata
import KVOperations
import KVStatus

struct RecoverCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "recover",
        abstract: "Recover shards after a permanent node loss, or acknowledge data loss.",
        discussion: """
            A shard waits for a missing node if that node may have the only copy of some records. If the node is \
            permanently lost, use --without to resume the shard. The command refuses while the node responds, or while \
            any node serves the shard. It shows which copy the shard will resume from and how old that copy is, and \
            then asks for confirmation.

            Requires the administer permission or access to the registry. For registry access, run the command on the \
            servers' machine as the same user, or pass the servers' --registry.

            A shard also waits if its in-sync replicas started without their data directories. Mount the directories \
            and restart the nodes. If the directories are permanently lost or damaged, use --without-disks.

            A durable shard never accepts data loss automatically. Without any of these options, the command changes \
            nothing and shows what each choice would lose.

            If a recovery may have lost acknowledged writes, shardkv status and the ShardKVRecordsLost alert report \
            the loss. The report persists across restarts until you clear it with --acknowledge.

            EXAMPLES
              shardkv recover                            # what each choice would lose
              shardkv recover --shard 3 --without n2
              shardkv recover --without n2               # all shards that wait for n2
              shardkv recover --without-disks            # all shards whose replicas have lost their disks
              shardkv recover --acknowledge              # all shards that report a loss
            """
    )

    @Option(help: "The shard to recover. (default: all shards that wait for the node)")
    var shard: Int?

    /// An array only to notice a repetition, which `registry rebuild` allows.
    @Option(name: .customLong("without"), help: ArgumentHelp("The node whose data is lost.", valueName: "node"))
    var lostNodes: [String] = []

    @Flag(help: "Declare the missing or damaged records of running nodes permanently lost.")
    var withoutDisks = false

    @Flag(help: "Clear the data loss reports in shardkv status. No records are changed.")
    var acknowledge = false

    @OptionGroup var confirmation: Confirmation

    @Flag(help: "Print the full output, even if it is longer than one screen.")
    var all = false

    @Flag(help: "Print JSON, and do not prompt. Nothing is changed unless you add --yes.")
    var json = false

    @OptionGroup var credentials: RecoveryCredentials
    @OptionGroup var options: ClientOptions

    private var without: String? { lostNodes.first }
    private var choiceCount: Int { [without != nil, withoutDisks, acknowledge].count { $0 } }

    func validate() throws {
        guard lostNodes.count <= 1 else { throw ValidationError("--without takes one node: run the command for each") }
        guard without?.isEmpty != true, choiceCount == 1 || choiceCount == 0 && !confirmation.isGiven && !json else {
            throw ValidationError(
                "specify what was lost, with either --without NODE or --without-disks; or use --acknowledge alone"
            )
        }
    }

    func run() async throws {
        try await options.withAdmin { admin in
            let status = try await admin.nodes.status(of: nil)
            let servers = try await credentials.connect(to: status, options)
            defer { Task { await servers.close() } }
            let timeout = UInt32(clamping: options.timeouts.plain.saturatedNanoseconds / 1_000_000)
            let recovery = try Recovery(
                shard: shard,
                status: status,
                admin,
                sender: servers,
                timeoutMilliseconds: timeout
            )
            if choiceCount == 0 { return try await showChoices(recovery) }
            var report = RecoverOutput()
            // Print the report even after a failure, so that a script learns which shards were changed.
            defer { if json { try? StandardStream.output.write(report.document.jsonText) } }
            if acknowledge { return try await acknowledgeLosses(recovery, &report) }
            try await recover(recovery, without: without.map(Recovery.Loss.node) ?? .disks, &report)
        }
    }

    /// Prints each command that would give up something that the shards wait for, with its outcome.
    private func showChoices(_ recovery: Recovery) async throws {
        let choices = try await recovery.choices().map { loss, steps in
            let option = loss == .disks ? "--without-disks" : "--without \(loss.description.quotedForShell)"
            return "shardkv recover \(option)\n\(RecoverOutput(steps: steps).preview(on: Screen(isLimited: !all)))"
        }
        try say(choices.isEmpty ? "no shard waits for a lost node or disk\n" : choices.joined(separator: "\n"))
    }

    private func recover(_ recovery: Recovery, without loss: Recovery.Loss, _ report: inout RecoverOutput) async throws
    {
        report.steps = try await recovery.steps(without: loss)
        try confirm(report)
        try await recovery.apply(report.steps, without: loss) { report.applied.insert($0) }
        try say(report.result(without: loss))
    }

    private func acknowledgeLosses(_ recovery: Recovery, _ report: inout RecoverOutput) async throws {
        report.steps = recovery.reportedLosses
        if report.steps.isEmpty { return try say("no shard reports a loss\n") }
        if let warning = recovery.backupWarning { StandardStream.note("warning: \(warning)") }
        try confirm(report)
        try await recovery.acknowledge { report.applied.insert($0) }
        try say("\(report.applied.listedShards): the loss is acknowledged\n")
    }

    private func confirm(_ report: RecoverOutput) throws(CommandFailure) {
        try say(report.preview(on: Screen(isLimited: !all)))
        try confirmation.require(isJSON: json)
    }

    private func say(_ text: String) throws(CommandFailure) { if !json { try StandardStream.output.write(text) } }
}
