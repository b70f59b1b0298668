internal import ArgumentParser
internal import Foundation
internal import KVHistory
internal import KVNode
internal import Simulation

@main
struct SimulateCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "simulate",
        abstract: "Histories of whole simulated clusters under faults, and a check of them.",
        discussion: "The same seed gives the same history, to the last message."
    )

    @Option(help: "How many histories, with the seeds that follow.")
    var histories = 1

    @Option(help: "Decides all that happens in the first history.")
    var seed: UInt64 = .random(in: 1...999_999_999)

    @Option(help: "How many histories run at a time.")
    var jobs = 2

    @Option(help: "A rule that the servers are to break.")
    var unsafeOff: [Ablation] = []

    @Flag(help: "Leave out each common rule in turn until the check notices it, in so many histories at most.")
    var eachRule = false

    @Flag(help: "Every history has nodes with disks, and power cuts.")
    var disks = false

    @Option(help: "Every history has a planned cluster of so many nodes.")
    var plannedNodes: Int?

    @Flag(help: "Tell everything that happens.")
    var verbose = false

    @Option(help: "Add a line with the totals to this page.")
    var result: String?

    @Option(help: "What the line calls the code that ran.")
    var revision = ""

    func validate() throws {
        if histories < 1 { throw ValidationError("--histories must be above 0") }
        if let plannedNodes, plannedNodes < 4 { throw ValidationError("--planned-nodes must be at least 4") }
        if jobs < 1 { throw ValidationError("--jobs must be above 0") }
        if eachRule && !unsafeOff.isEmpty { throw ValidationError("--each-rule and --unsafe-off exclude each other") }
    }

    func run() async throws {
        if eachRule { return try await leaveOutEachRule() }
        var totals = Totals()
        var firstBad: (seed: UInt64, events: [String])?
        await forEachHistory(without: Set(unsafeOff)) { report in
            totals.add(report)
            if report.isGood { return true }
            // Not buffered, so that a long run shows it at once.
            FileHandle.standardOutput.write(Data("\(Self.problems(of: report))\n".utf8))
            if report.scenario.seed <= (firstBad?.seed ?? UInt64.max) {
                firstBad = (report.scenario.seed, report.events)
            }
            return true
        }
        if verbose { print((firstBad?.events ?? totals.story).joined(separator: "\n")) }
        let seeds = "\(seed)…\(seed &+ UInt64(histories - 1))"
        print("seeds \(seeds): \(totals.line)")
        if let result {
            let page = ResultPage(
                path: result,
                head: """
                    # Simulated histories

                    Each row is a run of `scripts/simulate.sh --result` ([how it works](../testing.md#simulation)).
                    """
            )
            try page.add([("revision", revision), ("seeds", seeds)] + totals.columns)
        }
        if firstBad != nil { throw ExitCode(1) }
    }

    /// Random histories often need these. Tests/Unit/SimulationTests has a story for each other rule.
    private static let commonRules: [Ablation] = [
        .membership, .holdWrite, .holdRead, .callTable, .gather, .inOrder,
    ]

    /// The checker is checked: it has to notice servers that break a rule.
    private func leaveOutEachRule() async throws {
        var missed: [String] = []
        for rule in Self.commonRules {
            var count = 0
            var found: SimulatedHistory.Report?
            await forEachHistory(without: [rule]) { report in
                count += 1
                if !report.isGood { found = report }
                return found == nil
            }
            if let found {
                print("\(rule.rawValue): noticed in history \(count): \(Self.problems(of: found))")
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
        await withTaskGroup(of: SimulatedHistory.Report.self) { group in
            for index in 0..<histories {
                if index >= jobs, let report = await group.next(), !take(report) { return }
                var scenario = Scenario(seed: seed &+ UInt64(index))
                scenario.ablations = rules
                if let plannedNodes { scenario.addPlanner(nodeCount: plannedNodes) }
                // A scenario with one sick node checks that the healthy nodes stay, so it must not cut their power.
                if disks, scenario.sickness == nil {
                    scenario.addDisks(power: 300...1500, trouble: index % 2 == 0 ? 300...2000 : nil)
                }
                let history = SimulatedHistory(scenario, isLogging: verbose)
                group.addTask { await Self.run(history) }
            }
            for await report in group where !take(report) { return }
        }
    }

    @concurrent
    private static func run(_ history: SimulatedHistory) async -> SimulatedHistory.Report { history.run() }

    private static func problems(of report: SimulatedHistory.Report) -> String {
        let problems = report.failures + report.violations.map(\.description)
        return "seed \(report.scenario.seed): \(problems.joined(separator: "; "))"
    }
}

extension Ablation: ExpressibleByArgument {}
