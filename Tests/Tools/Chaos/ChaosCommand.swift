internal import ArgumentParser
internal import Dispatch
internal import Foundation
internal import KVHistory
internal import Synchronization
internal import TestCluster

extension Fault.Kind: ExpressibleByArgument {}

/// The options that decide, together with a seed, what a run does.
struct ScenarioOptions: ParsableArguments {
    @Option(help: "How long the storm of each run lasts; 0 leaves it out.")
    var seconds = 12

    @Option(help: "How many rounds of each run have one fault or incident. In the last one a machine is lost.")
    var sieges = 2

    @Option(help: "Only this kind of fault; may be repeated.")
    var fault: [Fault.Kind] = []

    @Flag(help: "Each seed draws a cluster of its own, instead of the reference cluster.")
    var varied = false

    var kinds: [Fault.Kind] { fault.isEmpty ? Fault.Kind.allCases : fault }

    var words: [String] {
        ["--seconds \(seconds) --sieges \(sieges)"] + fault.map { "--fault \($0.rawValue)" }
            + (varied ? ["--varied"] : [])
    }

    func validate() throws {
        if seconds < 0 || sieges < 0 { throw ValidationError("--seconds and --sieges must not be negative") }
    }
}

@main
struct ChaosCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "chaos",
        abstract: "Load and faults on real processes, and a check of their history."
    )

    /// The time that a round needs beside its storm: for its other faults, and for the waits until it is ready.
    private static let spareSeconds = 400

    @Option(help: "Decides what happens, and when; that of the first run.")
    var seed: UInt64 = .random(in: 1...999_999_999)

    @Option(help: "How many runs, with the seeds that follow.")
    var runs = 1

    @Option(help: "How many runs happen at the same time.")
    var jobs = 1

    @OptionGroup var scenario: ScenarioOptions

    @Flag(help: "Begin no more runs after a violation.")
    var stopAtViolation = false

    @Flag(help: "Flushes of the log do nothing, so the check has to find losses.")
    var noFlush = false

    @Option(help: "A rule that the servers are to break.")
    var unsafeOff: [String] = []

    @Option(help: "The shardkv that is tested.")
    var binary: String

    @Option(help: "The longest that a caller waits between two calls in a storm, in milliseconds.")
    var pause = 80

    @Option(help: "Where a failed run leaves what is known of it.")
    var output = "chaos-failures"

    @Option(help: "Write the totals to this Markdown file.")
    var result: String?

    @Option(help: "What the totals call the code that ran.")
    var revision = ""

    @Flag(help: "Say what would happen with root, and do nothing.")
    var showSchedule = false

    func validate() throws {
        if runs < 1 || jobs < 1 { throw ValidationError("--runs and --jobs must be above 0") }
        if pause < 0 { throw ValidationError("--pause must not be negative") }
        if noFlush, scenario.varied {
            throw ValidationError("--no-flush needs disks: leave out --varied")
        }
    }

    func run() async throws {
        if showSchedule { return tell(scenarios(isRoot: true).flatMap(\.lines).joined(separator: "\n")) }
        let isRoot = try await Setup.isolate()
        defer { ControlGroup.removeAll() }
        let impossible = scenario.kinds.filter { $0.needsRoot && !isRoot }.map(\.rawValue)
        if !impossible.isEmpty {
            tell("notice: these faults need root, ip and nft, and are left out: \(impossible.joined(separator: ", "))")
        }
        let interrupts = Interrupts.install()
        defer { withExtendedLifetime(interrupts) {} }
        // Each run has some hundred sockets.
        var limit = rlimit()
        getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
        limit.rlim_cur = limit.rlim_max
        setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
        // The harness makes certificates and runs commands with this program.
        setenv("SHARDKV_BINARY", binary, 1)
        let directory = FileManager.default.temporaryDirectory.appending(path: "shardkv-chaos-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
        Interrupts.directory.withLock { $0 = directory }
        defer { try? FileManager.default.removeItem(at: directory) }
        let setup = Setup(
            binary: binary,
            library: try await Binary.library(
                from: Repository.file("Tests/Tools/ChaosPreload/machine.c"),
                in: directory
            ),
            serverOptions: unsafeOff.flatMap { ["--unsafe-off", $0] },
            skipsFlushes: noFlush,
            isRoot: isRoot,
            pauseMilliseconds: pause
        )
        let totals = try await runAll(setup, in: directory)
        let seeds = "\(seed)…\(seed &+ UInt64(totals.runs - 1))"
        tell("seeds \(seeds): \(totals.line)")
        if let result {
            let row: [(column: String, cell: String)] = [
                ("revision", revision), ("options", "`\(options) --jobs \(jobs)`\(isRoot ? "" : ", without root")"),
                ("seeds", seeds),
            ]
            try ResultPage(path: result, head: "# Chaos on real processes").write(row + totals.columns)
        }
        if totals.problems > 0 { throw ExitCode(1) }
    }

    /// Those that a second call needs to repeat a run.
    private var options: String {
        let unsafe = noFlush ? ["--no-flush"] : []
        return (scenario.words + unsafe + unsafeOff.map { "--unsafe-off \($0)" }).joined(separator: " ")
    }

    private func scenarios(isRoot: Bool) -> [Scenario] {
        (0..<runs).map { Scenario(seed: seed &+ UInt64($0), scenario, isRoot: isRoot) }
    }

    private func runAll(_ setup: Setup, in directory: URL) async throws -> ChaosTotals {
        try await withThrowingTaskGroup(of: ChaosReport.self) { group in
            var totals = ChaosTotals()
            for (index, scenario) in scenarios(isRoot: setup.isRoot).enumerated() {
                if index >= jobs, let report = try await group.next() {
                    totals.add(report)
                    if stopAtViolation, report.problemCount > 0 { break }
                }
                let folder = directory.appending(path: "\(scenario.seed)")
                group.addTask { try await run(scenario, setup, subnet: index % 256, in: folder) }
            }
            for try await report in group { totals.add(report) }
            return totals
        }
    }

    private func run(_ plan: Scenario, _ setup: Setup, subnet: Int, in directory: URL) async throws -> ChaosReport {
        defer { try? FileManager.default.removeItem(at: directory) }
        let watchdog = DispatchSource.makeTimerSource(queue: .global())
        watchdog.setEventHandler {
            tell("seed \(plan.seed): FAILURE the run does not end; violations: 1")
            Interrupts.end(code: 1)
        }
        watchdog.schedule(deadline: .now() + .seconds(scenario.seconds + Self.spareSeconds * (plan.rounds.count + 1)))
        watchdog.resume()
        defer { watchdog.cancel() }
        let cluster = try await ChaosCluster(plan, setup, subnet: subnet, directory: directory)
        let report = await ChaosRun(cluster).run()
        if report.problemCount > 0 { try await keep(report, directory) }
        if runs > 1 {
            var own = ChaosTotals()
            own.add(report)
            tell("seed \(plan.seed), \(cluster.calendar.elapsed.components.seconds) s: \(own.line)")
        }
        return report
    }

    /// Prints the problems of a run, and copies its files to the output folder.
    private func keep(_ report: ChaosReport, _ directory: URL) async throws {
        let seed = report.scenario.seed
        for problem in report.problems { tell("seed \(seed): \(problem)") }
        try report.write(to: directory)
        let target = URL(filePath: output).appending(path: "seed-\(seed)")
        try? FileManager.default.removeItem(at: target)
        try FileManager.default.createDirectory(atPath: output, withIntermediateDirectories: true)
        try await copyDirectory(directory.path, to: target.path)
        tell("history, schedule and logs: \(target.path)")
        tell("again: scripts/test.sh chaos --seed \(seed) \(options)")
    }

    /// Prints without buffering, because a run takes a long time.
    private func tell(_ text: String) { FileHandle.standardOutput.write(Data("\(text)\n".utf8)) }
}
