import KVNode
import KVSharding
import KVWire
import ShardKVServer

/// What is wrong with the cluster, the worst first, each with its cause and the command that helps.
extension ClusterStatus {
    /// A node that uses this share of --max-memory is reported.
    private static let fullShare = 0.9

    var problems: [String] {
        var problems = unservedShards + waitingShards + told(checkedProblems)
        for node in nodes {
            switch node.answer {
            case .failure(let failure) where node.isRefusal: problems.append(failure.message.onOneLine)
            case .failure(let failure): problems += silence(of: node.name, failure.message.onOneLine)
            case .success(let status):
                if !status.mapError.isEmpty { problems.append("\(node.name): \(Self.refusal(status))") }
                if let memory = Self.memoryProblem(node.name, status) { problems.append(memory) }
            }
        }
        problems += shardsWithOneCopy
        if !differing.isEmpty {
            let shard = differing[0]
            problems.append(
                "\(differing.listedShards): the replicas differ; look at shardkv contents \(shard) --node NODE, "
                    + "and restart the node that is wrong: it copies the shard anew"
            )
        }
        return problems.reduce(into: []) { if !$0.contains($1) { $0.append($1) } }
    }

    /// Past events that block nothing now.
    var notices: [String] { told(\.notices) }

    // MARK: Problems that nodes report

    /// A node's problems, corrected by what this caller sees of the other nodes.
    private func checkedProblems(of status: GetStatusResponse) -> [String] {
        // Other lines already name the nodes that do not answer this caller either.
        let explained = Set(status.shards.map(\.awaited)).filter { !$0.isEmpty && $0.allSatisfy(isSilent) }
            .map { ClusterProblem.waiting(status.node, for: $0) }
        return status.problems.compactMap { line in
            if explained.contains(where: line.hasSuffix) { return nil }
            guard let running = nodes.first(where: { !$0.isSilent && line.hasPrefix("\($0.name) does not answer") })
            else { return line }
            if running.isRefusal { return nil }
            return "\(status.node) does not reach \(running.name), which runs: check the network between them"
        }
    }

    private func told(_ lines: (GetStatusResponse) -> [String]) -> [String] {
        Self.united(nodes.map { node in (try? node.answer.get()).map { lines($0).map(\.onOneLine) } ?? [] })
    }

    /// The lines of all nodes: the first of each, then the second, and so on. Lines that differ only in the shards that
    /// they begin with become one.
    static func united(_ nodes: [[String]]) -> [String] {
        var shards: [String: Set<Int>] = [:]
        var order: [String] = []
        for place in 0..<(nodes.map(\.count).max() ?? 0) {
            for lines in nodes where place < lines.count {
                let (numbers, rest) = split(lines[place])
                if !order.contains(rest) { order.append(rest) }
                shards[rest, default: []].formUnion(numbers)
            }
        }
        return order.map { rest in
            guard let numbers = shards[rest]?.sorted(), !numbers.isEmpty else { return rest }
            return numbers.listedShards + rest
        }
    }

    /// `shards 1, 4: waiting` is 1, 4 and `: waiting`.
    private static func split(_ line: String) -> (shards: [Int], rest: String) {
        guard let match = line.prefixMatch(of: /shards? ([0-9]+(?:, [0-9]+)*)(?=:)/) else { return ([], line) }
        return (match.1.split(separator: ", ").compactMap { Int($0) }, String(line[match.range.upperBound...]))
    }

    // MARK: Problems derived from all answers

    private func isSilent(_ name: String) -> Bool { nodes.contains { $0.name == name && $0.isSilent } }

    /// Why `shardkv recover` must not give up a node's copy of a shard; nil = it may.
    func objection(toRecovering shard: Int, without name: String) -> String? {
        if nodes.contains(where: { $0.name == name && (try? $0.answer.get()) != nil }) {
            return "\(name) is there and answers"
        }
        let serving = nodes.filter { node in
            (try? node.answer.get())?.shards.contains { $0.shard == shard && [.serving, .leaving].contains($0.state) }
                == true
        }
        return serving.isEmpty ? nil : "shard \(shard) is served by \(serving.map(\.name).listed)"
    }

