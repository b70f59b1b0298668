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

/// Which nodes stay members of a shard, and which one is its primary.
@Suite(.slow) struct ViewStoryTests {
    /// The primary first, by the newest view that a node knows.
    private func members(_ cluster: SimulatedCluster, of shard: Int = 1) -> [String] {
        let shards = cluster.processes.values.flatMap { $0.node.status(now: .zero).shards }.filter { $0.shard == shard }
        return shards.max { $0.view < $1.view }?.members.map(\.node) ?? []
    }

    /// R8: the primary stands still while a write is on its way to the other replica.
    @Test(arguments: [550, 650] as [UInt64]) func aPauseOfThePrimaryDropsNobody(milliseconds: UInt64) throws {
        let (cluster, _) = try makeCluster([["n1", "n2"]], ["n1", "n2"]) {
            $0.network.conditions.delayMilliseconds = 1...2
        }
        cluster.run(milliseconds: 5000)
        let views = cluster.viewCount
        cluster.network.slow[Link("n1", "n2")] = 20...20
        cluster.send(SetRequest(key: [1], value: [1]), from: "client", to: "n1", timeoutMilliseconds: 3000) { _ in }
        cluster.run(milliseconds: 10)
        cluster.hang("n1")
        // A process that goes on meets its timers before the answers that have arrived.
        cluster.cut(Link("n2", "n1"), holds: true)
        cluster.run(milliseconds: milliseconds)
        cluster.resume("n1")
        cluster.mendAll()
        cluster.run(milliseconds: 3000)
        #expect(cluster.viewCount == views, "\(cluster.events.joined(separator: "\n"))")
        #expect(members(cluster) == ["n1", "n2"])
    }

    @Test func primariesAreSpreadAsTheMapListsThem() throws {
        let orders = [["n1", "n2", "n3"], ["n2", "n3", "n1"], ["n3", "n2", "n1"]]
        let owners = (0..<18).map { orders[$0 % 3] }
        let (cluster, map) = try makeCluster(owners, ["n1", "n2", "n3"])
        func expectSpread(without away: String? = nil) {
            for round in 0..<25 {
                #expect(cluster.set("key\(round)", "value", on: "n2") == "done")
                cluster.run(milliseconds: 200)
            }
            #expect(map.shards.map { members(cluster, of: $0).first } == owners.map { $0.first { $0 != away } })
        }
        expectSpread()
        cluster.crash("n3")
        cluster.run(milliseconds: 1500)
        expectSpread(without: "n3")
        cluster.start("n3")
        #expect(cluster.run(atMost: 5000) { cluster.isSettled(map) })
        expectSpread()
    }

    /// R8: connections fail in one direction only, and all nodes reach the registry.
    @Test(arguments: ["n1", "n2"], [true, false])
    func aNodeWithHalfANetworkGoes(sick: String, cannotDialOut: Bool) throws {
        let nodes = ["n1", "n2", "n3"]
        let (cluster, map) = try makeCluster([nodes])
        cluster.run(milliseconds: 4000)
        let (healthy, views) = (nodes.filter { $0 != sick }, cluster.viewCount)
        cluster.network.refused = Set(healthy.map { cannotDialOut ? Link(sick, $0) : Link($0, sick) })
        cluster.run(milliseconds: 2500)
        #expect(cluster.set("key", "value", on: "n3") == "done")
        cluster.run(milliseconds: 8000)
        #expect(members(cluster) == healthy && cluster.viewCount == views + 1)
        cluster.mendAll()
        #expect(cluster.run(atMost: 5000) { cluster.isSettled(map) })
    }

