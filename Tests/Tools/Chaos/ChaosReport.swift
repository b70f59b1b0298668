internal import Foundation
internal import KVHistory
internal import KVShardMap

/// The verdict on a run.
struct ChaosReport {
    let scenario: Scenario
    private(set) var record: Recorder.Record
    /// What the cluster did not do: become ready, stay alive.
    private let failures: [String]
    /// The keys whose histories explain the violations.
    private var suspectKeys: Set<[UInt8]> = []

    /// Checks the history. No operation is left out, and no clock excuses anything.
    init(_ scenario: Scenario, _ record: Recorder.Record, map: ShardMap?, failures: [String]) {
        self.scenario = scenario
        self.record = record
        var (history, observations) = (record.history, record.observations)
        self.failures = failures + (history.operations.contains { $0.outcome == .done } ? [] : ["no call succeeded"])
        guard let map else { return }
        (history.shardCount, history.hashTags) = (map.numShards, map.hashTags)
        let losses = { [all = history.losses] (key: [UInt8]) in all.filter { $0.shard == map.shard(ofKey: key) } }
        observations.lockLosses = losses(LockOwner.key).map(\.span)
        let brokenPromises = observations.violations(history.operations, losses: losses)
        history.operations += observations.watchedReads(history.operations, losses: losses)
        let violations = history.violations()
        self.record.violations[.linearizability] =
            violations.map(\.description) + brokenPromises + (record.violations[.linearizability] ?? [])
        suspectKeys = Set((brokenPromises.isEmpty ? violations.map(\.operation) : history.operations).map(\.key))
    }

    /// At most five violations of each promise.
    var problems: [String] {
        failures.map { "FAILURE \($0)" }
            + Promise.allCases.flatMap { promise in
                (record.violations[promise] ?? []).prefix(5).map { "VIOLATION of \(promise): \($0)" }
            }
    }

    var problemCount: Int { failures.count + record.violations.values.joined().count }

    /// Writes everything that is known of the run to files.
    func write(to directory: URL) throws {
        let operations = record.history.operations.filter { suspectKeys.contains($0.key) }.sorted {
            $0.key == $1.key ? $0.span.begin < $1.span.begin : $0.key.lexicographicallyPrecedes($1.key)
        }
        for (name, lines) in [
            ("problems.txt", problems), ("schedule.txt", scenario.lines), ("faults.txt", record.notes),
            ("history.txt", record.history.losses.map { "\($0)" } + operations.map(\.description)),
        ] {
            try Data((lines.joined(separator: "\n") + "\n").utf8).write(to: directory.appending(path: name))
        }
    }
}

/// Counts of one run or of several.
struct ChaosTotals {
    private(set) var runs = 0
    private(set) var problems = 0
    private(set) var faults: [String: Int] = [:]
    private var counts: [String: Int] = [:]
    private var checked: [String: Int] = [:]
    private var longestCallMilliseconds = 0

    mutating func add(_ report: ChaosReport) {
        let (record, observations) = (report.record, report.record.observations)
        let writes = record.history.operations.filter(\.isWrite)
        let own = [
            "operations": record.history.operations.count,
            "writes": writes.count { $0.outcome == .done },
            "Redis writes": writes.count { $0.outcome == .done && $0.client.hasPrefix(RedisCaller.namePrefix) },
            "unknown writes": writes.count { $0.outcome == .unknown },
            "audits": observations.audits.count,
            "lock owners": observations.tenures.count,
            "scans": observations.scans.count,
            "watch events": observations.events.count,
            "losses": record.history.losses.count,
        ]
        runs += 1
        problems += report.problemCount
        counts.merge(own.merging(record.counts, uniquingKeysWith: +), uniquingKeysWith: +)
        faults.merge(record.faults, uniquingKeysWith: +)
        checked.merge(record.checked, uniquingKeysWith: +)
        longestCallMilliseconds = max(longestCallMilliseconds, record.longestCallMilliseconds)
    }

    var line: String {
        "\(Self.list(counts)); faults: \(Self.list(faults)); checked: \(Self.list(checked)); "
            + "longest promised call \(longestCallMilliseconds) ms; violations: \(problems)"
    }

    var columns: [(column: String, cell: String)] {
        let others: [(column: String, cell: String)] = [
            ("faults", "\(faults.values.reduce(0, +))"), ("kinds of faults", "\(faults.count)"),
            ("power cuts of all", "\(faults[Fault.Kind.powerCutOfAll.rawValue] ?? 0)"),
            ("checks of membership", "\(checked[Promise.membership.rawValue] ?? 0)"),
            ("calls that had to succeed", "\(checked[Promise.progress.rawValue] ?? 0)"),
            ("the longest of them", "\(longestCallMilliseconds) ms"), ("violations", "\(problems)"),
        ]
        return ["operations", "writes", "unknown writes"].map { ($0, "\(counts[$0] ?? 0)") } + others
    }

    private static func list(_ counts: [String: Int]) -> String {
        counts.isEmpty
            ? "none" : counts.sorted { $0.key < $1.key }.map { "\($0.key) \($0.value)" }.joined(separator: ", ")
    }
}
