import KVCore
import KVSharding
import KVWire

/// Describes problems, each with the command that helps.
///
/// All nodes describe a problem in the same words, so that the cluster's status lists it once. A line about shards
/// begins with their numbers (`shards 1, 4: …`), and the status merges those lists.
extension ReplicationCoordinator {
    /// How long a loss is reported.
    private static let lossMilliseconds: UInt64 = 24 * 3600 * 1000
    /// How long a loss counts as a problem, so that the cluster is not ready.
    private static let freshLossMilliseconds: UInt64 = 600_000
    /// A greater difference between clocks is reported.
    static let clockMilliseconds: Int64 = 2000

    /// Past events, which are reported for a day.
    var notices: [String] { lossLines(within: Self.lossMilliseconds) }

    private func lossLines(within milliseconds: UInt64) -> [String] {
        var shards: [RecordLoss: [Int]] = [:]
        for replica in replicas {
            guard let loss = replica.view?.loss,
                wall.milliseconds(since: WallTime(milliseconds: loss.wallMilliseconds)) <= milliseconds
            else {
                continue
            }
            shards[RecordLoss(nodes: loss.nodes, disks: loss.disks), default: []].append(replica.shard)
        }
        return shards.sorted { $0.value[0] < $1.value[0] }.map { loss, numbers in
            let isAvoidable = loss.disks.isEmpty && !loss.nodes.contains(where: hasDisk)
            return "\(Self.list(numbers)): \(loss.text)"
                + (isAvoidable ? "; servers with --data-dir keep them on disks" : "")
        }
    }

    /// The worst first.
    var problems: [String] {
        var problems = waitingProblems + minimumProblems
        if isReplaced { problems.append("another process runs as \(node): end one of the two") }
        let others = peers.filter { map?.nodes[$0.name] != nil }
        for peer in others where peer.isReported {
            let shards = replicas.count { map?.members(of: $0.shard).contains(peer.name) == true }
            if shards > 0 { problems.append(ClusterProblem.silent(peer.name, shards: shards)) }
        }
        return lossLines(within: Self.freshLossMilliseconds) + problems + clockProblems
    }

    /// Shards that wait for other nodes. Those may be healthy, so only the cluster's status advises `shardkv recover`.
    private var waitingProblems: [String] {
        var shards: [[String]: [Int]] = [:]
        for replica in replicas {
            let awaited = awaited(replica)
            guard !awaited.isEmpty, now > replica.learnedAt + times.isolation else { continue }
            shards[awaited, default: []].append(replica.shard)
        }
        return shards.sorted { $0.value[0] < $1.value[0] }.map { names, numbers in
            "\(Self.list(numbers)): \(ClusterProblem.waiting(node, for: names))"
        }
    }

    static func tooFewMembers(_ view: ShardView) -> String {
        "writes are refused, since they need \(view.minMembers) members, not \(view.members.count)"
    }

    /// Only the primary reports this, because another node may have an old view.
    private var minimumProblems: [String] {
        var shards: [String: [Int]] = [:]
        for replica in replicas where isPrimary(replica) {
            guard let view = replica.view, view.hasTooFewMembers else { continue }
            shards[Self.tooFewMembers(view), default: []].append(replica.shard)
        }
        return shards.sorted { $0.value[0] < $1.value[0] }.map { text, numbers in
            "\(Self.list(numbers)): \(text): start or replace the missing nodes, or lower minMembers in the shard map"
        }
    }

    /// The clock that differs from most others is the wrong one. With two nodes, that cannot be decided.
    private var clockProblems: [String] {
        let others = peers.filter { map?.nodes[$0.name] != nil && $0.contactAt > .zero && !$0.isReported }
        let clocks = ([(name: node, ahead: Int64(0))] + others.map { ($0.name, $0.clockAhead) }).sorted {
            $0.ahead < $1.ahead
        }
        let usual = clocks[clocks.count / 2].ahead
        let wrong = clocks.filter { ($0.ahead - usual).magnitude > UInt64(Self.clockMilliseconds) }.map(\.name)
        if wrong.isEmpty { return [] }
        let limit = "by more than \(Self.clockMilliseconds / 1000) s"
        if clocks.count == 2 {
            let names = clocks.map(\.name).sorted().joined(separator: " and ")
            return ["the clocks of \(names) differ \(limit): set them (NTP)"]
        }
        return wrong.sorted().map { "the clock of \($0) differs from the other nodes' \(limit): set it (NTP)" }
    }

    /// Lists all shards, because the status merges such lists.
    private static func list(_ shards: [Int]) -> String {
        "shard\(shards.count == 1 ? "" : "s") \(shards.sorted().map(String.init).joined(separator: ", "))"
    }
}

/// Problems that a node and a client name in the same words.
package enum ClusterProblem {
    package static func waiting(_ node: String, for others: [String]) -> String {
        "\(node) waits for \(others.listed): check the network between them"
    }

    /// - Parameter shards: how many the map gives to the node.
    package static func silent(_ node: String, shards: Int) -> String {
        "\(node) does not answer, and \(shards) shard\(shards == 1 ? " lacks" : "s lack") a replica: "
            + "start it, or replace it: shardkv shardmap replace \(node) NEW --address HOST:PORT"
    }
}