    /// Shards that no node serves, and that wait for nodes which do not answer this caller either.
    private var waitingShards: [String] {
        guard nodes.count == map.nodes.count else { return [] }
        var shards: [[String]: Set<Int>] = [:]
        // A node reports a wait only after it has lasted for some time.
        let lasting = nodes.compactMap { try? $0.answer.get() }.flatMap { status in
            status.shards.filter { shard in
                !shard.awaited.isEmpty
                    && status.problems.contains {
                        $0.hasSuffix(ClusterProblem.waiting(status.node, for: shard.awaited))
                    }
            }
        }
        for shard in lasting {
            let isAway = { (name: String) in isSilent(name) || map.nodes[name] == nil }
            guard shard.awaited.allSatisfy(isAway),
                objection(toRecovering: shard.shard, without: shard.awaited[0]) == nil
            else { continue }
            shards[shard.awaited, default: []].insert(shard.shard)
        }
        return shards.map { names, numbers in
            "\(numbers.sorted().listedShards): waiting for \(names.listed), which may have writes that no other node "
                + "has: start \(names.listed), or continue without the data: shardkv recover --without \(names[0])"
        }.sorted()
    }

    /// Shards all of whose nodes are away.
    private var unservedShards: [String] {
        let silent = Set(nodes.filter(\.isSilent).map(\.name))
        var shards: [[String]: [Int]] = [:]
        for shard in map.shards {
            let members = map.members(of: shard)
            if !members.isEmpty && members.allSatisfy(silent.contains) {
                shards[members.sorted(), default: []].append(shard)
            }
        }
        return shards.sorted { $0.value[0] < $1.value[0] }.map { members, numbers in
            "\(numbers.listedShards): out of reach, since \(members.listed) \(members.count == 1 ? "does" : "do") not "
                + "answer: start \(members.listed)"
        }
    }

    private func silence(of node: String, _ message: String) -> [String] {
        let shards = map.shards(of: node).count
        let what =
            shards > 0
            ? ClusterProblem.silent(node, shards: shards)
            : "\(node) does not answer, and has no shard: start it, or remove it: shardkv shardmap remove \(node)"
        return [what, "\(node): \(message)"]
    }

    private static func memoryProblem(_ node: String, _ status: GetStatusResponse) -> String? {
        let (used, limit) = (Double(status.memoryBytes), Double(status.memoryLimitBytes))
        guard limit > 0, used >= Self.fullShare * limit else { return nil }
        return "the memory of \(node) is \(Int(100 * used / limit)) % full, and at 100 % it refuses Sets: "
            + "raise --max-memory, or add a node: shardkv shardmap add NEW --address HOST:PORT"
    }

    /// Shards for which the map wants several replicas, but the answering nodes know of only one.
    private var shardsWithOneCopy: [String] {
        var views: [Int: ShardStatus] = [:]
        for status in nodes.compactMap({ try? $0.answer.get() }) {
            for shard in status.shards where shard.view > views[shard.shard]?.view ?? 0 { views[shard.shard] = shard }
        }
        var shards: [String: [Int]] = [:]
        let answering = Set(nodes.filter { (try? $0.answer.get()) != nil }.map(\.name))
        for (shard, status) in views where status.members.count == 1 && map.members(of: shard).count > 1 {
            let node = status.members[0].node
            if answering.contains(node) { shards[node, default: []].append(shard) }
        }
        return shards.sorted { $0.key < $1.key }.map { node, numbers in
            "\(numbers.listedShards): one copy left, on \(node): do not stop \(node) before shardkv status says ready"
        }
    }

    /// Shards whose replicas differ, and have not changed since an earlier look: what is being written differs for
    /// moments.
    func differing(since earlier: ClusterStatus) -> [Int] {
        let (before, now) = (earlier.digests, digests)
        return now.filter { shard, digests in Set(digests.values).count > 1 && before[shard] == digests }.keys.sorted()
    }

    /// Whether the status should be read a second time.
    var mayDiffer: Bool { digests.values.contains { Set($0.values).count > 1 } }

    /// The digests of each shard's members, by node.
    private var digests: [Int: [String: UInt64]] {
        var digests: [Int: [String: UInt64]] = [:]
        for node in nodes {
            guard let status = try? node.answer.get() else { continue }
            for shard in status.shards where shard.state == .serving {
                digests[shard.shard, default: [:]][node.name] = shard.digest
            }
        }
        return digests
    }

    static func refusal(_ status: GetStatusResponse) -> String {
        "its newest shard map is refused, correct it: \(status.mapError.onOneLine)"
    }
}
