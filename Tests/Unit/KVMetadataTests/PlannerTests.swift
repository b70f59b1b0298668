import KVMetadata
import KVPlanner
import KVShardMap
import PlannerModel
import TestTiers
import Testing

@Suite struct PlannerTests {
    @Test func theFirstMapWaitsForItsNodes() throws {
        var cluster = try PlannerModel(nodes: 2, shards: 16, replicas: 2)
        (cluster.planner.map, cluster.planner.policy.nodeCount) = (nil, 3)
        #expect(try cluster.step().reasons == [.firstMapWaits(present: 2, wanted: 3)] && cluster.planner.map == nil)
        let whole = try PlannerModel(nodes: 7)
        #expect(whole.maps == 1 && whole.map.replicaSpread <= 1 && whole.map.primarySpread <= 1)
    }

    @Test(arguments: [(5, 0, 1), (7, 0, 2), (9, 3, 1), (12, 4, 8)])
    func aDeathAJoinAndARemovalMoveAboutTwiceTheMinimumAtMost(nodes: Int, zones: Int, spread: Int) throws {
        var cluster = try PlannerModel(nodes: nodes, shards: 128, zones: zones)
        func expect(_ moves: Int, minimum: Int, at place: SourceLocation = #_sourceLocation) {
            #expect(moves >= minimum && 10 * moves <= 22 * minimum, sourceLocation: place)
        }
        let held = cluster.map.shards(of: "n1").count
        cluster.set("n1", to: .overdue)
        expect(try cluster.settle(), minimum: held)
        #expect(cluster.map.nodes["n1"] == nil)
        let new = cluster.start(zone: zones == 0 ? nil : "z0")
        expect(try cluster.settle(), minimum: cluster.map.shards(of: new).count)
        #expect(cluster.map.replicaSpread <= spread && cluster.map.primarySpread <= 1)
        let removed = cluster.map.shards(of: "n2").count
        cluster.planner.policy.removed = ["n2"]
        expect(try cluster.settle(), minimum: removed)
        #expect(cluster.map.nodes["n2"] == nil)
        #expect(cluster.map.exposures == [] && cluster.reasons == [.removedRuns(nodes: ["n2"])])
    }

    @Test func aRestartMovesNothingEvenWhileANodeJoins() throws {
        var cluster = try PlannerModel(nodes: 5)
        cluster.set("n1", to: .silent)
        cluster.start()
        #expect(try cluster.settle() == 0 && cluster.reasons == [.silent(nodes: ["n1"])])
        cluster.set("n1", to: .returned)
        #expect(try cluster.settle() == 0)
        cluster.set("n1", to: .steady)
        #expect(try cluster.settle() <= 2 * 32 && cluster.map.shards(of: "n6").count == 32)
    }

    @Test func noReplacementIsPromisedWithoutASpareNode() throws {
        var cluster = try PlannerModel(nodes: 3)
        cluster.set("n1", to: .silent)
        #expect(try cluster.settle() == 0 && cluster.reasons == [.noSpare(nodes: ["n1"], others: 2)])
        cluster.start()
        #expect(try cluster.settle() == 0 && cluster.reasons == [.silent(nodes: ["n1"])])
    }

    @Test func aNodeThatItsPeersKeepIsNotDead() throws {
        var cluster = try PlannerModel(nodes: 5)
        cluster.planner.conditions["n1"] = .overdue
        #expect(try cluster.step().map == nil)
    }

    @Test func aNodeThatHasJustReturnedGetsNothing() throws {
        var cluster = try PlannerModel(nodes: 3)
        cluster.set(cluster.start(), to: .returned)
        cluster.set("n1", to: .overdue)
        #expect(try cluster.settle() == 0 && cluster.reasons.contains(.returned(nodes: ["n4"])))
    }

    @Test func aLostZoneIsNotPressedIntoTheOthers() throws {
        var cluster = try PlannerModel(nodes: 4, zones: 3)
        cluster.set("n2", to: .overdue)
        #expect(try cluster.settle() == 0 && cluster.reasons == [.noTarget(shards: Array(1...64))])
        cluster.planner.policy.removed = ["n2"]
        #expect(try cluster.settle() == 64 && cluster.map.exposures == [])
    }

    @Test func withManySilentNodesOnlyLastReplicasAreRepaired() throws {
        var cluster = try PlannerModel(nodes: 6)
        let last = cluster.map.shards.count { Set(cluster.map.members(of: $0)).isSuperset(of: ["n1", "n3"]) }
        cluster.set("n1", "n3", to: .overdue)
        #expect(try cluster.settle() == last && last > 0)
        #expect(cluster.reasons == [.tooManySilent(nodes: ["n1", "n3"], of: 6)])
        cluster.planner.policy.removed = ["n1", "n3"]
        try cluster.settle()
        #expect(cluster.map.nodeNames == ["n2", "n4", "n5", "n6"])
    }

