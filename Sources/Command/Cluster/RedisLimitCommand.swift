import ArgumentParser
import KVAdmin
import KVMetadata
import KVOperations
import KVStatus
import KVWire

struct RedisLimitCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "limit",
        abstract: "Show the memory usage of Redis databases, or set a memory limit.",
        discussion: """
            A database that reaches its limit rejects new data with an OOM error. Other databases are not affected, \
            and no keys are evicted. For a sharded database, the limit applies per node, and the table shows the node \
            with the highest usage. Changing a limit requires the administer permission, and takes effect without a \
            restart.

            EXAMPLES
              shardkv redis limit
              shardkv redis limit 1 2GiB
              shardkv redis limit 1 none
            """
    )

    struct Limit: ExpressibleByArgument {
        /// 0 for no limit.
        let bytes: Int

        init?(argument: String) {
            guard let bytes = argument == "none" ? 0 : ByteSize(argument: argument)?.bytes else { return nil }
            self.bytes = bytes
        }
    }

    private struct Row: Encodable {
        let database: Int
        let bytes: Int
        /// 0 for no limit.
        let limitBytes: Int
        let messageBytes: Int
        let scriptBytes: Int
    }

    private struct Document: Encodable {
        let databases: [Row]
    }

    @Argument(help: "The database, from 0 to 15.")
    var database: Int?

    @Argument(help: "The new limit, such as 512MiB, or none.")
    var size: Limit?

    @OptionGroup var json: JSONOption

    @OptionGroup var options: ClientOptions

    func validate() throws {
        if let database, RedisPartition(database: database, number: 0) == nil {
            throw ValidationError("The database must be a number from 0 to 15")
        }
        if let bytes = size?.bytes, bytes > 0, bytes < 1 << 10 {
            throw ValidationError("A limit of \(bytes) bytes is too small to be useful: add a unit, as in \(bytes)MiB")
        }
    }

    func run() async throws {
        var change = SettingsChange()
        if let database, let size { change.databaseLimits[database] = size.bytes }
        let (settings, status) = try await options.withAdmin { admin in
            (try await admin.change(change), try await admin.nodes.status(of: nil))
        }
        // A server that predates the setting ignores it.
        if change.databaseLimits.contains(where: { settings.limit(ofDatabase: $0.key) ?? 0 != $0.value }) {
            throw CommandFailure("the limit is unchanged: upgrade all nodes first")
        }
        let rows = rows(settings, usage: status.statuses.flatMap(\.databases))
        if json.isOn { return try json.print(Document(databases: rows)) }
        var table = TextTable(header: ["database", "data", "limit", "messages", "scripts"])
        for row in rows {
            let sizes = [row.bytes, row.limitBytes, row.messageBytes, row.scriptBytes].map { "\(ByteSize(bytes: $0))" }
            table.append(["\(row.database)", sizes[0], row.limitBytes == 0 ? "none" : sizes[1], sizes[2], sizes[3]])
        }
        try StandardStream.output.write(table.text)
    }

    /// The chosen database, or else all that have records or a limit.
    private func rows(_ settings: SettingsReport, usage: [DatabaseMemory]) -> [Row] {
        let numbers =
            database.map { [$0] } ?? Set(usage.map(\.database) + settings.databaseLimits.map(\.database)).sorted()
        return numbers.map { number in
            let own = usage.filter { $0.database == number }
            return Row(
                database: number,
                bytes: own.map(\.bytes).max() ?? 0,
                limitBytes: settings.limit(ofDatabase: number) ?? 0,
                messageBytes: own.map(\.messageBytes).max() ?? 0,
                scriptBytes: own.map(\.scriptBytes).max() ?? 0
            )
        }
    }
}
