import KVMetadata
import KVOperations
import KVShardMap
import KVStatus
import KVWire

/// The output and exit code of `shardkv status`.
struct StatusReport {
    static let degradedExitCode: Int32 = 1
    static let criticalExitCode: Int32 = 3

    // The row limit of each section. The table of nodes gets the rest of the screen.
    private static let problemRows = 20
    private static let obstacleRows = 4
    private static let detailRows = 10
    private static let eventRows = 12

    private let status: ClusterStatus
    private let problems: [Problem]
    private let screen: Screen

    /// - Parameter showsAll: if true, the report is not shortened to fit the screen.
    init(_ status: ClusterStatus, showsAll: Bool = false) {
        self.status = status
        problems = status.problems
        screen = Screen(isLimited: !showsAll)
    }

    /// The report in four paragraphs: `ready` or the problems, with the fault tolerance; a table of the nodes;
    /// details; and the recent events.
    var text: String {
        let headline = headline
        let details = details
        let free = Screen.rows - Screen.height(of: headline + details) - 2
        let events = events(rows: min(Self.eventRows, free / 2))
        let table = table(rows: free - (events.isEmpty ? 0 : Screen.height(of: events) + 1))
        let paragraphs = [headline, table, details, events].filter { !$0.isEmpty }
        return paragraphs.map { $0.joined(separator: "\n") + "\n" }.joined(separator: "\n")
    }

    /// The error with which the command exits, or nil for exit code 0.
    var failure: CommandFailure? {
        let refusing = status.nodes.filter(\.isRefusal).map(\.name).joined(separator: ", ")
        if !refusing.isEmpty {
            let advice = status.statuses.isEmpty ? "--tls-ca, --token-file" : "their --tls-… options, --tokens"
            return CommandFailure(screen.shortened("refused by \(refusing): check \(advice) and the nodes' addresses"))
        }
        let critical = Set(problems.filter { $0.severity == .critical }.map(\.kind.rawValue)).sorted()
        // If no node answers, the cause may be on this machine, so that is an error and not a verdict.
        if !critical.isEmpty, !status.statuses.isEmpty {
            let message = "critical problems: \(critical.joined(separator: ", "))"
            return CommandFailure(screen.shortened(message), exitCode: Self.criticalExitCode)
        }
        let silent = status.nodes.filter(\.isSilent).map(\.name).joined(separator: ", ")
        if silent.isEmpty { return nil }
        let message = screen.shortened("no answer from \(silent)")
        if status.statuses.isEmpty { return CommandFailure(message) }
        return CommandFailure(message, exitCode: Self.degradedExitCode)
    }

    /// As `failure`, for `--wait-ready`, which asks only whether all shards are served.
    var readinessFailure: CommandFailure? {
        let obstacles = status.obstacles.joined(separator: "; ")
        return obstacles.isEmpty ? nil : CommandFailure(screen.shortened("not ready: \(obstacles)"))
    }

    // MARK: Problems

    private var headline: [String] {
        let survival = (status.faultTolerance.map { [$0.summary] } ?? []) + missingBackups
        // Omit the obstacles to readiness if there are problems, which already explain them. The exception is shards
        // that do not accept request ids yet.
        if problems.contains(where: { $0.severity != .notice }) {
            return problemLines + lines(ofObstacles: status.requestIDObstacles) + survival
        }
        let obstacles = status.obstacles
        return (obstacles.isEmpty ? ["ready"] : lines(ofObstacles: obstacles)) + problemLines + survival
    }

    /// This is no problem, because nothing has failed. Only `ShardKVBackupOverdue` raises an alarm, after a day.
    private var missingBackups: [String] {
        guard let settings = status.settings, settings.durability == .durable, !settings.continuousBackups,
            status.lastBackupMilliseconds == nil
        else { return [] }
        return ["has no backups: see docs/guides/backup-and-restore.md"]
    }

    private func lines(ofObstacles obstacles: [String]) -> [String] {
        let lines = obstacles.map { screen.shortened("not ready yet: \($0)") }
        return screen.fit(lines, rows: Self.obstacleRows, noun: "obstacles")
    }

    /// One line per problem. If not all fit, the first problem is kept, and then one of each kind, critical kinds
    /// first.
    private var problemLines: [String] {
        let lines = problems.map { problem in
            var short = problem
            short.subject = .none
            short.summary = screen.shortened(problem.statement, toRows: 3)
            // A restore command must be complete, however long its path is.
            let hasRestoreCommand = problem.kind == .recordsLost || problem.kind == .copyQuarantined
            short.remedy = hasRestoreCommand ? problem.remedy.onOneLine : screen.shortened(problem.remedy)
            return short.line
        }
        let repetitions = problems.map(\.kind).repetitions
        return screen.fit(lines, rows: Self.problemRows, noun: "problems") { index in
            index == 0 ? 0 : 2 * repetitions[index] + (problems[index].severity == .critical ? 0 : 1)
        }
    }

    // MARK: Nodes

    /// Formats the table of nodes. If it needs more than `rows` rows, healthy nodes are omitted first.
    private func table(rows: Int) -> [String] {
        var table = TextTable(header: [
            "NODE", "ADDRESS", "ZONE", "VERSION", "STATE", "SHARDS", "KEYS", "MEMORY", "EPOCH", "MOVES",
        ])
        for node in status.nodes {
            let place = [node.name, node.address, status.map.zones[node.name] ?? "-"]
            let unknown = ["-", node.isRefusal ? "refuses" : "unreachable", "-", "-", "-", "-", "-"]
            table.append((place + (node.status.map(Self.cells) ?? unknown)).map(\.onOneLine))
        }
        let lines = table.text.split(separator: "\n").map(String.init)
        let named = Set(problems.flatMap(\.nodes))
        let ranks = [0] + status.nodes.map { $0.status == nil ? 1 : named.contains($0.name) ? 2 : 3 }
        return screen.fit(lines, rows: rows, noun: "nodes") { ranks[$0] }
    }