    @Test func nodesThatWereStoppedInOrderAreReplacedHoweverManyTheyAre() throws {
        var cluster = try PlannerModel(nodes: 6)
        cluster.planner.stopped = ["n1", "n2"]
        cluster.set("n1", "n2", to: .overdue)
        try cluster.settle()
        #expect(cluster.map.nodeNames == ["n3", "n4", "n5", "n6"])
    }

    @Test func memoryThatNoShardExplainsMovesNothing() throws {
        var cluster = try PlannerModel(nodes: 5)
        cluster.planner.memory = [:]
        for name in cluster.map.nodeNames {
            var memory = Planner.Memory(usedBytes: name == "n1" ? 90_000 : 50_000, limitBytes: 100_000)
            for shard in cluster.map.shards(of: name) { memory.add(shard: shard, keys: 0, bytes: 1000) }
            cluster.planner.memory?[name] = memory
        }
        #expect(try cluster.planner.plan().moves == [])
    }

    @Test func aNodeThatEndsMayFillAnotherOneBeyondTheLimit() throws {
        var cluster = try PlannerModel(nodes: 3)
        let new = cluster.start()
        cluster.planner.conditions["n2"] = .draining
        cluster.set("n1", to: .silent)
        let limit = UInt64(cluster.map.shards.count) * 1100
        try cluster.settle(shardBytes: { _ in 1000 }, limitBytes: { _ in limit })
        #expect(cluster.map.shards(of: new).count == cluster.map.shards.count)
    }

    @Test func aShardWithoutALiveMemberIsLeftAloneUntilItsNodesAreRemoved() throws {
        var cluster = try PlannerModel(nodes: 8, shards: 8, replicas: 1)
        let shards = cluster.map.shards(of: "n1")
        cluster.set("n1", to: .overdue)
        #expect(try cluster.settle() == 0 && cluster.reasons == [.noLiveMember(shards: shards)])
        cluster.planner.policy.removed = ["n1"]
        #expect(try cluster.settle() == 1 && cluster.map.nodes["n1"] != nil)
    }

    @Test func equalCountsFillANodeToThreeFifthsAndRepairsToFourFifths() throws {
        var cluster = try PlannerModel(nodes: 3)
        let new = cluster.start()
        try cluster.settle(shardBytes: { _ in 1000 }, limitBytes: { $0 == new ? 12_500 : 0 })
        #expect(cluster.map.shards(of: new).count == 7)
        cluster.set("n1", to: .overdue)
        try cluster.settle(shardBytes: { _ in 1000 }, limitBytes: { $0 == new ? 12_500 : 0 })
        #expect(cluster.map.shards(of: new).count == 10 && cluster.reasons.contains(.full(nodes: [new])))
    }

    /// One of five nodes has a quarter of the others' memory.
    @Test func aSmallNodeGivesShardsAwayAsTheyGrowAndNoneReturns() throws {
        var cluster = try PlannerModel(nodes: 5, shards: 256)
        let limit = { (name: String) -> UInt64 in name == "n1" ? 250_000 : 1_000_000 }
        var held = cluster.map.shards(of: "n1")
        for bytes in stride(from: 100, through: 4500 as UInt64, by: 200) {
            try cluster.settle(shardBytes: { _ in bytes }, limitBytes: limit)
            let next = cluster.map.shards(of: "n1")
            #expect(Set(next).isSubset(of: held) && UInt64(next.count) * bytes < limit("n1"))
            held = next
        }
        #expect(cluster.moves < 153, "all memory is over 80 % full, and less has moved than the small node held")
    }

    @Test func otherShardsLeaveTheNodesOfOneThatFitsNowhereElse() throws {
        var cluster = try PlannerModel(nodes: 6, shards: 12)
        let owners = cluster.map.members(of: 1)
        try cluster.settle(shardBytes: { $0 == 1 ? 8500 : 100 }, limitBytes: { _ in 10_000 })
        #expect(owners.allSatisfy { cluster.map.shards(of: $0) == [1] })
    }

    @Test func nobodyIsAdvisedToRemoveANodeWithoutASpare() throws {
        var cluster = try PlannerModel(nodes: 3)
        cluster.set("n1", to: .stalled)
        #expect(try cluster.settle() == 0 && cluster.reasons == [.stalled(nodes: ["n1"], isRemovable: false)])
    }

