internal import Foundation
internal import KVHistory

/// What became of one cluster with faults of the network.
struct NetworkReport {
    /// One fault under load.
    struct Run {
        let plan: NetworkPlan
        let fault: NetworkFault
        /// Of the clients' calls.
        let timeoutSeconds: Int
        var copies = CopiesChecker.Verdict()
        var callCount = 0
        /// The errors of the calls that failed or ended in doubt.
        var failedCalls: [String] = []
        var longestCallMilliseconds = 0
        var status = StatusText("")
        /// Before the fault ended, the planner gave all shards their members back.
        var isRepaired = false

        var statusComplaints: [String] {
            fault.isBetweenNodes ? status.complaints(about: fault, isRepaired: isRepaired) : []
        }

        var complaints: [String] {
            guard fault.isSingle else { return [] }
            let calls = failedCalls.prefix(1).map { "\(failedCalls.count) calls failed; the first: \($0)" }
            return copies.complaints.values.sorted().prefix(2) + calls + statusComplaints
        }

        var line: String {
            "seed \(plan.seed) (\(plan.summary)), \(fault): healthy members \(copies.fewestHealthyMembers), "
                + "\(failedCalls.count) of \(callCount) calls failed in \(timeoutSeconds) s, "
                + "longest \(longestCallMilliseconds) ms"
        }
    }

    /// Under this name the recorder counts what the operator ran.
    static let commands = "commands"

    let plan: NetworkPlan
    var runs: [Run] = []
    /// What the cluster did not do: become ready, stay alive, count exactly.
    var failures: [String] = []
    private(set) var violations: [Violation] = []
    private(set) var commandCount = 0
    private(set) var incrementCount = 0
    private var history = History()
    private var notes: [String] = []

    init(plan: NetworkPlan) { self.plan = plan }

    /// Checks the history of all runs.
    mutating func finish(_ recorder: Recorder, incrementCount: Int) {
        history = recorder.history
        notes = recorder.notes
        violations = history.violations()
        commandCount = recorder.counts[Self.commands] ?? 0
        self.incrementCount = incrementCount
    }

    var problems: [String] {
        violations.map { "VIOLATION \($0)" } + failures.map { "FAILURE \($0)" }
            + runs.flatMap { run in run.complaints.map { "FAILURE \(run.fault): \($0)" } }
    }

    func write(to directory: URL) throws {
        let keys = Set(violations.map(\.operation.key))
        for (name, lines) in [
            ("problems.txt", problems), ("schedule.txt", plan.lines), ("faults.txt", notes),
            ("history.txt", keys.flatMap { history.lines(of: $0) }),
        ] {
            try Data((lines.joined(separator: "\n") + "\n").utf8).write(to: directory.appending(path: name))
        }
    }
}

/// The page of docs/results for the reports of one command.
struct NetworkPage {
    let reports: [NetworkReport]

    private var runs: [NetworkReport.Run] { reports.flatMap(\.runs) }

    /// The figures that must hold.
    var totals: String {
        let single = runs.filter(\.fault.isSingle)
        let checked = runs.filter(\.fault.isBetweenNodes)
        let rows = [
            ["one faulty node or link, \(single.count) runs: fewest healthy members", Self.fewest(single), "2"],
            ["the same: runs in which a healthy node was dropped", Self.drops(single), "0"],
            ["the same: calls that failed or ended in doubt, timeout 3 s", Self.failed(single, timeout: 3), "0"],
            ["the same where etcd's leader is hit, timeout 10 s", Self.failed(single, timeout: 10), "0"],
            [
                "faults between nodes: `status` missed the cause, or advised against a healthy node",
                "\(checked.count { !$0.statusComplaints.isEmpty }) of \(checked.count)", "0",
            ],
            [
                "\(reports.count) machines lost for good, \(sum(\.commandCount)) commands of the operator: "
                    + "lost writes and other violations", "\(sum(\.violations.count))", "0",
            ],
            [
                "clusters that did not start, recover, or count their \(sum(\.incrementCount)) increments exactly",
                "\(reports.count { !$0.failures.isEmpty }) of \(reports.count)", "0",
            ],
        ]
        return Self.table(["", "measured", "must be"], rows)
    }

    /// - Parameter origin: the command and the revision.
    func text(origin: String) -> String {
        var groups = NetworkFault.Kind.allCases.map { kind in (kind.rawValue, runs.filter { $0.fault.kind == kind }) }
        let single = runs.filter(\.fault.isSingle)
        groups += [("with TLS", single.filter(\.plan.hasTLS)), ("with little CPU", single.filter(\.plan.hasLittleCPU))]
        groups += [("planned clusters", single.filter(\.plan.isPlanned))]
        groups += [("with an outage of etcd", single.filter(\.fault.hasRegistryOutage))]
        let kinds = groups.filter { !$1.isEmpty }.map { name, runs in
            [
                name, "\(runs.count)", Self.fewest(runs), Self.failed(runs), Self.longest(runs, 3),
                Self.longest(runs, 10),
            ]
        }
        let firstLines = NetworkFault.Kind.allCases.flatMap { kind in
            let own = runs.filter {
                $0.fault.kind == kind && $0.fault.isBetweenNodes && !$0.isRepaired && !$0.fault.hasRegistryOutage
            }
            return [false, true].compactMap { isWide in own.first { $0.fault.isWide == isWide } }
        }
        let columns = ["fault", "runs", "fewest healthy members", "failed calls", "longest call, ms"]
        return """
            # Faults of the network on real processes

            Each run has one fault, on three to five machines with three replicas and a three-member etcd
            ([how it works](../testing.md#faults-of-the-network)). Every second one begins with an outage of etcd. Its
            calls count from five seconds after the healthy nodes reach etcd again.

            \(totals)

            ## By fault
            Pauses in turn hit several nodes, so the table above counts neither their members nor their calls.

            \(Self.table(columns + ["where etcd's leader is hit"], kinds))

            ## The first line of `status`
            A wide fault also hits etcd or the clients.

            \(Self.table(["fault", "first line"], firstLines.map { ["\($0.fault)", "`\($0.status.firstLine)`"] }))

            ## Where this comes from
            - \(origin)

            """
    }

    private func sum(_ count: (NetworkReport) -> Int) -> Int { reports.map(count).reduce(0, +) }

    private static func fewest(_ runs: [NetworkReport.Run]) -> String {
        runs.map(\.copies.fewestHealthyMembers).min().map(String.init) ?? "–"
    }

    private static func drops(_ runs: [NetworkReport.Run]) -> String {
        "\(runs.count { !$0.copies.complaints.isEmpty })"
    }

    private static func failed(_ runs: [NetworkReport.Run], timeout: Int? = nil) -> String {
        let runs = runs.filter { timeout == nil || $0.timeoutSeconds == timeout }
        return "\(runs.map(\.failedCalls.count).reduce(0, +)) of \(runs.map(\.callCount).reduce(0, +))"
    }

    private static func longest(_ runs: [NetworkReport.Run], _ timeout: Int) -> String {
        runs.filter { $0.timeoutSeconds == timeout }.map(\.longestCallMilliseconds).max().map(String.init) ?? "–"
    }

    private static func table(_ columns: [String], _ rows: [[String]]) -> String {
        ([columns, columns.map { _ in "---" }] + rows).map { "| \($0.joined(separator: " | ")) |" }
            .joined(separator: "\n")
    }
}
