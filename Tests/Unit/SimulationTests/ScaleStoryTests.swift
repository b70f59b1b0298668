import KVCore
import KVRegistry
import KVSharding
import KVWire
import Simulation
import Testing

/// The work of membership follows partners and changes, not shards and nodes.
@Suite struct ScaleStoryTests {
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

    @Test func twentySevenNodesSurviveADeathUnderLoad() {
        var scenario = Scenario(seed: 1, plannedNodes: 27)
        scenario.keepOnly(.death)
        let report = SimulatedHistory(scenario).run()
        #expect(report.findings.isEmpty, "\(report.findings)")
        #expect(report.faults[.death] == 1 && report.checks[.progress] != nil)
    }
}