    @Test(arguments: [Planner.Condition.unfit, .diskFailed])
    func aNodeThatCannotHoldItsShardsIsReplacedAfterTheWait(condition: Planner.Condition) throws {
        var cluster = try PlannerModel(nodes: 5)
        let held = cluster.map.shards(of: "n1").count
        cluster.set("n1", to: .stalled)
        #expect(try cluster.settle() == 0 && cluster.reasons == [.stalled(nodes: ["n1"], isRemovable: true)])
        cluster.set("n1", to: condition)
        try cluster.settle()
        #expect(cluster.map.shards(of: "n1") == [] && cluster.moves <= held * 11 / 10)
    }

    @Test func aRemovedNodeThatIsOutOfItsShardsGoesAtOnce() throws {
        var cluster = try PlannerModel(nodes: 5)
        cluster.set("n1", to: .stalled)
        cluster.planner.policy.removed = ["n1"]
        try cluster.settle()
        #expect(cluster.map.nodes["n1"] == nil)
        cluster.set("n1", to: .steady)
        #expect(try cluster.settle() == 0 && cluster.reasons == [.removedRuns(nodes: ["n1"])])
    }

    @Test func aNewNodeReplacesASilentOneAtOnceWhereAShardIsAtItsMinimum() throws {
        var cluster = try PlannerModel(nodes: 3)
        cluster.set("n1", to: .silent)
        cluster.set(cluster.start(), to: .new)
        #expect(try cluster.step().moves.count == 64 && cluster.map.shards(of: "n4").count == 64)
    }

    @Test func aNodeThatEndsGivesAwayOnlyTheShardsThatWouldFallBelowTheirMinimum() throws {
        var cluster = try PlannerModel(nodes: 5)
        cluster.planner.conditions["n2"] = .draining
        #expect(try cluster.step().map == nil)
        let shared = cluster.map.shards(of: "n1").filter(cluster.map.shards(of: "n2").contains)
        cluster.set("n1", to: .silent)
        let moves = try cluster.step().moves
        #expect(moves.map(\.shard).sorted() == shared && !shared.isEmpty && moves.allSatisfy { $0.from == "n1" })
    }

    /// n2 is the only node of its zone, and one of its shards fits on no other node.
    @Test func aRemovalThatCannotFinishLeavesNoShardInOneZone() throws {
        var cluster = try PlannerModel(nodes: 3, shards: 4, replicas: 2, zones: 2)
        let owner = try #require(cluster.map.members(of: 1).first { $0 != "n2" })
        let size = { (shard: Int) -> UInt64 in shard == 1 ? 7000 : 100 }
        cluster.planner.policy.removed = ["n2"]
        try cluster.settle(shardBytes: size, limitBytes: { $0 == owner || $0 == "n2" ? 100_000 : 8000 })
        #expect(cluster.map.exposures == [] && cluster.reasons.contains(.noTarget(shards: [1])))
        try cluster.settle(shardBytes: size, limitBytes: { _ in 100_000 })
        #expect(cluster.map.nodeNames == ["n1", "n3"])
    }

    @Test func aRemovalNamesWhatKeepsItFromFinishing() throws {
        var cluster = try PlannerModel(nodes: 5)
        cluster.planner.policy.removed = ["n1"]
        func obstacles() throws -> String { try Removal(of: ["n1"], cluster.planner).obstacles.joined() }
        #expect(try obstacles() == "")
        cluster.measure(shardBytes: { _ in 1000 }, limitBytes: { _ in 50_000 })
        #expect(try obstacles().contains("beyond 80%"))
        cluster.planner.memory = nil
        cluster.set("n2", to: .silent)
        #expect(try obstacles().contains("shardkv node remove n2 n1"))

        var single = try PlannerModel(nodes: 3, shards: 3, replicas: 1)
        single.set("n1", to: .silent)
        single.planner.policy.removed = ["n1"]
        #expect(try Removal(of: ["n1"], single.planner).lastCopies == single.map.shards(of: "n1"))
    }

    /// Returns a cluster whose shard map has lost the removed n1, as a planner with outdated views would publish it.
    private func clusterWithUnmappedMember() throws -> PlannerModel {
        var cluster = try PlannerModel(nodes: 5)
        let views = cluster.planner.views
        cluster.planner.policy.removed = ["n1"]
        try cluster.settle()
        try #require(cluster.map.nodes["n1"] == nil)
        cluster.planner.views = views
        return cluster
    }

    @Test func aMemberThatTheMapLacksReturnsToIt() throws {
        var cluster = try clusterWithUnmappedMember()
        #expect(try Removal(of: ["n1"], cluster.planner).replicaCount > 0)
        try cluster.step()
        #expect(cluster.map.nodes["n1"] != nil && cluster.map.shards(of: "n1").isEmpty)
        #expect(!cluster.reasons.contains(.removedRuns(nodes: ["n1"])))
    }

