import KVSharding
import PlannerModel
import Testing

@Suite struct PlannerTests {
    @Test func theFirstMapWaitsForItsNodes() throws {
        var cluster = try PlannerModel(nodes: 2, shards: 16, replicas: 2)
        (cluster.planner.map, cluster.planner.policy.nodeCount) = (nil, 3)
        #expect(try cluster.step().reasons == [.firstMapWaits(present: 2, wanted: 3)] && cluster.planner.map == nil)
        let whole = try PlannerModel(nodes: 7)
        #expect(whole.maps == 1 && whole.map.replicaSpread <= 1 && whole.map.primarySpread <= 1)
    }

    @Test(arguments: [(5, 0), (7, 0), (9, 3), (12, 4)])
    func aDeathAJoinAndARemovalMoveLittleMoreThanTheMinimum(nodes: Int, zones: Int) throws {
        var cluster = try PlannerModel(nodes: nodes, shards: 128, zones: zones)
        func expect(_ moves: Int, minimum: Int, at place: SourceLocation = #_sourceLocation) {
            #expect(moves >= minimum && 10 * moves <= 11 * minimum, sourceLocation: place)
        }
        let held = cluster.map.shards(of: "n1").count
        cluster.set("n1", to: .overdue)
        expect(try cluster.settle(), minimum: held)
        #expect(cluster.map.nodes["n1"] == nil)
        let new = cluster.start(zone: zones == 0 ? nil : "z0")
        expect(try cluster.settle(), minimum: cluster.map.shards(of: new).count)
        #expect(cluster.map.replicaSpread <= 1 && cluster.map.primarySpread <= 1)
        let removed = cluster.map.shards(of: "n2").count
        cluster.planner.policy.removed = ["n2"]
        expect(try cluster.settle(), minimum: removed)
        #expect(cluster.map.nodes["n2"] == nil)
        #expect(cluster.map.exposures == [] && cluster.reasons == [])
    }

    @Test func aRestartMovesNothingEvenWhileANodeJoins() throws {
        var cluster = try PlannerModel(nodes: 5)
        cluster.set("n1", to: .silent)
        cluster.start()
        #expect(try cluster.settle() == 0 && cluster.reasons == [.silent(nodes: ["n1"])])
        cluster.set("n1", to: .returned)
        #expect(try cluster.settle() == 0)
        cluster.set("n1", to: .steady)
        #expect(try cluster.settle() == 32)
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
        let last = cluster.map.shards.count { Set(cluster.map.members(of: $0)).isSuperset(of: ["n1", "n2"]) }
        cluster.set("n1", "n2", to: .overdue)
        #expect(try cluster.settle() == last && last > 0)
        #expect(cluster.reasons == [.tooManySilent(nodes: ["n1", "n2"], of: 6)])
        cluster.planner.policy.removed = ["n1", "n2"]
        try cluster.settle()
        #expect(cluster.map.nodeNames == ["n3", "n4", "n5", "n6"])
    }

    @Test func aShardWithoutALiveMemberIsLeftAloneUntilItsNodesAreRemoved() throws {
        var cluster = try PlannerModel(nodes: 8, shards: 8, replicas: 1)
        let shards = cluster.map.shards(of: "n1")
        cluster.set("n1", to: .overdue)
        #expect(try cluster.settle() == 0 && cluster.reasons == [.noLiveMember(shards: shards)])
        cluster.planner.policy.removed = ["n1"]
        #expect(try cluster.settle() == 1 && cluster.map.nodes["n1"] != nil)
    }

    @Test func noNodeIsFilledBeyondFourFifths() throws {
        var cluster = try PlannerModel(nodes: 3)
        let new = cluster.start()
        for _ in 1...3 {
            cluster.measure(shardBytes: 1000) { $0 == new ? 12_500 : 0 }
            try cluster.step()
        }
        #expect(cluster.map.shards(of: new).count == 10 && cluster.reasons == [.full(nodes: [new])])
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

    @Test(arguments: 0..<40 as Range<UInt64>)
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
            switch Int.random(in: 0..<6, using: &random) {
            case 0: cluster.start(zone: zone)
            case 1: cluster.planner.policy.removed.insert(name); cluster.start(zone: zone)
            case let kind: cluster.set(name, to: [.steady, .returned, .silent, .overdue][kind - 2])
            }
            if Bool.random(using: &random) { try cluster.step() } else { try cluster.settle() }
        }
        cluster.planner.conditions = cluster.planner.conditions.mapValues { _ in .steady }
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