    private static func cells(_ status: GetStatusResponse) -> [String] {
        func count(_ state: ShardState) -> Int { status.shards.count { $0.state == state } }
        let keys = status.shards.reduce(0) { $0 + $1.keys }
        let limit = status.memoryLimitBytes > 0 ? " of \(size(status.memoryLimitBytes))" : ""
        let moves = [ShardState.waiting, .joining, .leaving].filter { count($0) > 0 }.map { "\(count($0)) \($0)" }
        return [
            status.serverVersion, status.isDraining ? "draining" : "up", "\(count(.serving))", "\(keys)",
            size(status.memoryBytes) + limit, "\(status.mapEpoch)", moves.isEmpty ? "-" : moves.joined(separator: ", "),
        ]
    }

    // MARK: Events

    /// The recent events, the newest first. If not all fit, one of each kind is kept before a second of any, and
    /// those that repeat a topic come last.
    private func events(rows: Int) -> [String] {
        let history = status.history
        guard let now = status.wallMilliseconds, !history.isEmpty else { return [] }
        let lines = history.map { event in
            let time = CalendarTime(milliseconds: event.start).formatted("%H:%M:%S")
            let age = NodeEvent.text(milliseconds: max(now, event.end + 1000) - event.end)
            let nodes = event.nodes.count > 3 ? "\(event.nodes.count) nodes" : event.nodes.joined(separator: ", ")
            let end = event.isOngoing ? "ongoing" : "\(age) ago"
            return screen.shortened("\(time)  \(end.padded(to: 11)) \(nodes): \(event.text)")
        }
        let ofKind = history.map(\.kind).repetitions
        let ofTopic = history.map { [$0.kind.rawValue, $0.topic] + $0.nodes }.repetitions
        return ["recent events (start in UTC, and end):"]
            + screen.fit(lines, rows: rows - 1, noun: "events") { ofTopic[$0] * lines.count + ofKind[$0] }
    }

    // MARK: Details

    private var details: [String] {
        let failures = status.nodes.compactMap { node -> String? in
            guard node.isSilent, case .failure(let failure) = node.answer else { return nil }
            return "\(node.name): \(failure.message)"
        }
        let copies = status.statuses.flatMap { status in
            status.shards.filter { $0.state == .joining && !$0.source.isEmpty }.map {
                "\(status.node) copies shard \($0.shard) from \($0.source) (\(Self.progress($0)))"
            }
        }
        let facts = facts
        let ranks: [Int] = Array(failures.indices) + Array(copies.indices) + facts.map { _ in 0 }
        let lines = (failures + copies + facts).map { screen.shortened($0) }
        return screen.fit(lines, rows: Self.detailRows, noun: "lines") { ranks[$0] }
    }

    /// The settings, the last backup, the memory of the fullest node, and the registry.
    private var facts: [String] {
        var lines: [String] = []
        if let settings = status.settings {
            lines.append(settings.rows.map { $0.joined(separator: " ") }.joined(separator: ", "))
            let subject = settings.continuousBackups ? "restorable up to" : "last backup"
            let backup = status.lastBackupMilliseconds.map { CalendarTime(milliseconds: $0).withAge() }
            lines.append("\(subject): \(backup ?? "none recorded")")
            if let first = status.firstBackupMilliseconds {
                lines.append("recovery window: back to \(CalendarTime(milliseconds: first).withAge())")
            }
        }
        let limited = status.statuses.filter { $0.memoryBudgetBytes > 0 }
        if let fullest = limited.max(by: { Self.share($0) < Self.share($1) }) {
            let parts = fullest.memoryParts.map { "\($0.name) \(ByteSize(bytes: $0.bytes))" }.joined(separator: ", ")
            lines.append("\(fullest.node) has \(ByteSize(bytes: fullest.memoryBudgetBytes)): \(parts)")
        }
        if let registry = status.statuses.first(where: { !$0.registry.isEmpty })?.registry {
            lines.append("registry \(registry)")
        }
        let members = status.etcdMembers.map { "\($0.name) \($0.failure.isEmpty ? "up" : "down")" }
        if !members.isEmpty { lines.append("etcd members: \(members.joined(separator: ", "))") }
        return lines
    }

    /// How much of its memory budget a node uses.
    private static func share(_ status: GetStatusResponse) -> Double {
        status.memoryParts.reduce(0) { $0 + Double($1.bytes) } / Double(status.memoryBudgetBytes)
    }

    private static func progress(_ shard: ShardStatus) -> String {
        let text = "\(shard.copiedKeys) keys, \(size(shard.copiedBytes))"
        guard shard.copyElapsedMilliseconds > 0, shard.copiedBytes > 0 else { return text }
        let seconds = (shard.copyRemainingMilliseconds + 999) / 1000
        let left = seconds == 0 ? "" : seconds < 120 ? ", about \(seconds) s left" : ", about \(seconds / 60) min left"
        return text + ", \(size(shard.copiedBytes * 1000 / shard.copyElapsedMilliseconds))/s" + left
    }

    private static func size(_ bytes: UInt64) -> String { ByteSize(bytes: Int(clamping: bytes)).description }
}
