import KVCore
import KVMetadata
import KVRegistry
import KVShardMap
import KVWire
import Simulation
import TestTiers
import Testing

/// The work of membership follows partners and changes, not shards and nodes.
@Suite(.slow) struct ScaleStoryTests {
    private func names(_ numbers: some Sequence<Int>) -> [String] { numbers.map { "n\($0)" } }

    @Test func aDeathAndAReturnTakeFewWritesOfTheRegistry() throws {
        let owners = (0..<96).map { shard in names((0..<3).map { 1 + (shard + $0) % 3 }) }
        let (cluster, map) = try makeCluster(owners) { $0.hasDisks = true }
        defer { cluster.stop() }
        cluster.run(milliseconds: 5000)
        let before = cluster.registry.table.revision
        cluster.crash("n3", isDark: true)
        cluster.run(milliseconds: 3000)
        #expect(!(1...96).contains { cluster.view(of: $0)?.member("n3") != nil })
        cluster.start("n3")
        cluster.run(milliseconds: 8000)
        #expect(cluster.isSettled(map) && (1...96).map { cluster.view(of: $0)?.primary?.node } == owners.map(\.first))
        #expect(cluster.registry.table.revision - before <= 14)
    }

    @Test func nodesThatShareNoShardExchangeFewHeartbeats() throws {
        let (cluster, _) = try makeCluster([names(1...3), names(4...6)], names(1...6))
        defer { cluster.stop() }
        cluster.run(milliseconds: 3000)
        var counts: [String: Int] = [:]
        cluster.network.holds = { packet in
            if packet.method == .heartbeat, !packet.isAnswer, packet.link.from == "n1" {
                counts[packet.link.to, default: 0] += 1
            }
            return false
        }
        cluster.run(milliseconds: 10_000)
        #expect(names(2...3).allSatisfy { counts[$0, default: 0] >= 35 }, "\(counts)")
        #expect(names(4...6).allSatisfy { (4...5).contains(counts[$0, default: 0]) }, "\(counts)")
    }

    /// R8: n1 and n2 blame each other. Only the nodes that share no shard with them can tell which one is at fault.
    @Test(arguments: ["n1", "n2"]) func aNodeWithoutTheShardHelpsToFindTheFaultyMember(sick: String) throws {
        let (cluster, _) = try makeCluster([["n1", "n2"], ["n3", "n4"]], names(1...4))
        defer { cluster.stop() }
        cluster.run(milliseconds: 4200)
        cluster.network.refused = Set(names(1...4).filter { $0 != sick }.map { Link($0, sick) })
        cluster.run(milliseconds: 3000)
        #expect(cluster.view(of: 1)?.members.map(\.node) == ["n1", "n2"].filter { $0 != sick })
    }

    /// Counts the requests and answers between nodes. The planner places 81 shards, and each node
    /// gets the same load: 16 Sets at once, ten times a second.
    private func messagesForASet(nodeCount: Int) throws -> (all: Double, withoutHeartbeats: Double) {
        let (cluster, nodes) = (SimulatedCluster(seed: 1, shardCount: 81, isLogging: false), names(1...nodeCount))
        defer { cluster.stop() }
        cluster.hasDisks = true
        cluster.network.conditions.delayMilliseconds = 1...1
        cluster.setPolicy(ClusterPolicy(nodeCount: nodeCount, shardCount: 81, replicas: 3))
        nodes.forEach(cluster.start)
        try #require(cluster.run(atMost: 20_000) { cluster.map.map(cluster.isSettled) ?? false })
        cluster.run(milliseconds: 4000)
        let keys = Dictionary(grouping: (0..<3000).map { Array("key\($0)".utf8) }) {
            cluster.view(of: cluster.shard(of: $0))?.primary?.node
        }
        var (messages, heartbeats, sets) = (0, 0, 0)
        cluster.network.holds = { packet in
            if packet.link.from != "client", packet.link.to != "client" { messages += 1 }
            if packet.method == .heartbeat { heartbeats += 1 }
            return false
        }
        for _ in 0..<20 {
            for node in nodes {
                for key in try #require(keys[node]).prefix(16) {
                    cluster.send(SetRequest(key: key, value: [1]), from: "client", to: node, timeoutMilliseconds: 100) {
                        if case .success = $0 { sets += 1 }
                    }
                }
            }
            cluster.run(milliseconds: 100)
        }
        #expect(sets == 20 * 16 * nodeCount)
        return (Double(messages) / Double(sets), Double(messages - heartbeats) / Double(sets))
    }

    @Test func twentySevenNodesReplicateASetWithAsFewMessagesAsNine() throws {
        let (nine, many) = (try messagesForASet(nodeCount: 9), try messagesForASet(nodeCount: 27))
        print("messages for a Set: \(nine) at 9 nodes, \(many) at 27")
        #expect(many.withoutHeartbeats <= 1.05 * nine.withoutHeartbeats)
    }

    @Test func twentySevenNodesSurviveADeathUnderLoad() {
        var scenario = Scenario(seed: 1, plannedNodes: 27)
        scenario.keepOnly(.death)
        let report = SimulatedHistory(scenario).run()
        #expect(report.findings.isEmpty, "\(report.findings)")
        #expect(report.faults[.death] == 1 && report.checks[.progress] != nil)
    }
}
