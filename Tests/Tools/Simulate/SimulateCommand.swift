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

    @Option(parsing: .upToNextOption, help: "Run only the faults and calls of this trace, which shrinking prints.")
    var replay: [String] = []

    @Option(help: "For how long the first violation is shrunk. (default: 120, or 0 with --verbose or --replay)")
    var shrinkSeconds: Double?

    @Option(help: "Skip the seeds that do not draw this fault or feature.")
    var with: [String] = []

    @Flag(help: "Skip the seeds whose kind of history takes the most CPU time, and run the next ones instead.")
    var skipCostly = false

    @Flag(help: "Run only each seed's history of losses and repairs, which cannot be shrunk.")
    var repairs = false

    @Option(help: "Every history has a planned cluster of so many nodes.")
    var plannedNodes: Int?

    @Flag(help: "Tell everything that happens.")
    var verbose = false

    @Option(help: "Write the totals to this Markdown file.")
    var result: String?

    @Option(help: "What the totals call the code that ran.")
    var revision = ""

    /// It is set in a `Worker`.
    @Option(help: .private)
    var journal: Journal.Detail?

    private var maxHistories: Int { histories ?? (minutes == nil ? 1 : .max) }

    /// The trace to replay, if there is one.
    private func trace() throws -> Trace? {
        if replay.isEmpty { return nil }
        let text = replay.joined(separator: " ")
        let form = "a trace looks like 'seed=7 until=900 clocks crash:2@410 c1.1:17@455'"
        guard text.contains("seed="), text.contains("until=") else { throw ValidationError(form) }
        do { return try Trace(text) } catch { throw ValidationError("\(error); \(form)") }
    }

    /// A misspelt name would look like a repaired fault.
    private func requireAllNames(of wanted: Trace, in replayed: Trace) throws {
        func names(_ trace: Trace) -> Set<String> { trace.features.union(trace.steps.map(\.name)) }
        let unused = names(wanted).subtracting(names(replayed)).sorted()
        if unused.isEmpty { return }
        throw ValidationError("this history has no \(unused.joined(separator: ", ")): check the names and the times")
    }

    func validate() throws {
        if maxHistories < 1 { throw ValidationError("--histories must be above 0") }
        if let minutes, !(minutes > 0 && minutes < 1e6) { throw ValidationError("--minutes must be above 0") }
        if let plannedNodes, plannedNodes < 3 { throw ValidationError("--planned-nodes must be at least 3") }
        if skipCostly, plannedNodes != nil { throw ValidationError("--skip-costly excludes --planned-nodes") }
        if jobs < 1 { throw ValidationError("--jobs must be above 0") }
        if eachRule && !unsafeOff.isEmpty { throw ValidationError("--each-rule and --unsafe-off exclude each other") }
        #if !ABLATIONS
            if eachRule || !unsafeOff.isEmpty {
                throw ValidationError(
                    "this build keeps all rules: use scripts/test.sh simulate, which can switch them off"
                )
            }
        #endif
        if let shrinkSeconds, !(0..<1e6 ~= shrinkSeconds) { throw ValidationError("--shrink-seconds is out of range") }
        if try trace() != nil, maxHistories > 1 { throw ValidationError("--replay runs one history") }
    }

    func run() async throws {
        if eachRule { return try await leaveOutEachRule() }
        let seconds = shrinkSeconds ?? (verbose || repairs || !replay.isEmpty ? 0 : 120)
        if journal == nil, seconds > 0 { return try supervise(shrinkSeconds: seconds) }
        let seed = try trace()?.seed ?? seed
        tell("seeds from \(seed)")
        var (totals, lastSeed) = (Totals(), seed)
        var firstBad: (seed: UInt64, events: [String])?
        var lastTrace: Trace?
        await forEachHistory(without: Set(unsafeOff)) { report in
            totals.add(report)
            lastTrace = report.trace
            lastSeed = max(lastSeed, report.scenario.seed)
            if report.findings.isEmpty { return true }
            tell(problems(of: report))
            if report.scenario.seed <= (firstBad?.seed ?? UInt64.max) {
                firstBad = (report.scenario.seed, report.events)
            }
            return true
        }
        if lastTrace == nil {
            throw ValidationError("no seed has all of --with: check the names, or raise --histories")
        }
        // The shrinker may leave out a feature before the steps that need it.
        if journal == nil, firstBad == nil, let wanted = try trace(), let lastTrace {
            try requireAllNames(of: wanted, in: lastTrace)
        }
        if verbose { print((firstBad?.events ?? totals.story).joined(separator: "\n")) }
        let seeds = "\(seed)…\(lastSeed)"
        print((["seeds \(seeds)"] + totals.lines).joined(separator: "\n"))
        if let result {
            let page = ResultPage(path: result, head: "# Deterministic simulation")
            try page.write([("revision", revision), ("seeds", seeds)] + totals.columns)
        }
        if firstBad != nil { throw ExitCode(1) }
    }

    /// No simulated time passes during a history's last checks, which may take some seconds.
    private static let hangSeconds = 60.0

    /// Lets a worker run the histories. Then shrinks the first one that has failed, crashed or hung.
    private func supervise(shrinkSeconds: Double) throws {
        var running: Set<UInt64> = []
        var failed: Set<UInt64> = []
        let worker = Worker(
            arguments: Array(CommandLine.arguments.dropFirst()) + ["--seed", "\(seed)"],
            detail: .progress,
            hangSeconds: Self.hangSeconds * Double(min(jobs, maxHistories))
        )
        let (end, _) = worker.run { entry in
            if entry.kind == .end { running.remove(entry.seed) } else { running.insert(entry.seed) }
            if entry.kind == .finding { failed.insert(entry.seed) }
            return true
        }
        if end == .exit(0) { return }
        var hangSeconds = Self.hangSeconds
        if case .hang(let seed) = end {
            tell("seed \(seed): the process hangs")
            running = [seed]
            // Each attempt that hangs too takes this long.
            hangSeconds = 3
        } else if case .crash(let signal) = end {
            for seed in running.sorted() { tell("seed \(seed): the process ends by signal \(signal)") }
        }
        let shrinking = Shrinking(rules: unsafeOff, seconds: shrinkSeconds, hangSeconds: hangSeconds)
        let size = plannedNodes.map { ["--planned-nodes", "\($0)"] } ?? []
        // Of the histories that were running at a crash, all but one are innocent.
        for suspect in failed.union(running).sorted() {
            if shrinking.run(replay.isEmpty ? ["--seed", "\(suspect)"] + size : ["--replay"] + replay) { break }
            tell("seed \(suspect) does not fail by itself")
        }
        throw ExitCode(1)
    }

    /// Random histories often need these. Tests/Unit/SimulationTests has a story for each other rule.
    private static let commonRules: [Ablation] = [
        .membership, .holdWrite, .holdRead, .deduplication, .gather, .inOrder, .flushed, .holders, .receiptFlush,
        .lockQueue, .lockWithdrawal, .subscriberReports, .makingRoom, .detour, .savedWrites, .writeAge, .absences,
        .callPages, .resumedLog, .resumedPurge, .oneLayout, .secondVoucher, .forwardedReplies, .keptReplies,
        .restoredReplies, .firstAttempt, .refusalLease, .holdRefusal, .slackView, .slackRemains, .slackBound,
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
        let replayed = try? trace().map { Scenario($0) }
        await withTaskGroup(of: SimulatedHistory.Report.self) { group in
            var started = 0
            var nextSeed = seed
            for _ in 0..<maxHistories {
                var scenario = replayed ?? Scenario(seed: nextSeed, plannedNodes: plannedNodes)
                while skipCostly, replayed == nil, scenario.isCostly { scenario = Scenario(seed: scenario.seed &+ 1) }
                nextSeed = scenario.seed &+ 1
                guard with.allSatisfy(scenario.features.contains) else { continue }
                if started >= jobs, let report = await group.next(), !take(report) { return }
                if let end, started > 0, .now >= end { break }
                started += 1
                scenario.ablations = rules
                group.addTask { [scenario, verbose, journal, repairs] in
                    if repairs { return SimulatedHistory(scenario, isLogging: verbose).runRepairs() }
                    return Self.run(scenario, isLogging: verbose, journal)
                }
            }
            for await report in group where !take(report) { return }
        }
    }

    private static func run(_ scenario: Scenario, isLogging: Bool, _ detail: Journal.Detail?) -> SimulatedHistory.Report
    {
        // A broken invariant ends the process. The crash report then has the seed as the name of the thread.
        Thread.current.name = "seed \(scenario.seed)"
        let history = SimulatedHistory(scenario, isLogging: isLogging)
        guard let detail else { return history.run() }
        let journal = Journal(seed: scenario.seed, detail: detail)
        defer { journal.end() }
        return history.run(observer: journal.note)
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

extension Ablation: ExpressibleByArgument {}
