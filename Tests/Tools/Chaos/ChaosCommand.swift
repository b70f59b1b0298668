internal import ArgumentParser
internal import Dispatch
internal import Foundation
internal import KVHistory
internal import NIOPosix
internal import Synchronization
internal import TestCluster

@main
struct ChaosCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "chaos",
        abstract: "Load and faults on real processes, and a check of their history."
    )

    /// The time that a history needs beside its faults: for two waits until it is ready, and for the last reads.
    private static let spareSeconds = 600.0

    @Option(help: "How long each history injects faults.")
    var seconds = 10.0

    @Option(help: "Decides what happens, and when; that of the first history.")
    var seed: UInt64 = .random(in: 1...999_999_999)

    @Option(help: "How many histories, with the seeds that follow.")
    var histories = 1

    @Option(help: "How many histories run at the same time.")
    var jobs = 1

    @Flag(help: "Begin no more histories when one is not linearizable.")
    var stopAtViolation = false

    @Flag(help: "The registry is a real etcd, which has faults too.")
    var etcd = false

    @Flag(help: "The servers write durably to disks, which fill up and lose their power.")
    var disks = false

    @Flag(help: "With --disks: the level is `logged`, so the check has to find losses.")
    var notDurable = false

    @Flag(help: "With --disks: flushes of the log do nothing, so the check has to find losses.")
    var noFlush = false

    @Flag(help: "Nodes and etcd run on machines of their own, between which packets are dropped. Needs root.")
    var network = false

    @Option(help: "With --network: how many runs, each with one fault.")
    var runs = NetworkFault.Kind.allCases.count

    @Option(help: "With --network: only this kind of fault; may be repeated.")
    var fault: [NetworkFault.Kind] = []

    @Option(help: "The shardkv that is tested.")
    var binary: String

    @Option(help: "The longest that a caller waits before its next call, in milliseconds.")
    var pause = 40

    @Option(help: "Where a failed history leaves what is known of it.")
    var output = "chaos-failures"

    @Option(help: "Add a line with the totals to this page; with --network, replace the page.")
    var result: String?

    @Option(help: "What the line calls the code that ran.")
    var revision = ""

    @Option(help: "A rule that the servers are to break.")
    var unsafeOff: [String] = []

    @Flag(help: "Say what would happen, and do nothing.")
    var showSchedule = false

    func validate() throws {
        if seconds <= 0 { throw ValidationError("--seconds must be above 0") }
        if histories < 1 { throw ValidationError("--histories must be above 0") }
        if jobs < 1 { throw ValidationError("--jobs must be above 0") }
        if notDurable || noFlush, !disks { throw ValidationError("--not-durable and --no-flush need --disks") }
        if runs < 1 { throw ValidationError("--runs must be above 0") }
        if !fault.isEmpty, !network { throw ValidationError("--fault needs --network") }
        if network, etcd || disks || histories > 1 {
            throw ValidationError("--network always has etcd, and its seeds decide on disks: use --runs and --seed")
        }
        if pause < 0 { throw ValidationError("--pause must not be negative") }
    }

    func run() async throws {
        if showSchedule {
            return tell((network ? networkPlans.flatMap(\.lines) : scenario(seed).lines).joined(separator: "\n"))
        }
        let interrupts = Interrupts.install()
        defer { withExtendedLifetime(interrupts) {} }
        // Each history has some hundred sockets.
        var limit = rlimit()
        getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
        limit.rlim_cur = limit.rlim_max
        setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
        let directory = FileManager.default.temporaryDirectory.appending(path: "shardkv-chaos-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
        Interrupts.directory.withLock { $0 = directory }
        defer { try? FileManager.default.removeItem(at: directory) }
        let setup = try await makeSetup(in: directory)
        if network { return try await runNetwork(setup, in: directory) }
        let totals = try await runAll(setup, in: directory)
        let seeds = "\(seed)…\(seed &+ UInt64(totals.histories - 1))"
        tell("seeds \(seeds): \(totals.line)")
        if let result {
            let page = ResultPage(
                path: result,
                head: """
                    # Chaos on real processes

                    Each row is a run of `scripts/chaos.sh --result` ([how it works](../testing.md#chaos)).
                    """
            )
            let row: [(column: String, cell: String)] = [
                ("revision", revision), ("mode", (["\(mode)"] + unsafeOptions).joined(separator: ", ")),
                ("seeds", seeds), ("seconds each", "\(seconds)"), ("jobs", "\(jobs)"),
            ]
            try page.add(row + totals.columns)
        }
        if totals.problems > 0 { throw ExitCode(1) }
    }

    private var mode: Mode { Mode(hasEtcd: etcd, hasDisks: disks) }

    private var unsafeOptions: [String] {
        unsafeOff.map { "--unsafe-off \($0)" } + (notDurable ? ["--not-durable"] : []) + (noFlush ? ["--no-flush"] : [])
    }

    private func scenario(_ seed: UInt64) -> Scenario {
        Scenario(seed: seed, milliseconds: Int(seconds * 1000), mode: mode)
    }

    private func makeSetup(in directory: URL) async throws -> Setup {
        let durability = notDurable ? ["--durability", "logged"] : []
        return Setup(
            binary: binary,
            library: try await Binary.library(
                from: Repository.file("Tests/Tools/ChaosPreload/machine.c"),
                in: directory
            ),
            serverOptions: durability + unsafeOff.flatMap { ["--unsafe-off", $0] },
            skipsFlushes: noFlush,
            proxyLoops: MultiThreadedEventLoopGroup(numberOfThreads: 4 * min(jobs, histories))
        )
    }

    private func runAll(_ setup: Setup, in directory: URL) async throws -> ChaosTotals {
        try await withThrowingTaskGroup(of: ChaosReport.self) { group in
            var totals = ChaosTotals()
            for index in 0..<histories {
                if index >= jobs, let report = try await group.next() {
                    totals.add(report)
                    if stopAtViolation && !report.violations.isEmpty { break }
                }
                let seed = seed &+ UInt64(index)
                group.addTask { try await history(seed, setup, in: directory.appending(path: "\(seed)")) }
            }
            for try await report in group { totals.add(report) }
            return totals
        }
    }

    private func history(_ seed: UInt64, _ setup: Setup, in directory: URL) async throws -> ChaosReport {
        defer { try? FileManager.default.removeItem(at: directory) }
        let run = ChaosRun(
            scenario: scenario(seed),
            setup: setup,
            pauseMilliseconds: pause,
            directory: directory
        )
        let watchdog = DispatchSource.makeTimerSource(queue: .global())
        watchdog.setEventHandler {
            tell("seed \(seed): FAILURE the history does not end; violations: 1")
            Interrupts.end(code: 1)
        }
        watchdog.schedule(deadline: .now() + seconds + Self.spareSeconds)
        watchdog.resume()
        defer { watchdog.cancel() }
        let report = try await run.run()
        if !report.problems.isEmpty { try await leave(report, directory) }
        if histories > 1 {
            var own = ChaosTotals()
            own.add(report)
            tell("seed \(seed): \(own.line)")
        }
        return report
    }

    private func leave(_ report: ChaosReport, _ directory: URL) async throws {
        try report.write(to: directory)
        let options = (etcd ? ["--etcd"] : []) + (disks ? ["--disks"] : []) + unsafeOptions
        let again = ["scripts/chaos.sh --seconds \(seconds) --seed \(report.scenario.seed)"] + options
        try await keep(
            directory,
            seed: report.scenario.seed,
            problems: report.problems,
            again: again.joined(separator: " ")
        )
    }

    /// Prints the problems of a seed, and copies its files to the output folder.
    /// - Parameter again: the command that repeats it.
    func keep(_ directory: URL, seed: UInt64, problems: [String], again: String) async throws {
        for problem in problems.prefix(20) { tell("seed \(seed): \(problem)") }
        let target = URL(fileURLWithPath: output).appendingPathComponent("seed-\(seed)")
        try? FileManager.default.removeItem(at: target)
        try FileManager.default.createDirectory(
            at: target.deletingLastPathComponent(),
            withIntermediateDirectories: true
        )
        // Unlike Foundation, cp keeps the holes and the links of the disks' files.
        try await Child(["cp", "-a", directory.path, target.path], log: directory.appendingPathExtension("log")).wait()
        tell("history, schedule, logs and map: \(target.path)")
        tell("again: \(again)")
    }

    /// Prints without buffering, because a run takes a long time.
    func tell(_ text: String) { FileHandle.standardOutput.write(Data("\(text)\n".utf8)) }
}
