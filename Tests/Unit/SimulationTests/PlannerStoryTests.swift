import KVCore
import KVMembership
import KVMetadata
import KVNode
import KVShardMap
import KVStatus
import KVWire
import Simulation
import TestTiers
import Testing

/// Planned clusters whose nodes are replaced after ten leases.
@Suite(.slow) struct PlannerStoryTests {
    private let names = ["n1", "n2", "n3", "n4", "n5"]

    private func makePlanned(_ configure: (SimulatedCluster) -> Void = { _ in }) throws -> (SimulatedCluster, ShardMap)
    {
        let cluster = SimulatedCluster(seed: 1, shardCount: 10)
        configure(cluster)
        var policy = ClusterPolicy(nodeCount: 5, shardCount: 10, replicas: 3)
        policy.replaceAfterMilliseconds = 10_000
        cluster.setPolicy(policy)
        for name in names { cluster.start(name) }
        try #require(cluster.bringPlannerToRest() == [])
        return (cluster, try #require(cluster.map))
    }

    /// The nodes whose planners have written maps, after the first one.
    private func writers(_ cluster: SimulatedCluster) -> [String] {
        Array(cluster.reports.filter { if case .planned = $0.event { true } else { false } }.map(\.node).dropFirst())
    }

    private func cut(_ side: [String], _ cluster: SimulatedCluster) {
        for one in side {
            for other in names where !side.contains(other) {
                cluster.cut(Link(one, other), holds: false)
                cluster.cut(Link(other, one), holds: false)
            }
        }
    }

    @Test func aDeadPlannerIsReplacedAfterTheWaitAndThenLeftAlone() throws {
        let (cluster, first) = try makePlanned()
        defer { cluster.stop() }
        let dead = first.members(of: 1)[0]
        #expect(cluster.set("k", "v", on: first.members(of: first.shard(ofKey: Array("k".utf8)))[0]) == "done")
        cluster.crash(dead, isDark: true)
        cluster.run(milliseconds: 9000)
        #expect(cluster.map == first)
        let notes = cluster.processes.values.flatMap(\.node.problems).filter { $0.kind == .plannerWaits }
        #expect(notes.map(\.summary) == ["the planner replaces \(dead) after 10 s without a response"])
        #expect(cluster.bringPlannerToRest() == [])
        let map = try #require(cluster.map)
        for name in map.members(of: map.shard(ofKey: Array("k".utf8))) { #expect(cluster.get("k", on: name) == "v") }

        // Another program has its address now: a process that never registers.
        cluster.registry.cutOff = [dead]
        cluster.start(dead)
        var calls = 0
        cluster.network.holds = { packet in
            if packet.link.to == dead { calls += 1 }
            return false
        }
        cluster.run(milliseconds: 3000)
        #expect(calls == 0)
    }

    @Test func aRestartMovesNothing() throws {
        let (cluster, first) = try makePlanned()
        defer { cluster.stop() }
        cluster.crash("n2")
        cluster.run(milliseconds: 6000)
        cluster.start("n2")
        cluster.run(milliseconds: 8000)
        #expect(cluster.bringPlannerToRest() == [] && cluster.map == first && writers(cluster) == [])
    }

    @Test func aNodeThatFlapsIsReplaced() throws {
        let (cluster, _) = try makePlanned()
        defer { cluster.stop() }
        for _ in 1...4 {
            cluster.hang("n3")
            cluster.run(milliseconds: 3500)
            cluster.resume("n3")
            cluster.run(milliseconds: 1000)
        }
        #expect(cluster.map?.shards(of: "n3") == [])
    }

    @Test func anotherPlannerStepsInForOneWithoutTheRegistry() throws {
        let (cluster, first) = try makePlanned()
        defer { cluster.stop() }
        let planner = first.members(of: 1)[0]
        cluster.registry.cutOff = [planner]
        cluster.start("n6")
        #expect(cluster.run(atMost: 20_000) { cluster.map?.shards(of: "n6").isEmpty == false })
        #expect(!writers(cluster).contains(planner))
    }

    @Test func aPlannerThatIsCutOffReplacesNoHealthyNode() throws {
        let (cluster, first) = try makePlanned()
        defer { cluster.stop() }
        let planner = first.members(of: 1)[0]
        cut([planner], cluster)
        cluster.run(milliseconds: 20_000)
        #expect(cluster.map?.nodeNames == names.filter { $0 != planner } && !writers(cluster).contains(planner))
        cluster.mendAll()
        #expect(cluster.bringPlannerToRest() == [])
    }

    @Test func aShortSilenceGetsNoAdvice() throws {
        let (cluster, first) = try makePlanned()
        defer { cluster.stop() }
        let planner = try #require(cluster.processes[first.members(of: 1)[0]]).node
        func hasAdvice() -> Bool { planner.problems.contains { $0.kind == .plannerWaits } }
        cluster.hang(first.members(of: 1)[1])
        #expect(!cluster.run(atMost: 1700, until: hasAdvice))
        #expect(cluster.run(atMost: 2000, until: hasAdvice))
    }

    @Test func aFullNodeGetsNoShardsUntilItHasRoom() throws {
        let (cluster, first) = try makePlanned()
        defer { cluster.stop() }
        for index in 0..<40 {
            let primary = first.members(of: first.shard(ofKey: Array("k\(index)".utf8)))[0]
            #expect(cluster.set("k\(index)", String(repeating: "v", count: 20_000), on: primary) == "done")
        }
        cluster.memoryLimits["n6"] = 20_000
        cluster.start("n6")
        cluster.run(milliseconds: 5000)
        let notes = cluster.processes.values.flatMap(\.node.problems).filter { $0.kind == .plannerWaits }
        #expect(cluster.map?.shards(of: "n6") == [] && notes.contains { $0.summary.contains("would fill n6") })
        cluster.crash("n6")
        cluster.memoryLimits = [:]
        cluster.start("n6")
        #expect(cluster.bringPlannerToRest() == [])
    }

    @Test func twoLargeShardsAreCopiedAtATime() throws {
        let owners = Array(repeating: ["n1"], count: 6)
        let (cluster, _) = try makeCluster(owners) { $0.maxCopyPageBytes = 1 }
        defer { cluster.stop() }
        for index in 0..<120 { #expect(cluster.set("k\(index)", "v", on: "n1") == "done") }
        var asked: Set<Int> = []
        cluster.network.holds = { packet in
            guard let request = packet.request as? GetShardContentsRequest, !request.pageToken.isEmpty else {
                return false
            }
            asked.insert(request.shard)
            return true
        }
        let next = try makeMap(owners.map { $0 + ["n3"] })
        cluster.publish(next)
        cluster.run(milliseconds: 2000)
        #expect(asked.count == 2)
        cluster.release()
        #expect(cluster.run(atMost: 20_000) { cluster.isSettled(next) })
    }
}