    /// R8: n2 notices the fault a lease later than n1, as it may if it stalls or if the losses are random.
    @Test(arguments: [nil, Ablation.wait])
    func aFaultThatShowsLateOnItsSecondLinkDropsNoHealthyNode(without rule: Ablation?) throws {
        let (cluster, _) = try makeCluster([["n1", "n2", "n3"]]) {
            $0.ablations = rule.map { [$0] } ?? []
            $0.network.conditions.delayMilliseconds = 1...2
        }
        cluster.run(milliseconds: 4000)
        cluster.registry.cutOff = ["n1", "n2"]
        cluster.network.refused = [Link("n1", "n3")]
        cluster.run(milliseconds: 1400)
        #expect(members(cluster).contains("n1") == (rule == nil))
        cluster.network.refused.insert(Link("n2", "n3"))
        cluster.registry.cutOff = []
        cluster.run(milliseconds: 3000)
        if rule == nil { #expect(members(cluster) == ["n1", "n2"]) }
    }

    /// R8: only one link of n3 is down, but its other one has lost a heartbeat. The link between n1 and n2 is as slow
    /// as stalls may make it.
    @Test func stallsDoNotOutweighALostHeartbeat() throws {
        let (cluster, _) = try makeCluster([["n1", "n2", "n3"]]) { $0.network.conditions.delayMilliseconds = 1...2 }
        cluster.run(milliseconds: 4000)
        cluster.network.slow[Link("n1", "n2")] = 220...220
        cluster.network.refused = [Link("n2", "n3")]
        cluster.run(milliseconds: 250)
        cluster.network.refused = [Link("n3", "n1")]
        // So n3 would win a race of equal groups.
        cluster.registry.cutOff = ["n1", "n2"]
        cluster.run(milliseconds: 2600)
        cluster.registry.cutOff = []
        cluster.run(milliseconds: 1000)
        #expect(members(cluster) == ["n1", "n2"])
    }

    /// R8: one link of n3 is down, and its other one loses one heartbeat in 14. At their usual rate too few are
    /// sent before the equal groups race.
    @Test func equalGroupsLookCloselyAtTheirOtherLinks() throws {
        let (cluster, _) = try makeCluster([["n1", "n2", "n3"]]) { $0.network.conditions.delayMilliseconds = 1...2 }
        cluster.run(milliseconds: 4000)
        var count = 0
        cluster.network.holds = { packet in
            guard packet.link == Link("n2", "n3"), packet.method == .heartbeat, !packet.isAnswer else { return false }
            count += 1
            return count == 14
        }
        cluster.network.refused = [Link("n3", "n1")]
        // So n3 would win that race.
        cluster.registry.cutOff = ["n1", "n2"]
        cluster.run(milliseconds: 2600)
        cluster.registry.cutOff = []
        cluster.run(milliseconds: 1000)
        #expect(members(cluster) == ["n1", "n2"])
    }

    /// R8: n5 is not in the map, and has stopped. Only n1 and n3 still call it, so only their links to it are down.
    @Test func aRemovedNodeDoesNotOutweighALostHeartbeat() throws {
        let (cluster, _) = try makeCluster([["n1", "n2", "n3"]]) { $0.network.conditions.delayMilliseconds = 1...2 }
        cluster.start("n5")
        cluster.run(milliseconds: 4000)
        cluster.network.refused = [Link("n5", "n2")]
        cluster.run(milliseconds: 6000)
        cluster.hang("n5")
        cluster.network.refused = [Link("n3", "n2")]
        cluster.run(milliseconds: 250)
        cluster.network.refused = [Link("n1", "n2")]
        cluster.registry.cutOff = ["n1", "n3"]
        cluster.run(milliseconds: 2000)
        cluster.registry.cutOff = []
        cluster.run(milliseconds: 1000)
        #expect(members(cluster) == ["n1", "n3"])
    }

    /// R8: the links of n2 return one after the other, when it has waited long enough to drop one member.
    @Test func aFaultThatEndsLateOnItsSecondLinkDropsNoHealthyNode() throws {
        let (cluster, _) = try makeCluster([["n1", "n2", "n3"]]) { $0.network.conditions.delayMilliseconds = 1...2 }
        cluster.run(milliseconds: 4000)
        cluster.registry.cutOff = ["n1", "n3"]
        cluster.network.refused = [Link("n1", "n2"), Link("n2", "n1"), Link("n3", "n2"), Link("n2", "n3")]
        cluster.run(milliseconds: 2800)
        cluster.network.refused = [Link("n1", "n2"), Link("n2", "n1")]
        cluster.run(milliseconds: 1000)
        cluster.network.refused = []
        cluster.run(milliseconds: 1000)
        #expect(members(cluster) == ["n1", "n2", "n3"])
    }

    /// R8, P3: n2 reaches the dropped end all along, and renews its grant five times a second.
    @Test(arguments: [[Link("n1", "n3")], [Link("n1", "n3"), Link("n3", "n1")]], ["n1", "n3"])
    func writesAfterABrokenLinkWaitForNoLease(links: [Link], loser: String) throws {
        let (cluster, _) = try makeCluster([["n2", "n1", "n3"]]) { $0.network.conditions.delayMilliseconds = 1...2 }
        cluster.run(milliseconds: 4000)
        cluster.network.refused = Set(links)
        cluster.registry.cutOff = ["n2", loser]
        cluster.registry.delayMilliseconds = 150...150
        #expect(cluster.run(atMost: 3000) { !members(cluster).contains(loser) })
        let start = cluster.now
        #expect(cluster.set("key", "value", on: "n2") == "done")
        #expect(cluster.now - start < 250)
    }

    /// R8: the race for a view does not end.
    @Test func theEndOfABrokenLinkGoesOnReadingWithoutTheRegistry() throws {
        let (cluster, _) = try makeCluster([["n2", "n1", "n3"]])
        #expect(cluster.set("key", "value", on: "n2") == "done")
        cluster.run(milliseconds: 4000)
        cluster.registry.cutOff = nil
        cluster.network.refused = [Link("n1", "n3")]
        cluster.run(milliseconds: 4000)
        // So n3 can answer only by its lease.
        cluster.network.refused = [Link("n3", "n1"), Link("n3", "n2")]
        #expect(cluster.get("key", on: "n3") == "value")
    }

    /// R8: the healthy nodes cannot change the view for a long time.
    @Test(arguments: [["n1", "n2"], ["n1", "n2", "n3"]])
    func aNodeThatCannotDialOutDropsNobody(nodes: [String]) throws {
        let (cluster, _) = try makeCluster([nodes], ["n1", "n2", "n3"])
        cluster.run(milliseconds: 4000)
        cluster.network.refused = [Link("n1", "n2"), Link("n1", "n3")]
        cluster.registry.cutOff = ["n2", "n3"]
        cluster.run(milliseconds: 8000)
        #expect(members(cluster).sorted() == nodes)
        cluster.registry.cutOff = []
        #expect(cluster.run(atMost: 2000) { members(cluster).sorted() == Array(nodes.dropFirst()) })
    }

    /// R10
    @Test func aLossIsToldByProcessesThatStartedLater() throws {
        let nodes = ["n1", "n2"]
        let (cluster, map) = try makeCluster([nodes], nodes)
        for names in [nodes, ["n1"], ["n2"]] {
            for name in names { cluster.crash(name) }
            for name in names { cluster.start(name) }
            #expect(cluster.run(atMost: 10_000) { cluster.isSettled(map) })
        }
        for process in cluster.processes.values {
            let problems = process.node.problems.map(\.text)
            #expect(problems.count == 1 && problems[0].hasPrefix("shard 1: restarted empty, because n1 and n2 lost"))
        }
    }

    private func isRefused(_ cluster: SimulatedCluster) -> Bool {
        let problems = cluster.processes["n1"]?.node.problems.map(\.text) ?? []
        return cluster.set("key", "refused", on: "n1") != "done"
            && problems.contains {
                $0.hasPrefix("shard 1: writes are refused, because they need 2 in-sync replicas, and the shard has 1")
            }
    }

    @Test func aShardOfThreeNodesNeedsTwoMembersForWrites() throws {
        let cluster = SimulatedCluster(seed: 1, shardCount: 1)
        let map = try makeMap([["n1", "n2", "n3"]])
        cluster.publish(map)
        cluster.start("n1")
        cluster.run(milliseconds: 1000)
        #expect(isRefused(cluster), "at the first start")
        cluster.start("n2")
        cluster.run(milliseconds: 1000)
        #expect(cluster.set("key", "value", on: "n1") == "done")

        cluster.crash("n2")
        cluster.run(milliseconds: 2000)
        #expect(isRefused(cluster) && cluster.get("key", on: "n1") == "value", "after a failure")

        cluster.crash("n1")
        cluster.start("n1")
        cluster.run(milliseconds: 1000)
        _ = cluster.recover(1, without: "n2", on: "n1")
        cluster.run(milliseconds: 15_000)
        #expect(isRefused(cluster), "after a loss")

        cluster.publish(try ShardMap(numShards: 1, minMembers: 1, nodes: map.nodes, members: [1: ["n1", "n2", "n3"]]))
        cluster.run(milliseconds: 200)
        #expect(cluster.set("key", "value", on: "n1") == "done")
    }

    @Test func aRaisedMinimumCountsOnceTheShardHasReachedIt() throws {
        let (cluster, _) = try makeCluster([["n1"]], ["n1"])
        cluster.publish(try makeMap([["n1", "n2", "n3"]]))
        cluster.run(milliseconds: 1000)
        #expect(cluster.set("key", "value", on: "n1") == "done")
        cluster.start("n2")
        cluster.run(milliseconds: 1000)
        cluster.crash("n2")
        cluster.run(milliseconds: 2000)
        #expect(isRefused(cluster))
    }
}
