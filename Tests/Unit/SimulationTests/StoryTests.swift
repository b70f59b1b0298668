import KVCore
import KVMembership
import KVMetadata
import KVNode
import KVWire
import Simulation
import Testing

/// What becomes of a shard's replicas, told one event after the other.
@Suite struct StoryTests {
    @Test func aValueIsReadFromEveryReplica() throws {
        let (cluster, _) = try makeCluster([["n1", "n2", "n3"]])
        #expect(cluster.set("key", "value", on: "n2") == "done")
        for name in ["n1", "n2", "n3"] { #expect(cluster.get("key", on: name) == "value") }
    }

    @Test(arguments: ["n1", "n2", "n3"]) func writesGoOnAfterACrash(of victim: String) throws {
        let (cluster, _) = try makeCluster([["n1", "n2", "n3"]])
        #expect(cluster.set("key", "value", on: "n1") == "done")
        cluster.crash(victim)
        let survivors = ["n1", "n2", "n3"].filter { $0 != victim }
        #expect(cluster.set("other", "value", on: survivors[0]) == "done", "\(cluster.events.joined(separator: "\n"))")
        for name in survivors { #expect(cluster.get("key", on: name) == "value") }
        cluster.start(victim)
        cluster.run(milliseconds: 5000)
        #expect(cluster.get("other", on: victim) == "value", "\(cluster.events.joined(separator: "\n"))")
    }

    @Test func aShardMovesWithItsRecords() throws {
        let (cluster, _) = try makeCluster([["n1"]], ["n1", "n2", "n3"])
        #expect(cluster.set("key", "value", on: "n1") == "done")
        let next = try makeMap([["n2", "n3"]])
        cluster.publish(next)
        #expect(cluster.run(atMost: 3000) { cluster.isSettled(next) }, "\(cluster.events.joined(separator: "\n"))")
        #expect(cluster.get("key", on: "n3") == "value")
    }

    @Test func aReplicaThatIsLostWithItsProcessIsReplacedOnOneMachine() throws {
        let (cluster, _) = try makeCluster([["n1"]], ["n1", "n2"], isLocal: true)
        #expect(cluster.set("key", "value", on: "n1") == "done")
        cluster.crash("n1")
        cluster.publish(try makeMap([["n2"]]))
        cluster.run(milliseconds: 2000)
        #expect(cluster.get("key", on: "n2") == "nothing", "\(cluster.events.joined(separator: "\n"))")
        #expect(cluster.set("key", "value", on: "n2") == "done")
    }

    /// R7: n1's first process has granted nothing for long, so it may drop n2 at any moment.
    @Test(arguments: [false, true]) func aSecondProcessGrantsNothingForTheFirst(isRuleOff: Bool) throws {
        let (cluster, _) = try makeCluster([["n1", "n2"]], ["n1", "n2"]) { $0.ablations = isRuleOff ? [.twins] : [] }
        #expect(cluster.set("key", "old", on: "n1") == "done")
        cluster.run(milliseconds: 1000)
        cluster.registry.cutOff = ["n2"]
        cluster.startTwin("n1", callers: ["client"])
        cluster.run(milliseconds: 1200)
        cluster.cut(Link("n1", "n2"), holds: false)
        #expect((cluster.get("key", on: "n2") == "old") == isRuleOff, "\(cluster.events.joined(separator: "\n"))")
    }

    /// S7: n2 needs the tail of n3's second process, which is joining, but reaches only the first.
    @Test(arguments: [false, true]) func aReplacedProcessDoesNotBlockATakeover(isRuleOff: Bool) throws {
        let (cluster, _) = try makeCluster([["n1", "n2", "n3"]]) { $0.ablations = isRuleOff ? [.twins] : [] }
        cluster.run(milliseconds: 5000)
        cluster.startTwin("n3", callers: ["n1", "n2"])
        #expect(cluster.run(atMost: 1000) { cluster.view(of: 1)?.joining.isEmpty == false })
        cluster.crash("n1", isDark: true)
        #expect(cluster.run(atMost: 25_000) { cluster.view(of: 1)?.members.map(\.node) == ["n2"] })
        let isDropped = cluster.run(atMost: 10_000) { cluster.view(of: 1)?.joining == [] }
        #expect(isDropped != isRuleOff, "\(cluster.events.joined(separator: "\n"))")
    }

    /// R1
    @Test(arguments: [nil, Ablation.membership]) func aStrangerCallsNoMethodForServers(without rule: Ablation?) throws {
        let story = try Story(["n1"], without: rule)
        #expect((story.ask(GetCommitsRequest(), "n1").response == nil) == (rule == nil))
    }

    @Test func nodesThatAllEndDoNotWaitForEachOther() throws {
        let (cluster, _) = try makeCluster([["n1", "n2"], ["n2", "n1"]], ["n1", "n2"])
        let nodes = ["n1", "n2"].map { cluster.processes[$0]!.node }
        for node in nodes { node.beginDraining() }
        #expect(cluster.run(atMost: 1000) { !nodes.contains(where: \.isHandoverPending) })
    }

    @Test func aBriefSilenceDoesNotEndAHandover() throws {
        let (cluster, _) = try makeCluster([["n1", "n2"]], ["n1", "n2"])
        let node = cluster.processes["n1"]!.node
        cluster.run(milliseconds: 3000)
        cluster.registry.cutOff = ["n1", "n2"]
        cluster.network.holds = { $0.method == .heartbeat }
        try #require(cluster.run(atMost: 3000) { node.lastHeldShards == [1] })
        node.beginDraining()
        #expect(node.isHandoverPending)
        #expect(cluster.run(atMost: 3000) { !node.isHandoverPending }, "nobody waits for a lost node")
    }

    /// n2 is in sync before it has answered its first heartbeat.
    @Test func aNodeThatEndsHandsOverToOneThatHasJustStarted() throws {
        let (cluster, _) = try makeCluster([["n1"]], ["n1", "n2"]) {
            $0.network.holds = { $0.method == .heartbeat && !$0.isAnswer && $0.link.to == "n2" }
        }
        var members: [String] { cluster.view(of: 1)?.members.map(\.node) ?? [] }
        cluster.publish(try makeMap([["n1", "n2"]]))
        try #require(cluster.run(atMost: 1000) { members == ["n1", "n2"] })
        let node = cluster.processes["n1"]!.node
        node.beginDraining()
        #expect(node.isHandoverPending)
        cluster.release()
        #expect(cluster.run(atMost: 3000) { !node.isHandoverPending } && members == ["n2"])
    }

    /// R12: by the backup, n1 alone had the shard, and has lost it.
    @Test(arguments: [false, true]) func anOldRegistryBeginsNoShardEmpty(isRuleOff: Bool) throws {
        let (cluster, _) = try makeCluster([["n1"]], ["n1", "n2"]) { $0.ablations = isRuleOff ? [.admission] : [] }
        let backup = cluster.registry.table
        let next = try makeMap([["n2"]])
        cluster.publish(next)
        #expect(cluster.run(atMost: 3000) { cluster.isSettled(next) })
        cluster.crash("n1")
        #expect(cluster.restoreRegistry(backup))
        cluster.start("n1")
        cluster.run(milliseconds: 3000)
        #expect(cluster.losses.isEmpty == !isRuleOff)
    }

    /// S7: n1 learns that it has handed over from a later view than that in which n2 asks it.
    @Test func aPrimaryThatMissesAViewStillLeaves() throws {
        let (cluster, _) = try makeCluster([["n1"]])
        for owners in [["n1", "n2"], ["n1", "n2", "n3"]] {
            cluster.publish(try makeMap([owners]))
            cluster.run(milliseconds: 2000)
        }
        for name in ["n2", "n3"] { cluster.cut(Link(name, "n1"), holds: true) }
        cluster.registry.delayMilliseconds = 10...10
        let map = try makeMap([["n2"]])
        cluster.publish(map)
        cluster.registry.cutOff = ["n3"]
        cluster.run(milliseconds: 15)
        // n1 hands over, and the registry's answer is late.
        cluster.registry.delayMilliseconds = 300...300
        cluster.run(milliseconds: 10)
        // The others hear of it at once, and n3 leaves.
        (cluster.registry.delayMilliseconds, cluster.registry.cutOff) = (10...10, ["n1"])
        cluster.publish(map)
        let views = cluster.viewCount
        #expect(cluster.run(atMost: 200) { cluster.viewCount > views })
        cluster.registry.cutOff = []
        cluster.run(milliseconds: 20)
        cluster.mendAll()
        #expect(cluster.run(atMost: 5000) { cluster.isSettled(map) })
    }

    @Test func aNodeThatLeftByPlanJoinsAgainWithoutAPause() throws {
        let (old, new) = (["n1", "n2", "n3"], ["n4"])
        let (cluster, _) = try makeCluster(Array(repeating: old, count: 8), old + new)
        cluster.registry.delayMilliseconds = 0...8
        for round in 0..<4 {
            let map = try makeMap(Array(repeating: round % 2 == 0 ? new : old, count: 8))
            cluster.publish(map)
            try #require(cluster.run(atMost: 900) { cluster.isSettled(map) }, "round \(round)")
        }
    }

    /// S5: a client's first attempt waits at a node that hangs, while its retry succeeds at another one.
    @Test func aLateAttemptDoesNotTakeEffectAgain() throws {
        let story = try Story(["n1", "n2"])
        let request = story.request("key", "once")
        story.cluster.hang("n2")
        let first = story.ask(request, "n2")
        #expect(story.cluster.write(request, on: "n1") == "done" && story.cluster.delete("key", on: "n1") == "done")
        story.cluster.resume("n2")
        story.cluster.run(milliseconds: 1000)
        #expect(first.result != nil && story.cluster.get("key", on: "n1") == "nothing")
    }

    /// S5: the same, where the late attempt meets a primary that has been replaced.
    @Test func aLateConditionalAttemptDoesNotTakeEffectAgain() throws {
        let story = try Story(["n1", "n2"])
        let cluster = story.cluster
        var request = story.request("key", "once")
        request.condition = .absent
        cluster.hang("n1")
        story.ask(request, "n1")
        story.waitForMembers(["n2"])
        #expect(cluster.write(request, on: "n2") == "done" && cluster.delete("key", on: "n2") == "done")
        cluster.resume("n1")
        cluster.run(milliseconds: 3000)
        for name in ["n1", "n2"] { #expect(cluster.get("key", on: name) == "nothing") }
    }
}