    @Test func aRemovalWaitsForARecoveryThatMayNeedTheFormerReplica() throws {
        var cluster = try PlannerModel(nodes: 2, shards: 1, replicas: 1)
        let (old, replica) = (cluster.map.members(of: 1)[0], try #require(cluster.planner.views[0]?.members.first))
        cluster.planner.policy.removed = [old]
        try cluster.settle()
        cluster.planner.views[0]?.former = [ShardView.Former(replica: replica, leftIn: 1, wallMilliseconds: 0)]
        #expect(try Removal(of: [old], cluster.planner).replicaCount == 0)
        cluster.planner.registrations[cluster.map.members(of: 1)[0]]?.incarnation += 10
        #expect(try Removal(of: [old], cluster.planner).replicaCount == 1)
    }

    @Test func aNodeCopiesSixteenReplicasAtMostAndTheNextMapWaits() throws {
        var cluster = try PlannerModel(nodes: 3)
        cluster.start()
        let plan = try cluster.step()
        #expect(plan.moves.count == 16 && plan.laterMoves.count == 32)
        #expect(try cluster.step().map == nil)
    }

    @Test func theNumberOfReplicasFollowsThePolicy() throws {
        var cluster = try PlannerModel(nodes: 5)
        for replicas in [5, 2] {
            cluster.planner.policy.replicas = replicas
            try cluster.settle()
            #expect(cluster.map.shards.allSatisfy { cluster.map.members(of: $0).count == replicas })
            #expect(cluster.map.replicaSpread <= 1)
        }
    }

    @Test func aPauseStopsMovesButNotAddresses() throws {
        var cluster = try PlannerModel(nodes: 4)
        cluster.planner.isPaused = true
        cluster.set("n1", to: .overdue)
        cluster.planner.registrations["n2"]?.node.address = NodeAddress(host: "elsewhere", port: 2)
        // This one has the address of the dead node.
        let new = cluster.start(host: "n1")
        #expect(try cluster.settle() == 0 && cluster.reasons == [.paused])
        #expect(cluster.map.nodes["n2"]?.host == "elsewhere" && cluster.map.nodes[new]?.host == "n1")
    }

    @Test func aPolicyOutlastsTheRegistry() {
        var policy = ClusterPolicy(nodeCount: 3, shardCount: 16, replicas: 2)
        (policy.isPlanned, policy.minMembers, policy.removed) = (false, 2, ["a \"b\"", "c"])
        (policy.replaceAfterMilliseconds, policy.pausedUntilMilliseconds) = (7, 8)
        #expect((try? ClusterPolicy(json: policy.json)) == policy)
    }

    @Test(.slow, arguments: 0..<40 as Range<UInt64>)
    func randomEventsComeToRest(seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        let (zones, replicas) = (Int.random(in: 1...4, using: &random), Int.random(in: 2...3, using: &random))
        var cluster = try PlannerModel(
            nodes: .random(in: 4...9, using: &random),
            shards: 24,
            replicas: replicas,
            zones: zones
        )
        for _ in 0..<8 {
            let name = cluster.planner.registrations.keys.sorted().randomElement(using: &random)!
            let zone = cluster.planner.registrations[name]?.node.zone
            let conditions: [Planner.Condition] = [
                .steady, .new, .returned, .draining, .stalled, .unfit, .diskFailed, .silent, .overdue,
            ]
            switch Int.random(in: 0..<conditions.count + 2, using: &random) {
            case 0: cluster.start(zone: zone)
            case 1: cluster.planner.policy.removed.insert(name); cluster.start(zone: zone)
            case let kind: cluster.set(name, to: conditions[kind - 2])
            }
            if Bool.random(using: &random) { try cluster.step() } else { try cluster.settle() }
        }
        cluster.planner.conditions = cluster.planner.conditions.mapValues { _ in .steady }
        try cluster.settle()
        cluster.set(Array(cluster.planner.policy.removed), to: .silent)
        try cluster.settle()
        let map = cluster.map
        #expect(
            cluster.reasons == [] && map.exposures == []
                && cluster.planner.policy.removed.isDisjoint(with: map.nodes.keys)
        )
        #expect(map.shards.allSatisfy { map.members(of: $0).count == replicas })
        for names in Dictionary(grouping: map.nodeNames, by: map.zone).values {
            let counts = names.map { map.shards(of: $0).count }
            #expect(counts.max()! - counts.min()! <= 1)
        }
    }
}
