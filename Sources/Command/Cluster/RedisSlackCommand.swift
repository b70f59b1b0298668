import ArgumentParser
import KVAdmin
import KVMetadata
import KVOperations
import KVStatus
import KVWire

struct RedisSlackCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "slack",
        abstract: "Let a Redis database renew TTLs with slack, or list the databases that do.",
        discussion: """
            With a slack, EXPIRE, PEXPIRE and GETEX renew a TTL of five minutes or more by writing the TTL plus the \
            slack, and write nothing while the TTL remains. A key never expires early, but can live longer by the \
            slack. Changing a slack requires the administer permission, and takes effect without a restart.

            EXAMPLES
              shardkv redis slack
              shardkv redis slack 1 1m
              shardkv redis slack 1 none
            """
    )

    struct Slack: ExpressibleByArgument {
        /// Nil for exact renewals.
        let duration: Duration?

        init?(argument: String) {
            duration = argument == "none" ? nil : Duration(argument: argument)
            if duration == nil, argument != "none" { return nil }
        }

        var milliseconds: Int { duration.map { Int($0 / .milliseconds(1)) } ?? 0 }
    }

    private struct Row: Encodable {
        let database: Int
        /// 0 for exact renewals.
        let slackMs: Int
    }

    private struct Document: Encodable {
        let databases: [Row]
    }

    @Argument(help: "The database, from 0 to 15.")
    var database: Int?

    @Argument(help: "The new slack, from 1s to 24h, or none.")
    var slack: Slack?

    @OptionGroup var json: JSONOption

    @OptionGroup var options: ClientOptions

    func validate() throws {
        if let database, RedisPartition(database: database, number: 0) == nil {
            throw ValidationError("The database must be a number from 0 to 15")
        }
        if let slack, slack.duration != nil, !(1000...ClusterSettings.maxSlackMilliseconds ~= slack.milliseconds) {
            throw ValidationError("The slack must be from 1s to 24h, or none")
        }
    }

    func run() async throws {
        var change = SettingsChange()
        if let database, let slack { change.databaseSlacks[database] = slack.milliseconds }
        let settings = try await options.withAdmin { try await $0.change(change) }
        // A server that predates the setting ignores it.
        if change.databaseSlacks.contains(where: { settings.slackMilliseconds(ofDatabase: $0.key) ?? 0 != $0.value }) {
            throw CommandFailure("the slack is unchanged: upgrade all nodes first")
        }
        let rows = (database.map { [$0] } ?? settings.databaseSlacks.map(\.database)).map {
            Row(database: $0, slackMs: settings.slackMilliseconds(ofDatabase: $0) ?? 0)
        }
        var table = TextTable(header: ["database", "slack"])
        for row in rows {
            let text = row.slackMs == 0 ? "none" : SettingsChange.text(milliseconds: row.slackMs)
            table.append(["\(row.database)", text])
        }
        try json.print(Document(databases: rows), or: table.text)
    }
}
