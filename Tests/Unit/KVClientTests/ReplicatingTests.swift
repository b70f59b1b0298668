import KVCore
import KVShardMap
import KVWire
import Testing

@testable import KVClient

/// The replicating client sends a write to all members of one view, and accepts the followers' receipts (S10).
@Suite struct ReplicatingTests {
    private func cluster(isPrompt: Bool = false) throws -> TestCluster {
        let cluster = try TestCluster(["n1", "n2", "n3"], isPrompt: isPrompt, replicatesWrites: true)
        cluster.network.tell(View(7, "n1", "n2", "n3"), to: "n1", "n2", "n3")
        cluster.client.learn(View(7, "n1", "n2", "n3"))
        return cluster
    }

    @Test func writeCompletesOnceAllFollowersAcknowledge() throws {
        let cluster = try cluster()
        cluster.network.script("n1", .serveLate(20))
        cluster.network.script("n3", .serveLate(5))
        let start = cluster.now
        #expect(try cluster.write(DeleteRequest(key: [1], condition: .present)).isConditionFailed)
        #expect(cluster.now == start + 5)
        #expect(cluster.client.writesEndedOnReceipts == 1)
        #expect(cluster.network.arrivals.map(\.node) == ["n1", "n2", "n3"])
        #expect(cluster.network.arrivals.allSatisfy { $0.time == start })
        #expect(cluster.network.cancelled.isEmpty)
    }

    @Test func asyncWriteCompletesOnFollowerAcks() async throws {
        let cluster = try cluster(isPrompt: true)
        cluster.network.script("n1", .hang)
        _ = try await cluster.client.write(SetRequest(key: [1], value: []), timeoutMilliseconds: 1000)
        #expect(cluster.client.writesEndedOnReceipts == 1)
    }

    @Test(arguments: [TestNetwork.Behaviour.hang, .fail(refused), .cut])
    func writeWaitsForPrimaryWhenFollowerAckIsMissing(behaviour: TestNetwork.Behaviour) throws {
        let cluster = try cluster()
        cluster.network.script("n1", .serveLate(20))
        cluster.network.script("n2", behaviour)
        let start = cluster.now
        try cluster.set("v")
        #expect(cluster.now == start + 20)
        #expect(cluster.network.sets.count == 1)
    }

    @Test func followerAcksMustAgreeOnVersionAndMatchClientView() throws {
        let route = try #require(try cluster().client.route(of: [1]))
        func completesWrite(_ first: Receipt, _ second: Receipt) throws -> Bool {
            var receipts = try #require(Receipts(for: SetRequest(key: [1]), along: route))
            return (receipts.add(first) ?? receipts.add(second)) != nil
        }
        let valid = Receipt(view: 7, version: Version(view: 7, count: 2))
        let newer = Receipt(view: 8, version: Version(view: 8, count: 2))
        #expect(try completesWrite(valid, valid))
        #expect(try !completesWrite(valid, Receipt(view: 7, version: Version(view: 7, count: 3))))
        #expect(try !completesWrite(newer, newer))
        #expect(try !completesWrite(Receipt(view: 7), Receipt(view: 7)))
    }

    /// The primary accepts a write with any view, so the client has to request the new view itself.
    @Test func clientRefreshesMissingOrStaleView() throws {
        let cluster = try TestCluster(["n1", "n2", "n3"], replicatesWrites: true)
        cluster.network.script("n1", .serveLate(20))
        for (expectedCount, viewNumber) in [(1, 7), (2, 8)] as [(Int, UInt64)] {
            cluster.network.tell(View(viewNumber, "n1", "n2", "n3"), to: "n1", "n2", "n3")
            try cluster.set("through the primary")
            cluster.world.pass(milliseconds: 250)
            try cluster.set("replicated")
            #expect(cluster.client.writesEndedOnReceipts == expectedCount)
        }
    }

    @Test func theClientLearnsThatADeadFollowerWasReplaced() throws {
        let cluster = try TestCluster(["n1", "n2"], replicatesWrites: true)
        cluster.client.learn(View(7, "n1", "n2"))
        cluster.network.tell(View(8, "n1", "n3"), to: "n1", "n3")
        cluster.network.script("n1", .serveLate(20))
        cluster.network.script("n2", .fail(refused))
        for _ in 0..<10 {
            try cluster.set("v")
            cluster.world.pass(milliseconds: 250)
        }
        #expect(cluster.client.writesEndedOnReceipts > 0)
    }

    @Test(arguments: [0, 100]) func clientSendsOnlyNonBlockingLocksToFollowers(wait: Int) throws {
        let cluster = try cluster()
        try cluster.write(LockRequest(key: [1], owner: [1], ttlMilliseconds: 1000, waitMilliseconds: wait))
        #expect(cluster.network.copies.count == (wait == 0 ? 2 : 0))
    }

    @Test func followerFailuresDoNotMakeRejectedWriteIndeterminate() throws {
        let cluster = try cluster()
        cluster.network.script("n1", .fail(RPCError(.resourceExhausted, "full", reason: .memoryFull)))
        cluster.network.script("n2", .cut)
        cluster.network.script("n3", .hang)
        let failure = #expect(throws: CallFailure.self) { try cluster.set("v") }
        #expect(failure?.isIndeterminate == false)
        #expect(failure?.code == .resourceExhausted)
    }
}
