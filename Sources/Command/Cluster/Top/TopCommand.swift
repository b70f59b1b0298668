import ArgumentParser
import KVMetadata
import KVOperations
import KVShardMap
import KVWire
import ShardKV

struct TopCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "top",
        abstract: "Show hot keys, busy clients, large prefixes and slow requests.",
        discussion: """
            The numbers are estimated from samples. Rates cover the last 10 seconds. Memory usage counts each record \
            once, regardless of the replication factor. Requires the administer permission, because keys can contain \
            secrets.

            On a terminal, the output refreshes every 2 seconds until you press Ctrl-C. Without a terminal, or with \
            --json, it is printed once.

            EXAMPLES
              shardkv top
              shardkv top --node n2 --rows 20
              shardkv top --json --watch >load.jsonl
            """
    )

    @Flag(inversion: .prefixedNo, help: "Refresh until Ctrl-C.")
    var watch: Bool?

    @Option(help: "The maximum number of rows in each table.")
    var rows = 8

    @OptionGroup var json: JSONOption
    @OptionGroup var options: ClientOptions

    func validate() throws {
        guard (1...100).contains(rows) else { throw ValidationError("--rows must be from 1 to 100") }
    }

    func run() async throws {
        let isScreen = StandardStream.output.isTerminal && !json.isOn
        let isLive = watch ?? isScreen
        try await options.withSession { session throws(CommandFailure) in
            var map = try await session.shardMap()
            repeat {
                let answers = await ask(options.node.map { [$0] } ?? map.nodeNames, session.client)
                let report = TopReport(answers, rows: rows)
                if report.failures.count == answers.count, let failure = report.failures.first {
                    throw CommandFailure("\(failure.node): \(failure.error)")
                }
                if isScreen, isLive { StandardStream.output.clearScreen() }
                try json.print(report, or: report.text)
                guard isLive else { return }
                try? await Task.sleep(for: .seconds(2))
                map = (try? await session.shardMap()) ?? map
            } while !Task.isCancelled
        }
    }

    private func ask(_ nodes: [String], _ client: ShardKVClient) async -> [TopReport.Answer] {
        await withTaskGroup(of: TopReport.Answer.self) { [timeout = options.timeouts.plain] group in
            for node in nodes {
                group.addTask {
                    do throws(ShardKVError) {
                        return (node, .success(try await client.send(GetTopRequest(), to: node, timeout: timeout)))
                    } catch { return (node, .failure(error)) }
                }
            }
            return await group.reduce(into: []) { $0.append($1) }.sorted { NaturalOrder.precedes($0.node, $1.node) }
        }
    }
}
