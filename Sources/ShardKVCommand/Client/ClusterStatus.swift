import KVSharding
import KVWire
import ShardKVServer

/// What every node of a shard map said when it was asked.
struct ClusterStatus {
    struct Node {
        let name: String
        let address: String
        let answer: Result<GetStatusResponse, CommandFailure>
        /// It answers, but refuses this caller, or this caller refuses it.
        var isRefusal = false

        var isSilent: Bool { if case .failure = answer { !isRefusal } else { false } }
    }

    let map: ShardMap
    /// In the map's natural order.
    let nodes: [Node]
    /// Shards whose replicas differ for longer than a write takes.
    var differing: [Int] = []

    /// What keeps the cluster from being ready, in words: a map that is refused, a node with shards that does not
    /// answer, a shard that one of its nodes does not serve. Empty = ready.
    var obstacles: [String] {
        faults
            + nodes.flatMap { node -> [String] in
                let shards = map.shards(of: node.name)
                guard let status = try? node.answer.get() else { return [] }
                let serving = Set(status.shards.filter { $0.state == .serving }.map(\.shard))
                let missing = shards.filter { !serving.contains($0) }
                if missing.isEmpty { return [] }
                let list = missing.map(String.init).joined(separator: ", ")
                return ["\(node.name): does not serve yet: shard \(list)"]
            }
    }

    /// The obstacles that waiting does not remove.
    var faults: [String] {
        nodes.flatMap { node -> [String] in
            switch node.answer {
            case .failure(let failure):
                map.shards(of: node.name).isEmpty ? [] : ["\(node.name): \(failure.message)"]
            case .success(let status): status.mapError.isEmpty ? [] : ["\(node.name): \(Self.refusal(status))"]
            }
        }
    }

    /// Every shard is served by all its nodes, and nothing is wrong.
    var isReady: Bool { obstacles.isEmpty && problems.isEmpty }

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
        let registry = nodes.lazy.compactMap { try? $0.answer.get().registry }.first { !$0.isEmpty }
        return headline + "\n" + table.text + (registry.map { "\nregistry \($0)\n" } ?? "")
    }

    private var headline: String {
        let problems = problems
        if !problems.isEmpty { return problems.map { "! \($0)\n" }.joined() }
        let notices = notices.map { "note: \($0)\n" }.joined()
        return obstacles.isEmpty ? "ready\n" + notices : obstacles.map { "not ready yet: \($0.onOneLine)\n" }.joined()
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
