import ArgumentParser
import KVBackup
import KVMetadata
import KVOperations
import KVStatus
import KVWire
import Synchronization

struct RedisShardCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "shard",
        abstract: "Shard a Redis database online, so that it can grow beyond one node.",
        discussion: """
            Sharding cannot be undone. A sharded database distributes keys over all shards by hash slot, like Redis \
            Cluster. A transaction or script that spans several slots fails with CROSSSLOT, and a pipeline waits for \
            an fsync wherever its slot changes. If the database contains keys, the command reports whether \
            applications have sent such requests, and asks for confirmation.

            The command copies the keys, so the nodes need enough memory for both copies. Its calls pause briefly \
            during the cutover. An interruption loses no data: run the command again to finish, or add --cancel. \
            Requires the write and administer permissions.

            EXAMPLES
              shardkv redis shard 1
              shardkv redis shard 0 --pause 10s --yes
            """
    )

    private struct Document: Encodable {
        let database: Int
        let sharded: Bool
    }

    @Argument(help: "The database, from 0 to 15.")
    var database: Int

    @Option(
        parsing: .unconditional,
        help: "The maximum pause during the cutover. Commands that wait for 4 seconds fail with TRYAGAIN."
    )
    var pause = DatabaseSharding.defaultPause

    @Flag(help: "Cancel sharding before the cutover, and free the memory of the copied keys.")
    var cancel = false

    @OptionGroup var confirmation: Confirmation

    @OptionGroup var json: JSONOption

    @OptionGroup var options: ClientOptions

    @OptionGroup var transferOptions: TransferOptions

    func validate() throws {
        if RedisPartition(database: database, number: 0) == nil {
            throw ValidationError("The database must be a number from 0 to 15")
        }
        if pause < .milliseconds(100) || pause > .seconds(60) {
            throw ValidationError("--pause must be from 100ms to 60s")
        }
    }

    func run() async throws {
        let transfer = Transfer(giveUpAfter: transferOptions.giveUpAfter)
        let display = Task {
            while (try? await Task.sleep(for: .seconds(5))) != nil {
                if let failure = transfer.progress.failure { StandardStream.note("waiting: \(failure.onOneLine)") }
            }
        }
        defer { display.cancel() }
        let result = try await options.withSession { session throws(CommandFailure) -> String in
            guard try await RedisDatabase(database, in: session).mayBeSharded(transfer) else {
                throw CommandFailure("nothing was changed: sharding needs the permissions write and administer")
            }
            let sharding = try await DatabaseSharding(database, in: session, transfer)
            guard cancel else { return try await shard(sharding) }
            try await sharding.cancel()
            return "is unchanged"
        }
        try json.print(Document(database: database, sharded: !cancel), or: "database \(database) \(result)\n")
    }

    private func shard(_ sharding: DatabaseSharding) async throws(CommandFailure) -> String {
        var sharding = sharding
        sharding.pause = pause
        let outlook = try await sharding.inspect()
        if let outlook, outlook.keyCount > 0 {
            StandardStream.note(description(of: outlook))
            try confirmation.require(isJSON: json.isOn)
        }
        if outlook?.adoptsSlots == true {
            let effect = "make the stranded keys of database \(database) its keys, and shard it permanently"
            try confirmation.require(toAccept: [effect], isJSON: json.isOn)
        }
        if outlook?.keyCount != 0 { sharding.onProgress = Self.makeProgressPrinter() }
        guard let pause = try await sharding.run(), outlook?.keyCount != 0 else { return "is sharded" }
        return "is sharded; its commands waited for \((pause / .milliseconds(100)).rounded(.up) / 10) s"
    }

    private func description(of outlook: ShardingOutlook) -> String {
        var finding = "no command in the last \(outlook.observedSeconds) s would have failed with CROSSSLOT"
        if outlook.observedSeconds == 0 {
            finding = "warning: at least one node did not report which commands would fail with CROSSSLOT"
        }
        if let use = outlook.crossSlotUse {
            finding =
                "warning: \(use.count) commands would have failed with CROSSSLOT; the last was "
                + "\(use.command.uppercased().onOneLine), \(use.ageMilliseconds / 1000) s ago"
        }
        var slowdown = "no node has seen a pipeline that sharding would slow down"
        if let pipelines = outlook.crossSlotPipelines {
            slowdown =
                "warning: \(pipelines.count) pipelines would have waited for an fsync at each change of hash slot; "
                + "the longest had \(pipelines.maxWrites) writes, and the last ran "
                + "\(pipelines.ageMilliseconds / 1000) s ago; a Cluster client avoids these waits"
        }
        return """
            database \(database) has \(outlook.keyCount) keys, and sharding it cannot be undone
            native clients must select the database: calls for {db\(database)}:KEY will be refused
            \(finding)
            \(slowdown)
            """
    }

    /// Prints each step, and the count of the copy every two seconds.
    private static func makeProgressPrinter() -> @Sendable (String) -> Void {
        let last = Mutex((step: "", at: ContinuousClock.now))
        return { line in
            last.withLock { last in
                let step = String(line.prefix { $0 != ":" })
                guard step != last.step || last.at.duration(to: .now) > .seconds(2) else { return }
                last = (step, .now)
                StandardStream.note(line.onOneLine)
            }
        }
    }
}
