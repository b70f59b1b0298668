import KVMembership
import KVMetadata
import KVNode
import KVShardMap
import KVWire
import Simulation
import Testing

/// Schedules that random histories seldom draw. In each, n2 answers with an old value only if one rule is left out.
@Suite struct LeaseStoryTests {
    private func cluster(_ owners: [String], _ nodes: [String], without rule: Ablation?) throws
        -> SimulatedCluster
    {
        let (cluster, _) = try makeCluster([owners], nodes) {
            $0.ablations = rule.map { [$0] } ?? []
            $0.network.conditions.delayMilliseconds = 1...2
        }
        #expect(cluster.set("key", "old", on: "n1") == "done")
        cluster.run(milliseconds: 2000)
        return cluster
    }

    private func cutOffN2(_ cluster: SimulatedCluster) {
        cluster.registry.cutOff = ["n2"]
        for link in [Link("n1", "n2"), Link("n2", "n1")] { cluster.cut(link, holds: false) }
    }

    private func isN2Stale(_ cluster: SimulatedCluster, afterViews count: Int) -> Bool {
        let views = cluster.viewCount + count
        #expect(cluster.run(atMost: 5000) { cluster.viewCount >= views })
        cluster.run(milliseconds: 50)
        #expect(cluster.set("key", "new", on: "n1") == "done")
        return cluster.get("key", on: "n2") == "old"
    }

    /// R7
    @Test(arguments: [nil, Ablation.lease]) func aDroppedReplicaHasNoLease(without rule: Ablation?) throws {
        let cluster = try cluster(["n1", "n2"], ["n1", "n2"], without: rule)
        cutOffN2(cluster)
        #expect(isN2Stale(cluster, afterViews: 1) == (rule != nil))
    }

    /// R7
    @Test(arguments: [nil, Ablation.sentAt]) func aLateGrantIsShorter(without rule: Ablation?) throws {
        let cluster = try cluster(["n1", "n2"], ["n1", "n2"], without: rule)
        cluster.network.slow[Link("n1", "n2")] = 400...400
        cluster.run(milliseconds: 260)
        cutOffN2(cluster)
        #expect(isN2Stale(cluster, afterViews: 1) == (rule != nil))
    }

    /// R8, S9: n3 must not drop n2 while n2 has a lease that needs no grant of n3.
    @Test func aNodeBecomesNoMemberBeforeAllKnowOfIt() throws {
        let cluster = try cluster(["n1", "n2"], ["n1", "n2", "n3"], without: nil)
        cluster.network.refused = [Link("n2", "n3")]
        cluster.run(milliseconds: 1100)
        cutOffN2(cluster)
        cluster.network.refused.insert(Link("n3", "n2"))
        cluster.publish(try makeMap([["n1", "n2", "n3"]]))
        #expect(cluster.run(atMost: 5000) { cluster.view(of: 1)?.member("n3") != nil })
        #expect(cluster.view(of: 1)?.member("n2") == nil && !isN2Stale(cluster, afterViews: 0))
    }

    /// S6: the registry is away, so the others cannot know whether they have dropped n1, and grant it nothing.
    @Test func aPrimaryWithoutALeaseServesPages() throws {
        let story = try Story(["n1", "n2", "n3"])
        let cluster = story.cluster
        #expect(cluster.set("key", "old", on: "n1") == "done")
        cluster.network.holds = { $0.method == .heartbeat && $0.link.from == "n1" && !$0.isAnswer }
        cluster.registry.cutOff = nil
        cluster.run(milliseconds: 3000)
        #expect(cluster.processes["n1"]?.node.hasLease(1) == false && story.members.first == "n1")
        for name in ["n1", "n2"] {
            #expect(story.ask(ScanRequest(), name).response?.items.map(\.key) == [Array("key".utf8)], story.log)
        }
        #expect(story.ask(GetShardContentsRequest(shard: 1), "n1").response?.values.count == 1)
    }

    /// S6: n1 does not know that it was replaced, and lacks a key.
    @Test(arguments: [nil, Ablation.emptyEntry]) func aReplacedPrimaryServesNoPage(without rule: Ablation?) throws {
        let story = try Story(["n1", "n2", "n3"], without: rule)
        story.isolate("n1")
        #expect(story.cluster.run(atMost: 20_000) { !story.members.contains("n1") })
        #expect(story.cluster.set("key", "new", on: "n2") == "done")
        let page = story.ask(ScanRequest(), "n1")
        let contents = story.ask(GetShardContentsRequest(shard: 1), "n1")
        story.cluster.run(milliseconds: 2000)
        #expect((page.response != nil) == (rule != nil) && (contents.response != nil) == (rule != nil))
    }

    /// R9: n1 does not hear that n2 joins, and goes on alone for a while.
    @Test func aCopyComesFromAMemberThatKnowsOfIt() throws {
        let cluster = try cluster(["n1"], ["n1", "n2"], without: nil)
        cluster.registry.cutOff = ["n1"]
        cluster.network.holds = { $0.isAnswer && $0.link.to == "n1" }
        let map = try makeMap([["n1", "n2"]])
        cluster.publish(map)
        cluster.run(milliseconds: 200)
        #expect(cluster.set("key", "new", on: "n1") == "done")
        cluster.registry.cutOff = []
        cluster.publish(map)
        cluster.release()
        #expect(cluster.run(atMost: 5000) { cluster.isSettled(map) })
        cluster.run(milliseconds: 1000)
        #expect(cluster.get("key", on: "n2") == "new")
    }
}
