internal import KVMembership
internal import Simulation

/// Counts of all histories.
struct Totals {
    private(set) var histories = 0
    private var milliseconds: UInt64 = 0
    private var counts: [String: Int] = [:]
    private var faults: [String: Int] = [:]
    private var recoveries: [String: Int] = [:]
    private var shapes: [String: Int] = [:]
    private var checks: [Promise: (count: Int, histories: Int)] = [:]
    private var bad = 0
    private var memoryPercents: [Int] = []
    private var gaps: [String: UInt64] = [:]
    private(set) var story: [String] = []

    mutating func add(_ report: SimulatedHistory.Report) {
        histories += 1
        milliseconds += report.milliseconds
        counts["operations", default: 0] += report.operations
        counts["unknown writes", default: 0] += report.unknownWrites
        counts["failed calls", default: 0] += report.failedCalls
        counts["losses", default: 0] += report.losses
        counts["views", default: 0] += report.views
        counts["split segments", default: 0] += report.splits
        if let percent = report.memoryPercent { memoryPercents.append(percent) }
        for (kind, count) in report.faults { faults[kind.rawValue, default: 0] += count }
        recoveries.merge(report.recoveries, uniquingKeysWith: +)
        gaps["no Get", default: 0] = max(gaps["no Get"] ?? 0, report.readGap)
        gaps["no Set", default: 0] = max(gaps["no Set"] ?? 0, report.writeGap)
        gaps["until all replicas served", default: 0] = max(
            gaps["until all replicas served"] ?? 0,
            report.replicasAfter
        )
        story += report.events
        if !report.findings.isEmpty { bad += 1 }
        let scenario = report.scenario
        shapes["within the tolerated faults", default: 0] += report.isTolerated ? 1 : 0
        shapes["planned and durable", default: 0] += scenario.planning != nil && scenario.hasDisks ? 1 : 0
        shapes["with 256 shards", default: 0] += scenario.shardCount == 256 ? 1 : 0
        for (promise, count) in report.checks {
            let before = checks[promise] ?? (0, 0)
            checks[promise] = (before.count + count, before.histories + 1)
        }
    }

    var lines: [String] {
        var lines = [
            "\(histories) histories of \(milliseconds / 1000) s in all: \(Self.list(shapes))", Self.list(counts),
            "faults: \(Self.list(faults))", "recoveries: \(Self.list(recoveries))",
            "longest, in ms: \(Self.list(gaps))",
        ]
        for promise in Promise.allCases {
            let (count, histories) = checks[promise] ?? (0, 0)
            lines.append("checked \(promise.rawValue) \(count) times, in \(histories) histories")
        }
        let branches = Dictionary(uniqueKeysWithValues: RareBranch.allCases.map { ("\($0)", $0.count) })
        let missed = branches.filter { $0.value == 0 }.keys.sorted()
        lines.append("rare branches reached: \(Self.list(branches.filter { $0.value > 0 }))")
        lines.append("rare branches not reached: \(missed.isEmpty ? "none" : missed.joined(separator: ", "))")
        if let least = memoryPercents.min(), let most = memoryPercents.max() {
            lines.append("sessions filled \(least) to \(most) % of the memory in \(memoryPercents.count) histories")
        }
        return lines + ["histories with violations: \(bad)"]
    }

    var columns: [(column: String, cell: String)] {
        [("histories", "\(histories)"), ("simulated hours", "\(milliseconds / 3_600_000)")]
            + ["operations", "unknown writes", "views"].map { ($0, "\(counts[$0] ?? 0)") }
            + [
                ("faults", "\(faults.values.reduce(0, +))"),
                ("within the tolerated faults", "\(shapes["within the tolerated faults"] ?? 0)"),
                ("longest without a Set, ms", "\(gaps["no Set"] ?? 0)"), ("violations", "\(bad)"),
            ]
    }

    private static func list<Number: BinaryInteger>(_ counts: [String: Number]) -> String {
        counts.isEmpty
            ? "none" : counts.sorted { $0.key < $1.key }.map { "\($0.key) \($0.value)" }.joined(separator: ", ")
    }
}
