public import ArgumentParser
import Glibc
import KVMetadata
import KVOperations
import KVShardMap
import KVStatus
import KVStress
import KVWire
public import ShardKV

extension ShardKVClient.Balancing: ExpressibleByArgument {}

struct StressCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "stress",
        abstract: "Run a load test, and verify the cluster's responses.",
        discussion: """
            Sends Get and Set requests for random keys at fixed rates, waits for outstanding requests, and prints a \
            summary on standard output. Incorrect responses are reported on standard error. If standard error is a \
            terminal, it also shows one sampled request per second. Press Ctrl-C to stop early and print the summary.

            A response is incorrect if no ordering of the Sets explains it: the value was overwritten before the Get \
            began, the value outlived its TTL, or an acknowledged value is missing although it cannot have expired. A \
            failed Set may or may not have taken effect. Do not run concurrent tests on the same keys. Keys are random \
            unless you reuse a --seed.

            The exit code is 1 if a response was incorrect, 2 if no request succeeded, and 0 otherwise.

            EXAMPLES
              shardkv stress --shardmap shardmaps/test-5-node.json
              shardkv stress --get-qps 250 --set-qps 250 --ttl 500ms --duration 30s
              shardkv stress --get-qps 5000 --set-qps 1000 --qps-burst 200 --latency-log latency.tsv --json >result.json
            """
    )

    private static let maxValueBytes = 1 << 30

    @Option(parsing: .unconditional, help: "Gets per second; 0 disables them.")
    var getQps = 100.0

    @Option(parsing: .unconditional, help: "Sets per second; 0 disables them.")
    var setQps = 30.0

    @Option(parsing: .unconditional, help: "The TTL of every Set, or none for values that never expire.")
    var ttl = TTLArgument(.seconds(2))

    @Option(parsing: .unconditional, help: "How long to run.")
    var duration: Duration = .seconds(60)

    @Option(parsing: .unconditional, help: "The number of distinct keys.")
    var numKeys = 1000

    @Option(
        parsing: .unconditional,
        help: "The maximum number of requests in flight. Further requests wait."
    )
    var maxPending = 100

    @Option(parsing: .unconditional, help: "The maximum burst of Gets or Sets when the test falls behind its rate.")
    var qpsBurst = 20

    @Flag(inversion: .prefixedNo, help: "Verify the responses.")
    var check = true

    @Flag(inversion: .prefixedNo, help: "Check that no value outlives its TTL.")
    var checkTtl = true

    @Option(parsing: .unconditional, help: "The clock skew to tolerate when a TTL expires.")
    var ttlCheckBuffer: Duration = .milliseconds(10)

    @Option(
        parsing: .unconditional,
        help: "The size of every value, such as 100 or 64KiB. (default: small, varying sizes)"
    )
    var valueBytes: ByteSize?

    @Option(
        parsing: .unconditional,
        help: "The random seed, for reproducing the keys of an earlier run in the same order."
    )
    var seed: UInt64?

    @OptionGroup var json: JSONOption

    @Option(
        help: """
            Write latency over time to this tab-separated file. For each 100 ms interval with completed requests, Gets \
            and Sets each have a line with the request count, and the p50, p99 and maximum latency of successful \
            requests.
            """,
        completion: .file()
    )
    var latencyLog: String?

    @Option(help: "How reads are spread over the replicas: least-cost or round-robin.")
    var balancing = ShardKVClient.Balancing.leastCost

    @Flag(help: "Send a read to a second replica if the first replica is unusually slow.")
    var hedge = false

    @OptionGroup var replicate: ReplicateOption

    @OptionGroup var options: ClientOptions

    func validate() throws {
        guard getQps >= 0, setQps >= 0, getQps + setQps > 0, (getQps + setQps).isFinite else {
            throw ValidationError("--get-qps and --set-qps must be 0 or more, and not both 0")
        }
        if let ttl = ttl.duration, ttl < .zero {
            throw ValidationError("--ttl must not be negative; none or 0 = values never expire")
        }
        guard ttlCheckBuffer >= .zero else { throw ValidationError("--ttl-check-buffer must not be negative") }
        if let valueBytes, valueBytes.bytes > Self.maxValueBytes {
            throw ValidationError("--value-bytes must be at most 1GiB, the largest value that a server can accept")
        }
        try replicate.check(options)
        guard duration > .zero else { throw ValidationError("--duration must be above 0") }
        guard (1...10_000_000).contains(numKeys) else { throw ValidationError("--num-keys must be 1 to 10000000") }
        guard maxPending >= 1, qpsBurst >= 1 else {
            throw ValidationError("--max-pending and --qps-burst must be at least 1")
        }
    }

    func run() async throws {
        let latencies = try openLatencyLog()
        var options = options
        options.timeout = options.timeouts.plain
        let configure = { (configuration: inout ShardKVClient.Configuration) in
            replicate.apply(to: &configuration)
            configuration.balancing = balancing
            configuration.hedging = hedge
        }
        try await options.withSession(configure) { session throws(CommandFailure) in
            // Check for debug builds concurrently with the load, so that a hung server cannot delay the start.
            let warning = Task { await Self.warnOfDebugServers(session) }
            let log = StressLog(isVerbose: StandardStream.error.isTerminal, write: StandardStream.note)
            let access = KeyValueAccess(session)
            let run = StressRun(configuration, target: ClusterTarget(access), log: log, latencies: latencies)
            let signals = EarlyEnd { run.stop() }
            var summary = await run.run()
            if summary.gets.succeeded > 0 { summary.getsByNode = session.client.readsByNode }
            if replicate.isOn { summary.setsEndedOnReceipts = session.client.writesEndedOnReceipts }
            signals.cancel()
            await warning.value
            if let last = run.lastFailure, summary.gets.succeeded + summary.sets.succeeded > 0 {
                StandardStream.note("note: the last failure: \(last.code): \(last.message)")
            }
            var fault = Self.fault(summary, run.lastFailure)
            do throws(CommandFailure) { try json.print(summary.document, or: summary.text) } catch {
                fault = fault ?? error
            }
            if let fault { throw fault }
        }
    }

    private static func warnOfDebugServers(_ session: ClusterSession) async {
        guard let map = try? await session.shardMap() else { return }
        let nodes = session.node.map { [$0] }
        let status = await ClusterStatus.ask(session.client, map, nodes: nodes, timeout: session.timeouts.plain)
        let count = status.statuses.count { $0.serverVersion.contains(RootCommand.Version.debugMark) }
        guard count > 0 else { return }
        StandardStream.note(
            "warning: a debug build runs on \(count) of the servers, and is many times slower than a release build; "
                + "to measure speed, use: swift build -c release --product shardkv"
        )
    }

    /// Returns the error with which the command exits if no request succeeded or an answer was wrong.
    private static func fault(_ summary: StressSummary, _ last: StressFailure?) -> CommandFailure? {
        if summary.gets.succeeded + summary.sets.succeeded == 0 {
            return CommandFailure("no request succeeded" + (last.map { "; the last: \($0.code): \($0.message)" } ?? ""))
        }
        guard let wrong = summary.wrongAnswers, wrong > 0 else { return nil }
        return CommandFailure("\(wrong) wrong answers", exitCode: 1)
    }

    private var configuration: StressConfiguration {
        var configuration = StressConfiguration.defaults
        configuration.getsPerSecond = getQps
        configuration.setsPerSecond = setQps
        configuration.ttl = ttl.duration == .zero ? nil : ttl.duration
        configuration.duration = duration
        configuration.keyCount = numKeys
        configuration.maxPending = maxPending
        configuration.burst = qpsBurst
        configuration.isChecking = check
        configuration.rules.checksTTL = checkTtl
        configuration.rules.ttlBuffer = ttlCheckBuffer.saturatedNanoseconds
        configuration.valueBytes = valueBytes?.bytes
        configuration.seed = seed ?? .random(in: .min ... .max)
        configuration.run = .random(in: .min ... .max)
        return configuration
    }

    /// Opens the file given by --latency-log, which stays open until the process exits.
    private func openLatencyLog() throws(CommandFailure) -> LatencyLog? {
        guard let latencyLog else { return nil }
        let file = open(latencyLog, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o644)
        guard file >= 0 else { throw CommandFailure("cannot write \(latencyLog): \(String(cString: strerror(errno)))") }
        let time = SystemTime()
        return LatencyLog(wallMilliseconds: { time.wallMilliseconds }) { line in
            do throws(CommandFailure) { try StandardStream.write(Array("\(line)\n".utf8), to: file) } catch {
                StandardStream.note("\(latencyLog): \(error.line)")
            }
        }
    }
}
