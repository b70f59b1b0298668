import ArgumentParser
import KVOperations
import KVShardMap
import KVStatus
import ShardKV

struct StatusCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "status",
        abstract: "Show the cluster's health and the state of each node.",
        discussion: """
            Prints `ready` if all nodes serve all their shards and nothing is wrong. Otherwise, prints each problem \
            with its code and its remedy, root causes first. docs/reference/problems.md explains the codes. The next \
            line shows which failure the cluster can still tolerate. A table shows each node's zone, version, shards, \
            keys, memory, shard map epoch and shard moves. The output ends with recent events, such as failovers, \
            restarts and database flushes, and is shortened to fit one screen.

            The exit code is 2 if no node responds or a node rejects the command. Otherwise it is 3 if a problem is \
            critical, 1 if some nodes do not respond, and 0 in all other cases. With --wait-ready, the exit code is 0 \
            if all shards are served, and 2 if not.

            EXAMPLES
              shardkv status
              shardkv status --watch
              shardkv status --json
              shardkv status --wait-ready 30s
            """
    )

    @Option(
        parsing: .unconditional,
        help: ArgumentHelp(
            """
            Wait up to this long, such as 30s, for every node to respond and serve all its shards. Exit with code 2 on \
            timeout.
            """,
            valueName: "duration"
        ),
        transform: WaitSeconds.init
    )
    var waitReady: WaitSeconds?

    @Flag(help: "Refresh every second, until Ctrl-C.")
    var watch = false

    @Flag(help: "Print the full output, even if it is longer than one screen.")
    var all = false

    @Flag(help: "Print JSON.")
    var json = false

    @OptionGroup var options: ClientOptions

    func validate() throws {
        if watch, waitReady != nil { throw ValidationError("Give either --watch or --wait-ready") }
    }

    func run() async throws {
        try await options.withSession { session throws(CommandFailure) in
            let deadline = ContinuousClock.now + (waitReady?.duration ?? .zero)
            var reader = try await StatusReader(
                session,
                waitingUntil: waitReady.map { _ in deadline },
                note: StandardStream.note
            )
            if watch { return try await show(&reader) }
            var status = await reader.ask(untilReadyOr: deadline)
            await status.nameStrandedKeys(in: session)
            let report = StatusReport(status, showsAll: all)
            try StandardStream.output.write(json ? status.document.jsonText : report.text)
            if let failure = waitReady == nil ? report.failure : report.readinessFailure { throw failure }
        }
    }

    private func show(_ reader: inout StatusReader) async throws(CommandFailure) {
        var last: ClusterStatus?
        while !Task.isCancelled {
            var status = await reader.ask()
            if let last { status.differing = status.differing(since: last) }
            last = status
            let text = json ? status.document.jsonText : StatusReport(status, showsAll: all).text
            // On a terminal, clear the screen so that only the newest status is visible.
            StandardStream.output.clearScreen()
            try StandardStream.output.write(StandardStream.output.isTerminal ? text : text + "\n")
            try? await Task.sleep(for: StatusReader.settlingTime)
        }
    }
}

/// A duration such as `30s`. A bare number means seconds.
struct WaitSeconds {
    let duration: Duration

    init(_ text: String) throws {
        guard let duration = Duration(argument: Duration(parsing: text) == nil ? text + "s" : text) else {
            throw ValidationError("give a duration such as 30s or 2m")
        }
        guard duration >= .zero else { throw ValidationError("it must not be negative") }
        self.duration = duration
        if Duration(parsing: text) == nil { StandardStream.hint("\(text) means \(text) seconds; write \(text)s") }
    }
}
