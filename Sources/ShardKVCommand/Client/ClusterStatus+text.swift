import KVNode
import KVWire
import ShardKVServer

/// What `shardkv status` prints.
extension ClusterStatus {
    /// What is wrong, or `ready` and what has happened; then a node a line.
    var text: String {
        var table = TextTable(header: ["NODE", "ADDRESS", "STATE", "SHARDS", "KEYS", "MEMORY", "EPOCH", "MOVES"])
        for node in nodes {
            switch node.answer {
            case .failure:
                let state = node.isRefusal ? "refuses" : "unreachable"
                table.append([node.name, node.address, state, "-", "-", "-", "-", "-"])
            case .success(let status): table.append([node.name, node.address] + Self.cells(status))
            }
        }
        var details = nodes.compactMap { node -> String? in
            guard node.isSilent, case .failure(let failure) = node.answer else { return nil }
            return "\(node.name): \(failure.message)"
        }
        if let settings { details.append(settings.rows.map { $0.joined(separator: " ") }.joined(separator: ", ")) }
        if let fullest = statuses.filter({ $0.memoryBudgetBytes > 0 }).max(by: { Self.share($0) < Self.share($1) }) {
            let parts = fullest.memoryParts.map { "\($0.name) \(ByteSize(bytes: $0.bytes))" }.joined(separator: ", ")
            details.append("\(fullest.node) has \(ByteSize(bytes: fullest.memoryBudgetBytes)): \(parts)")
        }
        if let registry = statuses.first(where: { !$0.registry.isEmpty })?.registry {
            details.append("registry \(registry)")
        }
        return Self.lines(headline) + "\n" + table.text + (details.isEmpty ? "" : "\n" + Self.lines(details))
    }

    /// How much of its memory budget a node uses.
    private static func share(_ status: GetStatusResponse) -> Double {
        status.memoryParts.reduce(0) { $0 + Double($1.bytes) } / Double(status.memoryBudgetBytes)
    }

    private static func lines(_ lines: [String]) -> String { lines.map { "\($0.onOneLine)\n" }.joined() }

    private var headline: [String] {
        let problems = problems
        if problems.contains(where: { $0.severity != .notice }) { return problems.map(\.line) }
        let obstacles = obstacles
        return (obstacles.isEmpty ? ["ready"] : obstacles.map { "not ready yet: \($0)" }) + problems.map(\.line)
    }

    private static func cells(_ status: GetStatusResponse) -> [String] {
        let serving = status.shards.count { $0.state == .serving }
        let keys = status.shards.reduce(0) { $0 + $1.keys }
        var memory = ByteSize(bytes: Int(clamping: status.memoryBytes)).description
        if status.memoryLimitBytes > 0 {
            memory += " of \(ByteSize(bytes: Int(clamping: status.memoryLimitBytes)))"
        }
        let moves = status.shards.compactMap(move)
        return [
            status.isDraining ? "draining" : "up", "\(serving)", "\(keys)", memory, "\(status.mapEpoch)",
            moves.isEmpty ? "-" : moves.joined(separator: "; "),
        ]
    }

    /// `3 from n1 (120 keys, 4.0 MiB, 2.0 MiB/s)` for a shard that comes, `5 leaves` for one that goes; nil for one
    /// that stays.
    private static func move(_ shard: ShardStatus) -> String? {
        switch shard.state {
        case .absent, .serving: return nil
        case .leaving: return "\(shard.shard) leaves"
        case .waiting:
            return shard.awaited.isEmpty
                ? "\(shard.shard) waits" : "\(shard.shard) waits for \(shard.awaited.joined(separator: ", "))"
        case .joining:
            return shard.source.isEmpty
                ? "\(shard.shard) joins" : "\(shard.shard) from \(shard.source) (\(progress(shard)))"
        }
    }

    private static func progress(_ shard: ShardStatus) -> String {
        func size(_ bytes: UInt64) -> String { ByteSize(bytes: Int(clamping: bytes)).description }
        let text = "\(shard.copiedKeys) keys, \(size(shard.copiedBytes))"
        guard shard.copyElapsedMilliseconds > 0, shard.copiedBytes > 0 else { return text }
        return text + ", \(size(shard.copiedBytes * 1000 / shard.copyElapsedMilliseconds))/s"
    }
}
