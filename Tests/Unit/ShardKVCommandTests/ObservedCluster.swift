import KVMetadata
import KVNode
import KVShardMap
import KVStatus
import KVWire
import ShardKVServer

/// Nodes n1, n2, … that all serve shard 1, and what a test lets them observe of each other.
struct ObservedCluster {
    let map: ShardMap
    /// By node.
    var statuses: [String: GetStatusResponse] = [:]

    init(nodes count: Int) throws {
        let names = (1...count).map { "n\($0)" }
        map = try ShardMap.of(hosts: names.map { _ in "127.0.0.1" }, shards: [Array(1...count)])
        for name in names {
            statuses[name] = GetStatusResponse(
                node: name,
                shards: [ShardStatus(shard: 1, state: .serving)],
                peers: names.filter { $0 != name }.map { PeerStatus(node: $0, isReached: true, isHeard: true) }
            )
        }
    }

    /// What the command gets. A node without a status does not answer it.
    var status: ClusterStatus {
        let nodes = map.nodeNames.map { name in
            ClusterStatus.Node(
                name: name,
                address: "",
                answer: statuses[name].map { .success($0) } ?? .failure(.init("no answer"))
            )
        }
        return ClusterStatus(map: map, nodes: nodes)
    }

    var lines: [String] { status.problems.map(\.text) }

    mutating func observe(_ peer: String, at node: String, _ change: (inout PeerStatus) -> Void) {
        guard let index = statuses[node]?.peers.firstIndex(where: { $0.node == peer }) else { return }
        change(&statuses[node]!.peers[index])
    }

    /// The connections that these nodes open to those fail.
    mutating func block(_ callers: [String], to targets: [String]) {
        for caller in callers {
            for target in targets {
                observe(target, at: caller) { ($0.isReached, $0.isLost, $0.isDown) = (false, true, true) }
                observe(caller, at: target) { $0.isHeard = false }
            }
        }
    }

    mutating func cut(_ side: [String], from other: [String]) {
        block(side, to: other)
        block(other, to: side)
    }

    /// Nobody gets an answer from it any more.
    mutating func silence(_ node: String, hasEnded: Bool = false) {
        cut([node], from: map.nodeNames)
        for other in map.nodeNames { observe(node, at: other) { $0.hasEnded = hasEnded } }
        statuses[node] = nil
    }

    /// All nodes know a view of shard 1 with these members.
    mutating func setMembers(_ names: [String]) {
        for node in map.nodeNames {
            statuses[node]?.shards[0].view = 1
            statuses[node]?.shards[0].members = names.map {
                View.Member(node: $0, address: "", port: 0, incarnation: 1)
            }
        }
    }

    /// The node has no copy of shard 1, and has waited for these nodes for some time.
    mutating func wait(_ node: String, for others: [String]) {
        statuses[node]?.shards = [ShardStatus(shard: 1, state: .waiting, awaited: others)]
        statuses[node]?.problems = [Problem.shardsWait([1], at: node, for: others).report]
    }
}

extension ShardMap {
    /// The nodes n1, n2, … on these hosts and in these zones. Each list of `shards` has the node numbers of one shard.
    static func of(hosts: [String], zones: [String] = [], shards: [[Int]]) throws -> ShardMap {
        let nodes = hosts.enumerated().map { index, host in
            let zone = zones.isEmpty ? "" : #", "zone": "\#(zones[index])""#
            return #""n\#(index + 1)": {"address": "\#(host)", "port": \#(9001 + index)\#(zone)}"#
        }
        let lists = shards.enumerated().map { index, numbers in "\"\(index + 1)\": \(numbers.map { "n\($0)" })" }
        let json = """
            {"numShards": \(shards.count), "nodes": {\(nodes.joined(separator: ","))},
             "shards": {\(lists.joined(separator: ","))}}
            """
        return try ShardMap(json: Array(json.utf8))
    }
}
