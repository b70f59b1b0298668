import KVClient
import KVCore
import KVWire
import Testing

@Suite struct ReadTests {
    /// How long the client waits for one replica before it also asks the next.
    private let attemptMilliseconds: UInt64 = 250

    @Test func asksOneReplicaWhenItAnswers() throws {
        let cluster = try TestCluster(["n1", "n2"])
        cluster.store("v")
        #expect(try cluster.get() == "v")
        #expect(cluster.network.arrivals.map(\.node) == ["n1"])
    }

    @Test func missingKeyDoesNotTriggerFailover() throws {
        let cluster = try TestCluster(["n1", "n2"])
        #expect(try cluster.get() == nil)
        #expect(cluster.network.arrivals.count == 1)
    }

    @Test func failsOverInOrderAndAsksEachOnce() throws {
        let cluster = try TestCluster(["n1", "n2", "n3"])
        cluster.store("v")
        cluster.network.script("n1", .fail(refused))
        cluster.network.script("n2", .fail(RPCError(.internal, "broken")))
        #expect(try cluster.get() == "v")
        #expect(cluster.network.arrivals.map(\.node) == ["n1", "n2", "n3"])
    }

    /// n1 hangs. After the attempt timeout the client also asks n2, and later reads skip n1.
    @Test func hungReplicaIsEjectedAfterAttemptTimeout() throws {
        let cluster = try TestCluster(["n1", "n2"])
        cluster.store("v")
        cluster.network.script("n1", .hang)
        let start = cluster.now
        #expect(try cluster.get() == "v")
        #expect(cluster.now == start + attemptMilliseconds)
        #expect(cluster.network.cancelled == ["n1"], "the request to n1 is cancelled")
        for _ in 0..<10 { #expect(try cluster.get() == "v") }
        #expect(cluster.network.arrivals(at: "n1").count == 1)
    }

    /// The shard's primary has died, and n1 waits for the next one before it answers. The others hang.
    @Test func slowResponseIsAcceptedAfterOtherReplicasAreTried() throws {
        let cluster = try TestCluster(["n1", "n2", "n3"])
        cluster.store("v")
        cluster.network.script("n1", .serveLate(900))
        cluster.network.script("n2", .hang)
        cluster.network.script("n3", .hang)
        let start = cluster.now
        #expect(try cluster.get(timeout: 3000) == "v")
        #expect(cluster.now == start + 900)
        #expect(cluster.network.arrivals.map(\.node) == ["n1", "n2", "n3"])
    }

    /// When the ejection expires, one read probes the node. Other reads skip the node until the probe completes.
    @Test func ejectedReplicaIsProbedByOneReadAndRestoredOnSuccess() throws {
        let cluster = try TestCluster(["n1", "n2"])
        cluster.network.script("n1", .hang, .hang, .serve)
        _ = try cluster.get()
        cluster.world.pass(milliseconds: Ejection.firstMilliseconds)
        let probe = cluster.startGet()
        _ = try cluster.get()
        #expect(cluster.network.arrivals(at: "n1").count == 2)
        _ = try cluster.end(of: probe)
        _ = try cluster.get()
        #expect(cluster.network.arrivals(at: "n1").count == 2)
        cluster.world.pass(milliseconds: 2 * Ejection.firstMilliseconds)
        _ = try cluster.get()
        _ = try cluster.get()
        #expect(cluster.network.arrivals(at: "n1").count == 4)
    }

    /// NOT_FOUND from a node that does not host the shard says nothing about the unreachable replica.
    @Test func unreachableReplicaYieldsUnavailableRatherThanNotFound() throws {
        let cluster = try TestCluster(["n1", "n2"])
        cluster.network.script("n1", .fail(refused))
        cluster.network.script("n2", .fail(RPCError(.notFound, "not here", reason: .notHosted)))
        let failure = #expect(throws: CallFailure.self) { try cluster.get() }
        #expect(failure?.code == .unavailable)
    }

    @Test func failureUsesLastErrorCodeAndListsEachReplica() throws {
        let cluster = try TestCluster(["n1", "n2"])
        cluster.network.script("n1", .fail(refused))
        cluster.network.script("n2", .fail(RPCError(.internal, "broken")))
        let failure = #expect(throws: CallFailure.self) { try cluster.get() }
        #expect(failure?.code == .internal)
        #expect(failure?.replicas.map(\.node) == ["n1", "n2"])
        #expect(failure?.message.contains("n1: UNAVAILABLE: connection refused") == true)
        #expect(failure?.isIndeterminate == false)
    }

    @Test func invalidArgumentIsNotRetriedOnOtherReplicas() throws {
        let cluster = try TestCluster(["n1", "n2"])
        cluster.network.script("n1", .fail(RPCError(.invalidArgument, "too long")))
        #expect(throws: CallFailure.self) { try cluster.get() }
        #expect(cluster.network.arrivals.count == 1)
    }

    @Test func asksAgainWhenReplicasAreNotReadyYet() throws {
        let cluster = try TestCluster(["n1", "n2"])
        cluster.store("v")
        cluster.network.script("n1", .fail(notReady), .serve)
        cluster.network.script("n2", .fail(notReady))
        let start = cluster.now
        #expect(try cluster.get() == "v")
        #expect(cluster.network.arrivals.map(\.node) == ["n1", "n2", "n1"])
        #expect(cluster.now == start + 20)
    }

    @Test func readFailsByDeadlineIfReplicaIsNeverReady() throws {
        let cluster = try TestCluster(["n1"])
        cluster.network.script("n1", .fail(notReady))
        let start = cluster.now
        let failure = #expect(throws: CallFailure.self) { try cluster.get() }
        #expect(failure?.code == .unavailable)
        #expect(cluster.now <= start + 1000)
    }

    /// The shard moved while the client was idle, and all replicas that the client knows are down.
    @Test func asksOtherNodesWhenNoMemberCanBeReached() throws {
        let cluster = try TestCluster(["n1", "n2"])
        cluster.store("v")
        for node in ["n1", "n2"] { cluster.network.script(node, .fail(refused)) }
        let redirect = RPCError(.notFound, "not here", reason: .notHosted, view: View(7, "n4"))
        cluster.network.script("n3", .fail(redirect))
        #expect(try cluster.get() == "v")
        #expect(cluster.network.arrivals.map(\.node) == ["n1", "n2", "n3", "n4"])
    }

    @Test func readFailsImmediatelyWhenAllNodesRefuseConnections() throws {
        let cluster = try TestCluster(["n1"])
        for node in ["n1", "n2", "n3", "n4"] { cluster.network.script(node, .fail(refused)) }
        let start = cluster.now
        let failure = #expect(throws: CallFailure.self) { try cluster.get() }
        #expect(failure?.code == .unavailable)
        #expect(cluster.now == start)
    }

    @Test func aMapChangeTakesEffectAtOnce() throws {
        let cluster = try TestCluster(["n1"])
        _ = try cluster.get()
        cluster.client.follow(try TestCluster.map(["n2"]))
        _ = try cluster.get()
        #expect(cluster.network.arrivals.map(\.node) == ["n1", "n2"])
        cluster.client.follow(try TestCluster.map([]))
        let failure = #expect(throws: CallFailure.self) { try cluster.get() }
        #expect(failure?.code == .unavailable)
        #expect(failure?.message == "shard 1 has no node in the shard map")
    }

    @Test func emptyKeyIsRejectedClientSide() throws {
        let cluster = try TestCluster(["n1"])
        let failure = #expect(throws: CallFailure.self) { try cluster.get("") }
        #expect(failure?.code == .invalidArgument)
        #expect(cluster.network.arrivals.isEmpty)
    }

    @Test func cancelledReadFailsImmediatelyAndCancelsInFlightRequests() throws {
        let cluster = try TestCluster(["n1", "n2"])
        for node in ["n1", "n2"] { cluster.network.script(node, .hang) }
        let read = cluster.startGet()
        cluster.world.pass(milliseconds: 300)
        read.cancel()
        let failure = try #require(read.failure)
        #expect(failure.code == .cancelled)
        #expect(cluster.network.cancelled == ["n1", "n2"])
        read.cancel()
        cluster.world.run()
    }

    @Test(arguments: [RoundRobinBalancer(), LeastCostBalancer()] as [any Balancer])
    func spreadsReadsOverTwoReplicas(balancer: any Balancer) throws {
        let cluster = try TestCluster(["n1", "n2"], balancer: balancer)
        for _ in 0..<1000 { _ = try cluster.get() }
        let readCount = cluster.network.arrivals(at: "n1").count
        #expect((350...650).contains(readCount))
    }

    /// The reads of a dead node are spread over all other replicas, instead of all going to the next one.
    @Test func spreadsADeadNodesReads() throws {
        let cluster = try TestCluster(["n1", "n2", "n3"], balancer: RoundRobinBalancer())
        cluster.network.script("n1", .fail(refused))
        for _ in 0..<1000 { _ = try cluster.get() }
        #expect((450...550).contains(cluster.network.arrivals(at: "n2").count))
        #expect(cluster.network.arrivals(at: "n1").count <= 2)
    }

    // MARK: Hedging

    @Test func aHedgedReadIsAnsweredByTheSecondReplica() throws {
        let cluster = try TestCluster(["n1", "n2"])
        cluster.store("v")
        cluster.network.script("n1", .hang)
        let start = cluster.now
        #expect(try cluster.get(isHedged: true) == "v")
        #expect(cluster.now == start + 20)
        #expect(cluster.network.cancelled == ["n1"])
    }

    @Test func nodeThatLosesToHedgeIsAvoidedUntilItResponds() throws {
        let cluster = try TestCluster(["n1", "n2"])
        cluster.network.script("n1", .hang, .serve)
        for _ in 0..<5 { _ = try cluster.get(isHedged: true) }
        #expect(cluster.network.arrivals(at: "n1").count == 1)
        cluster.client.nodes.state(of: "n1").report(load: 0)
        _ = try cluster.get(isHedged: true)
        #expect(cluster.network.arrivals(at: "n1").count == 2)
    }

    /// The reads wait for a commit at both replicas, so their hedges are wasted.
    @Test func wastedHedgesLeaveHalfOfTheBudgetToRetries() throws {
        let cluster = try TestCluster(["n1", "n2"])
        for node in ["n1", "n2"] { cluster.network.script(node, .serveLate(200)) }
        let reads = (0..<200).map { _ in cluster.startGet(isHedged: true) }
        for read in reads { _ = try cluster.end(of: read) }
        let remainingBudget = cluster.client.retryBudget.saved(now: cluster.world.monotonicMicroseconds)
        #expect((49...53).contains(remainingBudget))
    }

    /// More reads are in flight to n1 than the budget can hedge. The first hedges reveal that n1 is unresponsive.
    @Test func hedgesForUnresponsiveNodeBypassRetryBudget() throws {
        let cluster = try TestCluster(["n1", "n2"])
        cluster.network.script("n1", .hang)
        cluster.network.script("n2", .serveLate(1))
        let start = cluster.now
        let reads = (0..<200).map { _ in cluster.startGet(isHedged: true) }
        for read in reads { _ = try cluster.end(of: read) }
        #expect(cluster.now == start + 41)
    }

    @Test func hedgeDelayAdaptsToHighLatencyReplicas() throws {
        let cluster = try TestCluster(["n1", "n2"])
        for node in ["n1", "n2"] { cluster.network.script(node, .serveLate(50)) }
        for _ in 0..<100 { _ = try cluster.get(isHedged: true) }
        #expect(cluster.network.arrivals.count == 102)
    }

    /// A thousand reads are in flight when their node becomes unreachable.
    @Test func failoverFromUnresponsiveNodeBypassesRetryBudget() throws {
        let cluster = try TestCluster(["n1", "n2"])
        cluster.network.script("n1", .hang)
        let reads = (0..<1000).map { _ in cluster.startGet() }
        for read in reads { #expect(throws: Never.self) { try cluster.end(of: read) } }
    }

    @Test func hedgesConsumeRetryBudget() throws {
        let cluster = try TestCluster(["n1", "n2"])
        cluster.network.script("n1", .hang)
        let before = cluster.client.retryBudget.saved(now: cluster.world.monotonicMicroseconds)
        _ = try cluster.get(isHedged: true)
        #expect(cluster.client.retryBudget.saved(now: cluster.world.monotonicMicroseconds) < before)
    }

    /// n1 either hangs, or is only slower than the hedge. Responses to other requests show that a slow node is alive.
    @Test(arguments: [false, true])
    func nodeThatAlwaysLosesToHedgesIsEjectedOnlyIfUnresponsive(isSlow: Bool) throws {
        let cluster = try TestCluster(["n1", "n2"])
        cluster.network.script("n1", .hang)
        let node = cluster.client.nodes.state(of: "n1")
        let start = cluster.now
        while !node.isEjected, cluster.now < start + 1000 {
            _ = try cluster.get(isHedged: true)
            if isSlow { node.report(load: 0) }
            cluster.world.pass(milliseconds: 10)
        }
        #expect(node.isEjected != isSlow)
        if !isSlow { #expect(cluster.now >= start + attemptMilliseconds, "not before the attempt timeout") }
    }

    // MARK: Async calls

    /// An async read first awaits a single response. If that fails, it continues like a read with a callback.
    @Test func asyncReadsFailOverLikeCallbackReads() async throws {
        let cluster = try TestCluster(["n1", "n2"], isPrompt: true)
        cluster.store("v")
        let request = GetRequest(key: Array("k".utf8))
        #expect(try await cluster.client.get(request, timeoutMilliseconds: 1000).wasFound)
        #expect(cluster.network.arrivals.map(\.node) == ["n1"])
        cluster.network.script("n1", .fail(refused))
        #expect(try await cluster.client.get(request, timeoutMilliseconds: 1000).wasFound)
        #expect(cluster.network.arrivals.map(\.node) == ["n1", "n1", "n2"])
        cluster.network.script("n2", .fail(RPCError(.invalidArgument, "too long")))
        await #expect(throws: CallFailure.self) {
            try await cluster.client.get(request, timeoutMilliseconds: 1000)
        }
    }

    @Test func taskCancellationCancelsRead() async throws {
        let cluster = try TestCluster(["n1", "n2"], isPrompt: true)
        cluster.network.script("n1", .hang)
        let read = Task {
            try await cluster.client.get(GetRequest(key: Array("k".utf8)), timeoutMilliseconds: 1000)
        }
        while cluster.network.arrivals.isEmpty { await Task.yield() }
        read.cancel()
        let failure = await #expect(throws: CallFailure.self) { try await read.value }
        #expect(failure?.code == .cancelled)
    }
}
