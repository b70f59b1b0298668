public import ArgumentParser
internal import Foundation
internal import KVHistory
public import KVMembership
internal import KVNode
internal import Simulation

@main
struct SimulateCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "simulate",
        abstract: "Histories of whole simulated clusters under faults, and a check of them.",
        discussion: "The same seed gives the same history, to the last message."
    )

    @Option(help: "How many histories, with the seeds that follow. (default: 1, or no limit with --minutes)")
    var histories: Int?

    @Option(help: "Begin no more histories after so many minutes.")
    var minutes: Double?

    @Option(help: "Decides all that happens in the first history.")
    var seed: UInt64 = .random(in: 1...999_999_999)

    @Option(help: "How many histories run at a time.")
    var jobs = 2

    @Option(help: "A rule that the servers are to break.")
    var unsafeOff: [Ablation] = []

    @Flag(help: "Leave out each common rule in turn until the check notices it, in so many histories at most.")
    var eachRule = false

    @Option(help: "A fault to leave out, to find those that a violation needs.")
    var without: [Fault] = []

    @Option(help: "Skip the seeds that do not draw this fault.")
    var with: [Fault] = []

    @Flag(help: "Skip the seeds whose kind of history takes the most CPU time, and run the next ones instead.")
    var skipCostly = false

    @Option(help: "Every history has a planned cluster of so many nodes.")
    var plannedNodes: Int?

    @Flag(help: "Tell everything that happens.")
    var verbose = false

    @Option(help: "Add a line with the totals to this page.")
    var result: String?

    @Option(help: "What the line calls the code that ran.")
    var revision = ""

    private var maxHistories: Int { histories ?? (minutes == nil ? 1 : .max) }

    func validate() throws {
        if maxHistories < 1 { throw ValidationError("--histories must be above 0") }
        if let minutes, !(minutes > 0 && minutes < 1e6) { throw ValidationError("--minutes must be above 0") }
        if let plannedNodes, plannedNodes < 3 { throw ValidationError("--planned-nodes must be at least 3") }
        if skipCostly, plannedNodes != nil { throw ValidationError("--skip-costly excludes --planned-nodes") }
        if jobs < 1 { throw ValidationError("--jobs must be above 0") }
        if eachRule && !unsafeOff.isEmpty { throw ValidationError("--each-rule and --unsafe-off exclude each other") }
    }

    func run() async throws {
        if eachRule { return try await leaveOutEachRule() }
        FileHandle.standardOutput.write(Data("seeds from \(seed)\n".utf8))
        var (totals, lastSeed) = (Totals(), seed)
        var firstBad: (seed: UInt64, events: [String])?
        await forEachHistory(without: Set(unsafeOff)) { report in
            totals.add(report)
            lastSeed = max(lastSeed, report.scenario.seed)
            if report.findings.isEmpty { return true }
            // Not buffered, so that a long run shows it at once.
            FileHandle.standardOutput.write(Data("\(problems(of: report))\n".utf8))
            if report.scenario.seed <= (firstBad?.seed ?? UInt64.max) {
                firstBad = (report.scenario.seed, report.events)
            }
            return true
        }
        if verbose { print((firstBad?.events ?? totals.story).joined(separator: "\n")) }
        let seeds = "\(seed)…\(lastSeed)"
        print((["seeds \(seeds)"] + totals.lines).joined(separator: "\n"))
        if let result {
            let page = ResultPage(
                path: result,
                head: """
                    # Simulated histories

                    Each row is a run of `scripts/test.sh simulate --result` ([how it works](../testing.md#simulation)).
                    """
            )
            try page.add([("revision", revision), ("seeds", seeds)] + totals.columns)
        }
        if firstBad != nil { throw ExitCode(1) }
    }

    /// Random histories often need these. Tests/Unit/SimulationTests has a story for each other rule.
    private static let commonRules: [Ablation] = [
        .membership, .holdWrite, .holdRead, .deduplication, .gather, .inOrder, .flushed, .holders, .receiptFlush,
        .lockQueue, .subscriberReports, .makingRoom, .detour, .savedWrites,
    ]

    /// The checker is checked: it has to notice servers that break a rule.
    private func leaveOutEachRule() async throws {
        var missed: [String] = []
        for rule in Self.commonRules {
            var count = 0
            var found: SimulatedHistory.Report?
            await forEachHistory(without: [rule]) { report in
                count += 1
                if !report.findings.isEmpty { found = report }
                return found == nil
            }
            if let found {
                print("\(rule.rawValue): noticed in history \(count): \(problems(of: found))")
            } else {
                print("\(rule.rawValue): NOT noticed in \(count) histories")
                missed.append(rule.rawValue)
            }
        }
        if !missed.isEmpty { throw ExitCode(1) }
    }

    /// - Parameter take: receives each report, and returns false to stop.
    private func forEachHistory(
        without rules: Set<Ablation>,
        _ take: (SimulatedHistory.Report) -> Bool
    ) async {
        let end = minutes.map { ContinuousClock.now + .seconds(60 * $0) }
        await withTaskGroup(of: SimulatedHistory.Report.self) { group in
            var started = 0
            var nextSeed = seed
            for _ in 0..<maxHistories {
                var scenario = Scenario(seed: nextSeed, plannedNodes: plannedNodes)
                while skipCostly, scenario.isCostly { scenario = Scenario(seed: scenario.seed &+ 1) }
                nextSeed = scenario.seed &+ 1
                guard with.allSatisfy(scenario.faults.contains) else { continue }
                if started >= jobs, let report = await group.next(), !take(report) { return }
                if let end, started > 0, .now >= end { break }
                started += 1
                scenario.ablations = rules
                for fault in without { scenario.pauses[fault] = nil }
                group.addTask { [scenario, verbose] in Self.run(scenario, isLogging: verbose) }
            }
            for await report in group where !take(report) { return }
        }
    }

    private static func run(_ scenario: Scenario, isLogging: Bool) -> SimulatedHistory.Report {
        // A broken invariant ends the process. The crash report then has the seed as the name of the thread.
        Thread.current.name = "seed \(scenario.seed)"
        return SimulatedHistory(scenario, isLogging: isLogging).run()
    }

    private func problems(of report: SimulatedHistory.Report) -> String {
        report.findings.map { finding in
            "seed \(report.scenario.seed): \(finding) [after \(finding.faults.map(\.rawValue).sorted().joined(separator: " "))]"
        }.joined(separator: "\n")
    }
}

extension Scenario {
    /// Such a history takes several times the usual CPU time: its cluster is large, or stands still for minutes.
    fileprivate var isCostly: Bool { shardCount > 20 || nodes.count > 7 || standstill?.milliseconds ?? 0 > 60_000 }
}

extension Fault: ExpressibleByArgument {}
extension Ablation: ExpressibleByArgument {}
