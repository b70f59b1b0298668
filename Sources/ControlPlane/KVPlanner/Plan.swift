import KVCore
package import KVMetadata
package import KVShardMap
import KVWire

/// The planner's result: the next shard map, its replica moves, and the reasons that prevent further moves.
package struct Plan: Sendable, Equatable {
    /// A change to one replica. `from` is nil if the replica is added, and `to` is nil if it is removed.
    package struct Move: Sendable, Hashable {
        package let shard: Int
        package let from: String?
        package let to: String?
    }

    package enum Reason: Sendable, Hashable {
        case firstMapWaits(present: Int, wanted: Int)
        case paused
        /// These nodes do not answer, but are not replaced yet: the policy's delay has not passed, or they are still
        /// in-sync replicas of a shard that is being served.
        case silent(nodes: [String])
        /// These nodes do not answer, and the other nodes are too few to take their replicas.
        case noSpare(nodes: [String], others: Int)
        case returned(nodes: [String])
        /// These nodes answer but cannot hold their shards. The delay before they are replaced has not yet passed.
        /// `isRemovable` says whether the other nodes are enough for all replicas.
        case stalled(nodes: [String], isRemovable: Bool)
        case diskFailed(nodes: [String])
        /// These nodes are still running, although an operator has removed them.
        case removedRuns(nodes: [String])
        case tooManySilent(nodes: [String], of: Int)
        case noLiveMember(shards: [Int])
        case noTarget(shards: [Int])
        case full(nodes: [String])
        case notWhole(shards: [Int])
    }

    /// The next shard map, or nil if the current one stays.
    package var map: ShardMap?
    /// The moves that the next map makes.
    package var moves: [Move] = []
    /// The moves that are postponed until their target nodes have fewer copies in progress.
    package var laterMoves: [Move] = []
    package var reasons: [Reason] = []

    /// What the next map changes, for a log: `n6 joins; 12 replicas move: 12 to n6, 6 from n1, 6 from n2`.
    package func summary(after previous: ShardMap?) -> String {
        guard let map else { return "nothing changes" }
        guard let previous else { return "the first one, with \(ShardMapReport(map).summary)" }
        var parts = map.nodeNames.compactMap { name -> String? in
            guard let address = previous.nodes[name] else { return "\(name) joins" }
            return address == map.nodes[name] ? nil : "\(name) is at \(map.nodes[name]!) now"
        }
        parts += previous.nodeNames.filter { map.nodes[$0] == nil }.map { "\($0) is out" }
        if !moves.isEmpty { parts.append(Self.summary(of: moves)) }
        let isReordered = map.shards.contains { map.members(of: $0) != previous.members(of: $0) }
        if moves.isEmpty, isReordered { parts.append("primaries are rebalanced") }
        return parts.isEmpty ? "zones or the minimum of in-sync replicas change" : parts.joined(separator: "; ")
    }

    /// Summarises moves in one line, such as `12 replicas move: 12 to n6, 6 from n1, 6 from n2`.
    package static func summary(of moves: [Move]) -> String {
        func counts(_ names: [String], _ word: String) -> [String] {
            let counts = names.reduce(into: [:]) { $0[$1, default: 0] += 1 }
            return counts.sorted { NaturalOrder.precedes($0.key, $1.key) }.map { "\($1) \(word) \($0)" }
        }
        let parts = counts(moves.compactMap(\.to), "to") + counts(moves.compactMap(\.from), "from")
        return "\(moves.count) replica\(moves.count == 1 ? " moves" : "s move"): \(parts.joined(separator: ", "))"
    }
}

extension Plan.Reason {
    /// Describes the obstacle for an operator. The remedy is empty if there is nothing to do but wait.
    package func words(_ policy: ClusterPolicy) -> (summary: String, remedy: String) {
        switch self {
        case .firstMapWaits(let present, let wanted):
            ("the first shard map waits for \(wanted) nodes, and has \(present)", "start the remaining nodes")
        case .paused:
            ("the planner is paused, so no replica moves", "wait, or run shardkv policy --resume")
        case .silent(let nodes):
            (
                "the planner replaces \(nodes.listed) after \(Self.text(policy.replaceAfterMilliseconds)) without a "
                    + "response",
                "to do it now, run shardkv node remove \(nodes.quotedForShell)"
            )
        case .noSpare(let nodes, let others):
            (
                "the planner cannot replace \(nodes.listed): it needs \(policy.replicas) healthy "
                    + "nodes, and has \(others)",
                "bring \(nodes.listed) back, or start another node"
            )
        case .returned(let nodes):
            (
                "the planner gives no shards to \(nodes.listed) for \(Self.text(policy.steadyAfterMilliseconds)) "
                    + "after rejoining", ""
            )
        case .stalled(let nodes, isRemovable: false):
            ("\(nodes.listed) cannot hold all shards, and no spare node can take them", "start another node")
        case .stalled(let nodes, isRemovable: true):
            (
                "\(nodes.listed) cannot hold all shards, and the planner gives those to nodes with room after "
                    + Self.text(policy.replaceAfterMilliseconds),
                "to do it now, run shardkv node remove \(nodes.quotedForShell)"
            )
        case .diskFailed(let nodes):
            ("the planner is moving all shards off \(nodes.listed), because of a failing disk", "repair it")
        case .removedRuns(let nodes):
            (
                "\(nodes.listed) \(nodes.count == 1 ? "runs, but was" : "run, but were") removed, and will get no shards",
                "stop \(nodes.listed), or run shardkv node add \(nodes.quotedForShell)"
            )
        case .tooManySilent(let nodes, let count):
            (
                "\(nodes.count) of \(count) nodes are not responding, so the planner repairs only shards with one "
                    + "replica left",
                "bring them back, or \(Self.removalAdvice(nodes, remaining: count - nodes.count, policy))"
            )
        case .noLiveMember(let shards):
            (
                "the planner cannot move \(shards.listedShards), because no in-sync replica responds",
                "bring one of the replicas back"
            )
        case .noTarget(let shards):
            (
                "no node can take a replica of \(shards.listedShards)",
                "start another node, in a zone that has no replica of these shards"
                    + (policy.replicas > 1 ? ", or run shardkv policy --replicas \(policy.replicas - 1)" : "")
            )
        case .full(let nodes):
            (
                "more shards would fill \(nodes.listed) beyond \(Planner.Fill.limit)% of the memory",
                "start another node, or raise --max-memory"
            )
        case .notWhole(let shards):
            ("the planner waits until all replicas of \(shards.listedShards) are in sync", "")
        }
    }

    /// Advises removing nodes. The command is refused unless the remaining nodes can hold all replicas.
    static func removalAdvice(_ nodes: [String], remaining: Int, _ policy: ClusterPolicy) -> String {
        let advice = "run shardkv node remove \(nodes.quotedForShell)"
        return remaining >= policy.replicas ? advice : "once \(policy.replicas) other nodes are running, \(advice)"
    }

    private static func text(_ milliseconds: UInt64) -> String {
        if milliseconds > 0, milliseconds % 60_000 == 0 { return "\(milliseconds / 60_000) min" }
        return milliseconds % 1000 == 0 ? "\(milliseconds / 1000) s" : "\(milliseconds) ms"
    }
}
