import KVCore
import KVSharding
import KVWire
import Testing

@testable import KVClient

/// The replicating client offers a plain Set to all replicas of one view (S10).
@Suite struct ReplicatingTests {
    /// n3 joins.
    private func view(_ number: UInt64) -> View {
        var view = View(number, "n1", "n2", "n3")
        view.joining = [view.members.removeLast()]
        return view
    }

    private func cluster(isPrompt: Bool = false) throws -> TestCluster {
        let cluster = try TestCluster(["n1", "n2"], isPrompt: isPrompt, replicatesSets: true)
        cluster.network.tell(view(7), to: "n1", "n2", "n3")
        cluster.client.learn(view(7))
        cluster.client.confirm(by: try TestCluster.map(["n1", "n2"]))
        return cluster
    }

    @Test func aSetIsDoneWhenAllReplicasHaveTakenIt() throws {
        let cluster = try cluster()
        cluster.network.script("n3", .serveLate(5))
        let start = cluster.now
        #expect(try cluster.set("v") == MutationResponse())
        #expect(cluster.now == start + 5)
        #expect(cluster.network.offers.map(\.node) == ["n1", "n2", "n3"])
        #expect(cluster.network.offers.allSatisfy { $0.time == start })
        #expect(cluster.network.sets.isEmpty)
    }

    @Test func tasksReplicateToo() async throws {
        let cluster = try cluster(isPrompt: true)
        _ = try await cluster.client.write(SetRequest(key: [1], value: []), timeoutMilliseconds: 1000)
        #expect(cluster.network.offers.count == 3 && cluster.network.sets.isEmpty)
    }

    @Test(arguments: [(TestNetwork.Behaviour.hang, 25), (.fail(refused), 0), (.cut, 0)])
    func otherwiseTheSameCallGoesToThePrimary(behaviour: TestNetwork.Behaviour, wait: Int) throws {
        let cluster = try cluster()
        cluster.network.script("n2", behaviour)
        let start = cluster.now
        try cluster.set("v")
        #expect(cluster.now == start + UInt64(wait))
        let offer = try #require(cluster.network.offers.first?.request as? ReplicateSetRequest)
        #expect(cluster.network.sets.map(\.call) == [offer.set.call])
        #expect(cluster.network.writeCount == 1)
    }

    /// The primary accepts an ordinary Set with any view, so it would never tell the new one.
    @Test func theClientLearnsTheViewThatItLacks() throws {
        let cluster = try TestCluster(["n1", "n2"], replicatesSets: true)
        cluster.network.tell(try TestCluster.map(["n1", "n2"]))
        for number in [7, 8] as [UInt64] {
            cluster.network.tell(view(number), to: "n1", "n2", "n3")
            let before = cluster.network.sets.count
            try cluster.set("through the primary")
            cluster.world.pass(milliseconds: 250)
            try cluster.set("replicated")
            #expect(cluster.network.sets.count == before + 1)
        }
    }

    /// The servers would take the view's number for that of another shard.
    @Test func aClientWithOtherShardsThanTheServersDoesNotReplicate() throws {
        let cluster = try TestCluster(["n1", "n2"], replicatesSets: true)
        let nodes = ["n1": NodeAddress(host: "127.0.0.1", port: 9000)]
        cluster.network.tell(try ShardMap(numShards: 2, nodes: nodes, members: [1: ["n1"], 2: ["n1"]]))
        cluster.network.tell(view(7), to: "n1", "n2", "n3")
        cluster.client.learn(view(7))
        for value in ["before the servers' map is known", "afterwards"] {
            try cluster.set(value)
            cluster.world.pass(milliseconds: 250)
        }
        let questions = cluster.network.arrivals.filter { $0.request is GetShardMapRequest }
        #expect(questions.count == 1)
        #expect(cluster.network.offers.isEmpty && cluster.network.sets.count == 2)
    }

    @Test func otherWritesGoThroughThePrimary() throws {
        let cluster = try cluster()
        try cluster.write(SetRequest(key: [1], value: [], condition: .absent))
        try cluster.write(SetRequest(key: [1], value: [], withVersion: true))
        try cluster.write(SetRequest(key: [1], value: [], durability: .durable))
        try cluster.write(DeleteRequest(key: [1]))
        #expect(cluster.network.offers.isEmpty)
    }

    @Test func aDurableClusterGetsOneOfferNowAndThen() throws {
        let cluster = try cluster()
        func offers(of sets: Int) throws -> Int {
            let before = cluster.network.offers.count(where: { $0.node == "n1" })
            for _ in 0..<sets { try cluster.set("v") }
            return cluster.network.offers.count(where: { $0.node == "n1" }) - before
        }
        cluster.network.setDurable(true)
        #expect(try offers(of: 3) == 1)
        cluster.world.pass(milliseconds: ReplicatedSets.probeMilliseconds)
        #expect(try offers(of: 3) == 1)
        #expect(cluster.network.sets.map(\.durability) == Array(repeating: .ofServer, count: 6))

        try cluster.write(SetRequest(key: [1], value: [], durability: .logged))
        #expect(try cluster.network.sets.count == 6 && offers(of: 1) == 0)

        cluster.network.setDurable(false)
        cluster.world.pass(milliseconds: ReplicatedSets.probeMilliseconds)
        #expect(try offers(of: 3) == 3)
    }

    /// A witness may still pass its copy on.
    @Test func aRefusalAfterAnOfferLeavesTheCallInDoubt() throws {
        let cluster = try cluster()
        cluster.network.script("n1", .fail(RPCError(.resourceExhausted, "full", reason: .memoryFull)))
        let failure = #expect(throws: CallFailure.self) { try cluster.set("v") }
        #expect(failure?.isIndeterminate == true)
    }

    @Test func aSetThatNoReplicaHasTakenIsNotInDoubt() throws {
        let cluster = try cluster()
        let refusal = RPCError(.invalidArgument, "value too large")
        for node in ["n1", "n2", "n3"] { cluster.network.script(node, .fail(refusal), .fail(refusal)) }
        let failure = #expect(throws: CallFailure.self) { try cluster.set("v") }
        #expect(failure?.isIndeterminate == false && failure?.code == .invalidArgument)
    }

    /// The primary takes the Set and dies, and no other replica gets it.
    private func lostWrite(_ cluster: TestCluster) throws {
        cluster.network.script("n1", .serve, .hang)
        cluster.network.script("n2", .hang)
        cluster.network.script("n3", .hang)
        try cluster.set("v")
    }

    @Test func thePrimaryAloneIsNotEnough() throws {
        let cluster = try cluster()
        let failure = #expect(throws: CallFailure.self) { try lostWrite(cluster) }
        #expect(failure?.isIndeterminate == true)
    }

    #if ABLATIONS
        @Test func withoutTheAllWitnessRuleALostSetIsDone() throws {
            let cluster = try cluster()
            cluster.client.leaveOut([.allWitness])
            try lostWrite(cluster)
        }
    #endif
}
