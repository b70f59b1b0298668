internal import Foundation
internal import KVHistory
internal import KVSharding

/// The result of a run.
struct ChaosReport {
    let scenario: Scenario
    let history: History
    /// Faults by kind, and failed reads.
    let counts: [String: Int]
    /// What the cluster did not do: become ready, stay alive.
    let failures: [String]
    let violations: [Violation]
    let observations: Observations
    /// The violations of the promises about transactions, locks, scans and watches.
    let brokenPromises: [String]
    /// Reads that the check left out.
    let doubtfulReads: Int
    /// The longest time without a success, in milliseconds.
    let gaps: (reads: Int, writes: Int)
    private let notes: [String]

    init(scenario: Scenario, map: ShardMap, recorder: Recorder, crashes: [Span], failures: [String]) {
        self.scenario = scenario
        var history = recorder.history
        self.history = history
        let load = recorder.load
        gaps = (history.longestGap(ofWrites: false, in: load), history.longestGap(ofWrites: true, in: load))
        let losses = { [all = history.losses] (key: [UInt8]) in all.filter { $0.shard == map.shard(ofKey: key) } }
        var observations = recorder.observations
        observations.lockLosses =
            losses(LockOwner.key).filter { $0.remains != .all }.map(\.span) + recorder.crashesWithWrongClock
        self.observations = observations
        brokenPromises = observations.violations(history.operations, losses: losses)
        history.operations += observations.watchedReads(history.operations, losses: losses)
        doubtfulReads = scenario.mode.hasDisks ? history.removeDoubtfulReads(crashes: crashes) : 0
        counts = recorder.counts
        notes = recorder.notes
        self.failures = failures
        violations = history.violations()
    }

    var problems: [String] {
        failures.map { "FAILURE \($0)" } + (violations.map(\.description) + brokenPromises).map { "VIOLATION \($0)" }
    }

    /// Writes everything that is known of the run to files.
    func write(to directory: URL) throws {
        let suspects = brokenPromises.isEmpty ? violations.map(\.operation) : history.operations
        let keys = Set(suspects.map(\.key)).sorted { $0.lexicographicallyPrecedes($1) }
        let losses = history.losses.map { "\($0)" }
        for (name, lines) in [
            ("problems.txt", problems), ("schedule.txt", scenario.lines), ("faults.txt", notes),
            ("history.txt", losses + keys.flatMap { history.lines(of: $0) }),
        ] {
            let text = lines.joined(separator: "\n") + "\n"
            try Data(text.utf8).write(to: directory.appendingPathComponent(name))
        }
    }
}

/// Counts of one run or of several.
struct ChaosTotals {
    private(set) var histories = 0
    private(set) var counts: [String: Int] = [:]
    private(set) var faults: [String: Int] = [:]
    private(set) var problems = 0
    private var gaps = (reads: 0, writes: 0)

    mutating func add(_ report: ChaosReport) {
        let operations = report.history.operations
        let writes = operations.filter(\.isWrite)
        histories += 1
        let failedReads = report.counts[RecordingStore.failedReads] ?? 0
        for (name, count) in [
            ("operations", operations.count + failedReads),
            ("writes", writes.count { $0.outcome == .done }),
            ("Redis writes", writes.count { $0.outcome == .done && $0.client.hasPrefix(RedisCaller.namePrefix) }),
            ("unknown writes", writes.count { $0.outcome == .unknown }),
            ("failed reads", failedReads),
            ("unchecked reads", report.doubtfulReads),
            ("audits", report.observations.audits.count),
            ("lock owners", report.observations.tenures.count),
            ("scans", report.observations.scans.count),
            ("watch events", report.observations.events.count),
            ("losses", report.history.losses.count { $0.remains != .all }),
        ] { counts[name, default: 0] += count }
        for (kind, count) in report.counts where kind != RecordingStore.failedReads {
            faults[kind, default: 0] += count
        }
        problems += report.problems.count
        gaps = (max(gaps.reads, report.gaps.reads), max(gaps.writes, report.gaps.writes))
    }

    var line: String {
        "\(Self.list(counts)); faults: \(Self.list(faults)); "
            + "longest time without a read \(gaps.reads) ms, without a write \(gaps.writes) ms; violations: \(problems)"
    }

    var columns: [(column: String, cell: String)] {
        let others: [(column: String, cell: String)] = [
            ("faults", "\(faults.values.reduce(0, +))"),
            ("power cuts of all", "\(faults[Fault.powerCutOfAll] ?? 0)"),
            ("longest time without a read", "\(gaps.reads) ms"), ("without a write", "\(gaps.writes) ms"),
            ("violations", "\(problems)"),
        ]
        return ["operations", "writes", "unknown writes", "unchecked reads"].map { ($0, "\(counts[$0] ?? 0)") } + others
    }

    private static func list(_ counts: [String: Int]) -> String {
        counts.isEmpty
            ? "none" : counts.sorted { $0.key < $1.key }.map { "\($0.key) \($0.value)" }.joined(separator: ", ")
    }
}
