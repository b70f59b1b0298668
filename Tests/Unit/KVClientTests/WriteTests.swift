import KVCore
import KVWire
import TestTiers
import Testing

@testable import KVClient

/// A write goes to the primary of its shard's newest view, with one call id until it is answered (S5).
@Suite struct WriteTests {
    private let seven = View(7, "n1", "n2", "n3")
    private let eight = View(8, "n2", "n3")

    /// A cluster whose nodes know a view, and a client that knows it too.
    private func cluster() throws -> TestCluster {
        let cluster = try TestCluster(["n1", "n2", "n3"])
        cluster.network.tell(seven, to: "n1", "n2", "n3")
        cluster.client.learn(seven)
        try cluster.set("first")
        return cluster
    }

    @Test func theFirstWriteAsksForTheViewAndTheNextOnesCarryIt() throws {
        let cluster = try TestCluster(["n2", "n1", "n3"])
        cluster.network.tell(seven, to: "n1", "n2", "n3")
        let start = cluster.now
        try cluster.set("v")
        #expect(cluster.network.arrivals.map(\.node) == ["n2", "n1"])
        #expect(cluster.network.sets.map(\.view) == [View.Number.unknown, 7])
        #expect(Set(cluster.network.sets.map(\.call)).count == 1, "the id stays")
        #expect(cluster.now == start, "a redirect is not waited for")
        try cluster.set("w")
        #expect(cluster.network.sets.last?.view == 7)
        #expect(cluster.network.sets.count == 3)
    }

    /// Servers whose map has another number of shards may put both calls into one deduplication table.
    @Test func theCallsOfTwoShardsHaveDifferentIDs() {
        let calls = CallIDs(time: TestWorld(), random: .greatest)
        let (first, second) = (calls.begin(1), calls.begin(2))
        #expect(first.number == second.number && first.client != second.client)
        calls.end(second)
        #expect(calls.begin(1).firstOpen == 1)
        #expect(calls.begin(2).firstOpen == 2)
    }

    /// An id with the wrong time leaves its write in doubt if the primary fails before it has refused the id.
    @Test func theFirstCallToAShardHasTheClockOfAnEarlierRefusal() {
        let calls = CallIDs(time: TestWorld(), random: .greatest)
        let serverTime = calls.begin(1).began + 86_400_000
        var refusal = RPCError(.failedPrecondition, "", reason: .tooOld, serverTimeMilliseconds: serverTime)
        refusal.callCutoffMilliseconds = serverTime + 5000
        calls.adjust(1, to: refusal)
        #expect(calls.begin(1).began == serverTime + 5001)
        #expect(calls.begin(2).began == serverTime)
    }

    @Test func deletesToo() throws {
        let cluster = try cluster()
        try cluster.write(DeleteRequest(key: Array("k".utf8)))
        #expect(try cluster.get() == nil)
    }

    @Test func anEmptyKeyIsRefusedHere() throws {
        let cluster = try TestCluster(["n1"])
        let failure = #expect(throws: CallFailure.self) { try cluster.write(SetRequest(key: [], value: [])) }
        #expect(failure?.code == .invalidArgument)
        #expect(cluster.network.arrivals.isEmpty)
    }

    @Test func everyAttemptIsTheSameCall() throws {
        let cluster = try cluster()
        cluster.network.script("n1", .fail(notReady), .fail(overloaded), .serve)
        let wall = cluster.world.wallMilliseconds
        try cluster.write(SetRequest(key: Array("k".utf8), value: [], ttlMilliseconds: 25))
        let sets = cluster.network.sets.dropFirst()
        #expect(sets.map(\.ttlMilliseconds) == [25, 25, 25])
        #expect(sets.allSatisfy { $0.call == CallID(client: .max, number: 2, firstOpen: 2, began: wall) })
    }

    /// The shard keeps the results from `firstOpen` on, so a call that stayed open would fill its memory.
    @Test func aCallIsOpenUntilItEndsInAnyWay() throws {
        let cluster = try cluster()
        cluster.network.script("n1", .hang, .hang, .fail(RPCError(.invalidArgument, "too large")), .serve)
        let (cancelled, late) = (cluster.startSet("a"), cluster.startSet("b", timeout: 10))
        #expect(throws: CallFailure.self) { try cluster.set("c") }
        #expect(throws: CallFailure.self) { try cluster.end(of: late) }
        try cluster.set("d")
        cancelled.cancel()
        try cluster.set("e")
        #expect(cluster.network.sets.map(\.call.number) == [1, 2, 3, 4, 5, 6])
        #expect(cluster.network.sets.map(\.call.firstOpen) == [1, 2, 2, 2, 2, 6])
    }

    /// The first attempt changed what the condition looks at, and its answer was lost.
    @Test func aRepeatedCallGetsItsFirstAnswer() throws {
        let cluster = try cluster()
        cluster.network.script("n1", .serveAndCut, .serve)
        let request = SetRequest(key: [1], value: [], condition: .absent, withVersion: true)
        #expect(try cluster.write(request) == MutationResponse(version: Version(rawValue: 2)))
        cluster.network.script("n1", .serveAndCut, .serve)
        #expect(try cluster.write(request) == MutationResponse(isConditionFailed: true, version: Version(rawValue: 2)))
    }

    // MARK: A call is too old

    @Test func aCallWhoseOnlyCopyIsTooOldBeginsAnew() throws {
        let cluster = try cluster()
        let cutoff = cluster.world.wallMilliseconds + 10_000
        cluster.network.forgetCalls(cutoff: cutoff)
        try cluster.set("v")
        try cluster.set("w")
        let calls = cluster.network.sets.dropFirst().map(\.call)
        #expect(calls.map(\.number) == [2, 3, 4] && calls.map(\.firstOpen) == [2, 3, 4])
        #expect(calls.map { $0.began > cutoff } == [false, true, true])
    }

    @Test func aCallWhoseCopiesAreAllTooOldBeginsAnew() throws {
        let cluster = try cluster()
        cluster.network.forgetCalls(cutoff: cluster.world.wallMilliseconds + 10_000)
        cluster.network.script("n1", .fail(RPCError(.unavailable, "refused", reason: .refused)), .serve)
        for node in ["n2", "n3"] { cluster.network.script(node, .serveLate(200)) }
        try cluster.set("v")
        let calls = cluster.network.sets.dropFirst().map(\.call.number)
        #expect(calls.count { $0 == 2 } >= 3 && calls.last == 3)
    }

    /// The call is executed, its answer is lost, and the shard forgets it.
    private func forgottenWrite(_ cluster: TestCluster) -> Result<MutationResponse, any Error> {
        cluster.network.script("n1", .serveAndCut, .serve)
        let write = cluster.startSet("v")
        cluster.world.run { cluster.network.writeCount == 2 }
        cluster.network.forgetCalls(cutoff: cluster.world.wallMilliseconds + 10_000)
        return Result { try cluster.end(of: write) }
    }

    @Test func aRefusedStepEndsTheDoubt() throws {
        let cluster = try cluster()
        cluster.network.script("n1", .cut, .fail(RPCError(RefusedStep(index: 3))))
        let failure = #expect(throws: CallFailure.self) { try cluster.set("v") }
        #expect(failure?.code == .failedPrecondition && failure?.isIndeterminate == false)
        #expect(failure?.replicas.last?.error.refusedStep?.index == 3)
    }

    @Test func aCallInDoubtThatIsTooOldStaysInDoubt() throws {
        let cluster = try cluster()
        let failure = #expect(throws: CallFailure.self) { try forgottenWrite(cluster).get() }
        #expect(failure?.code == .unknown && failure?.isIndeterminate == true)
        #expect(cluster.network.writeCount == 2)
    }

    #if ABLATIONS
        @Test func withoutTheOnlyCopyRuleACallTakesEffectTwice() throws {
            let cluster = try cluster()
            cluster.client.leaveOut([.onlyCopy])
            _ = try forgottenWrite(cluster).get()
            #expect(cluster.network.writeCount == 3)
        }
    #endif

    // MARK: The primary does not answer

    /// The server recognises the call, so that nothing happens twice.
    @Test func aWriteWhoseConnectionIsLostIsSentAgainWithItsID() throws {
        let cluster = try cluster()
        cluster.network.script("n1", .serveAndCut, .serve)
        try cluster.set("v")
        #expect(Set(cluster.network.sets.suffix(2).map(\.call)).count == 1)
        #expect(try cluster.get() == "v")
        #expect(cluster.network.writeCount == 2)
        #expect(cluster.network.sets.map(\.view) == [7, 7, 7], "one lost connection is no reason for a detour")
    }

    @Test func theFirstViewIsNoReasonToAskItsPrimaryEarly() throws {
        let cluster = try TestCluster(["n1", "n2", "n3"])
        cluster.network.tell(seven, to: "n1", "n2", "n3")
        cluster.network.script("n1", .fail(overloaded), .serve)
        let start = cluster.now
        try cluster.set("v")
        #expect(cluster.network.arrivals.map(\.node) == ["n1", "n1"])
        #expect(cluster.now == start + 20 && cluster.client.view(of: 1) == seven)
    }

    @Test func withoutAViewTheNextNodeForwards() throws {
        let cluster = try TestCluster(["n1", "n2", "n3"])
        cluster.network.tell(eight, to: "n1", "n2", "n3")
        cluster.network.script("n1", .fail(refused))
        try cluster.set("v")
        #expect(cluster.network.sets.map(\.view) == [View.Number.unknown, View.Number.none])
        try cluster.set("w")
        #expect(cluster.client.view(of: 1) == eight)
    }

    /// n2 is slow to forward the write, so the client asks for the view, which only confirms that n1 is the primary.
    @Test func theFirstViewIsNoReasonToAskAForwardingNodeAgain() throws {
        let cluster = try TestCluster(["n1", "n2"])
        cluster.network.tell(View(7, "n1", "n2"), to: "n1", "n2")
        cluster.network.script("n1", .fail(refused))
        cluster.network.script("n2", .serveLate(200))
        try cluster.set("v")
        #expect(cluster.client.view(of: 1)?.number == 7)
        #expect(cluster.network.arrivals(at: "n2").compactMap(\.set).count == 1)
    }

    /// Only this client cannot reach n1, so no newer view will come.
    @Test(arguments: [(TestNetwork.Behaviour.hang, 250), (.fail(refused), 0)])
    func aWriteGoesThroughAnotherMember(behaviour: TestNetwork.Behaviour, wait: Int) throws {
        let cluster = try cluster()
        cluster.network.script("n1", behaviour)
        let start = cluster.now
        try cluster.set("v")
        #expect(cluster.now == start + UInt64(wait))
        #expect(cluster.network.arrivals.suffix(2).map(\.node) == ["n1", "n2"])
        #expect(cluster.network.sets.suffix(2).map(\.view) == [7, View.Number.none])
        #expect(Set(cluster.network.sets.suffix(2).map(\.call)).count == 1)
        try cluster.set("w")
        #expect(cluster.now == start + UInt64(wait + wait / 10), "the client knows that n1 is silent")
    }

    /// A detour would bring it the same call once more.
    @Test func anOverloadedPrimaryGetsNoDetour() throws {
        let cluster = try cluster()
        cluster.network.script("n1", .fail(overloaded))
        #expect(throws: CallFailure.self) { try cluster.set("v", timeout: 200) }
        try #require(cluster.client.nodes.isEjected("n1"))
        cluster.network.script("n1", .serveLate(100))
        try cluster.set("v")
        #expect(cluster.network.arrivals.allSatisfy { $0.node == "n1" })
    }

    @Test func aMemberThatDoesNotForwardIsPassedOver() throws {
        let cluster = try cluster()
        for behaviour in [.hang, .fail(notReady)] as [TestNetwork.Behaviour] {
            cluster.network.script("n1", .hang)
            cluster.network.script("n2", behaviour)
            try cluster.set("v")
            #expect(cluster.network.arrivals.suffix(3).map(\.node) == ["n1", "n2", "n3"])
        }
    }

    /// n1 hangs. After an attempt's time the others are asked for a newer view, and there is one at 700 ms.
    @Test func aWriteGoesToTheNextPrimaryWhenThereIsOne() throws {
        let cluster = try cluster()
        cluster.network.refuseToForward()
        cluster.network.script("n1", .hang)
        let start = cluster.now
        let network = cluster.network
        _ = cluster.world.after(milliseconds: 700) { [eight] in network.tell(eight, to: "n2", "n3") }
        try cluster.set("v")
        #expect((start + 700...start + 860).contains(cluster.now))
        #expect(cluster.network.arrivals.last?.node == "n2" && cluster.network.sets.last?.view == 8)
        #expect(Set(cluster.network.sets.dropFirst().map(\.call)).count == 1)
        #expect(cluster.network.viewQuestions.first?.time == start + 250)
        #expect(cluster.network.viewQuestions.allSatisfy { $0.node != "n1" })
    }

    /// n1 is slow, but answers others: the first answer is waited for, and nothing is sent twice.
    @Test func aSlowPrimaryIsWaitedFor() throws {
        let cluster = try cluster()
        cluster.network.script("n1", .serveLate(900), .serve)
        let (start, before) = (cluster.now, cluster.network.sets.count)
        let write = cluster.startSet("v")
        for _ in 0..<8 {
            cluster.world.pass(milliseconds: 100)
            _ = try cluster.get()
        }
        _ = try cluster.end(of: write)
        #expect(cluster.now == start + 900)
        #expect(cluster.network.sets.count == before + 1)
    }

    @Test func aRefusedConnectionIsLookedAfterAtOnce() throws {
        let cluster = try cluster()
        cluster.network.refuseToForward()
        cluster.network.script("n1", .fail(refused))
        cluster.network.tell(eight, to: "n2", "n3")
        let start = cluster.now
        try cluster.set("v")
        #expect(cluster.now == start)
        #expect(cluster.network.arrivals.last?.node == "n2")
    }

    /// A hundred callers wait for one shard: their client asks as seldom as for one.
    @Test func callersShareTheSearchForAView() throws {
        let cluster = try cluster()
        cluster.network.refuseToForward()
        cluster.network.script("n1", .hang)
        let writes = (0..<100).map { _ in cluster.startSet("v") }
        cluster.world.pass(milliseconds: 1000)
        #expect((5...15).contains(cluster.network.viewQuestions.count))
        for write in writes { write.cancel() }
        cluster.world.run()
        let count = cluster.network.viewQuestions.count
        cluster.world.pass(milliseconds: 1000)
        #expect(cluster.network.viewQuestions.count == count, "nobody waits any more")
    }

    @Test func aWriteWithoutAnAnswerIsInDoubt() throws {
        let cluster = try cluster()
        cluster.network.refuseToForward()
        cluster.network.script("n1", .hang)
        let start = cluster.now
        let failure = #expect(throws: CallFailure.self) { try cluster.set("v") }
        #expect(cluster.now == start + 3000)
        #expect(failure?.code == .unknown)
        #expect(failure?.isIndeterminate == true)
        #expect(failure?.replicas.last?.node == "n1")
    }

    @Test func aWriteThatNeverLeftHasFailed() throws {
        let cluster = try cluster()
        cluster.network.refuseToForward()
        cluster.network.script("n1", .fail(refused))
        let failure = #expect(throws: CallFailure.self) { try cluster.set("v") }
        #expect(failure?.code == .unavailable)
        #expect(failure?.isIndeterminate == false)
    }

    @Test func aCancelledWriteSaysWhetherItMayHaveHappened() throws {
        let cluster = try cluster()
        cluster.network.refuseToForward()
        for (behaviour, isInDoubt) in [(.hang, true), (.fail(refused), false)] as [(TestNetwork.Behaviour, Bool)] {
            cluster.network.script("n1", behaviour)
            let write = cluster.startSet("v")
            cluster.world.pass(milliseconds: 5)
            write.cancel()
            let failure = try #require(write.failure)
            #expect(failure.code == .cancelled)
            #expect(failure.isIndeterminate == isInDoubt)
        }
    }

    // MARK: The primary refuses

    @Test func aPrimaryThatIsNotReadyIsAskedAgain() throws {
        let cluster = try cluster()
        cluster.network.script("n1", .fail(notReady), .serve)
        let start = cluster.now
        try cluster.set("v")
        #expect(cluster.now == start + 20)
    }

    @Test func hintedRetriesBackOffAndStopBeforeTheDeadline() throws {
        let cluster = try cluster()
        cluster.network.script("n1", .fail(notReady))
        let failure = #expect(throws: CallFailure.self) { try cluster.set("v", timeout: 3000) }
        #expect(failure?.isIndeterminate == false && failure?.isOutOfBudget == false)
        // The shortest backoffs are 20, 20, 20, 40 and then 50 ms, and the last retry leaves after 2,900 ms.
        #expect(cluster.network.sets.dropFirst().count == 61)
    }

    @Test func hintedBackoffNeverExceeds100Milliseconds() {
        let waits = (4..<200).map { RetryWait.milliseconds(after: notReady, attempt: $0, .system) }
        #expect(waits.allSatisfy { (50...100).contains($0) })
    }

    @Test func aFullServerIsAFinalAnswer() throws {
        let cluster = try cluster()
        cluster.network.refuseToForward()
        let full = RPCError(.resourceExhausted, "full", reason: .memoryFull)
        cluster.network.script("n1", .fail(full))
        let failure = #expect(throws: CallFailure.self) { try cluster.set("v") }
        #expect(failure?.code == .resourceExhausted)
        #expect(failure?.isIndeterminate == false)
        cluster.network.script("n1", .serveAndCut, .fail(full))
        let doubt = #expect(throws: CallFailure.self) { try cluster.set("v") }
        #expect(doubt?.isIndeterminate == true, "the first attempt may have found room")
    }

    /// For example, it was written, but a disk failed.
    @Test func unknownIsAFinalAnswer() throws {
        let cluster = try cluster()
        cluster.network.script("n1", .fail(RPCError(.unknown, "a disk fails", reason: .indeterminate)), .serve)
        let failure = #expect(throws: CallFailure.self) { try cluster.set("v") }
        #expect(failure?.code == .unknown && failure?.isIndeterminate == true)
    }

    /// All nodes answer that they are overloaded: at most a tenth more is sent than was asked for.
    @Test(.slow) func anOverloadIsNotMadeWorse() throws {
        let cluster = try cluster()
        cluster.network.script("n1", .fail(overloaded))
        let before = cluster.network.arrivals.count
        var wereOutOfBudget = 0
        for _ in 0..<5000 {
            let failure = #expect(throws: CallFailure.self) { try cluster.set("v", timeout: 100) }
            if failure?.isOutOfBudget == true {
                wereOutOfBudget += 1
                #expect(failure?.code == .resourceExhausted)
            }
        }
        let seconds = Double(cluster.now) / 1000
        let limit = 5000 * 1.1 + RetryBudget.floorPerSecond * seconds + RetryBudget.maxSaved
        #expect(Double(cluster.network.arrivals.count - before) <= limit)
        #expect(wereOutOfBudget > 2500)
    }

    /// A thousand writes were on their way when their primary died: none fails for want of a budget.
    @Test func whatFollowsADeadPrimaryNeedsNoBudget() throws {
        let cluster = try cluster()
        cluster.network.refuseToForward()
        cluster.network.script("n1", .cut)
        let writes = (0..<1000).map { _ in cluster.startSet("v") }
        cluster.world.pass(milliseconds: 300)
        cluster.network.tell(eight, to: "n2", "n3")
        for write in writes { #expect(throws: Never.self) { try cluster.end(of: write) } }
    }

    // MARK: Calls by tasks

    @Test func tasksWriteTheSame() async throws {
        let cluster = try TestCluster(["n1", "n2"], isPrompt: true)
        cluster.network.tell(seven, to: "n1", "n2")
        cluster.network.forgetCalls(cutoff: cluster.world.wallMilliseconds)
        let request = SetRequest(key: Array("k".utf8), value: Array("v".utf8), withVersion: true)
        for number in 1...3 as ClosedRange<UInt64> {
            let outcome = try await cluster.client.write(request, timeoutMilliseconds: 1000)
            #expect(outcome == MutationResponse(version: Version(rawValue: number)))
        }
        #expect(cluster.network.sets.map(\.call.firstOpen) == [1, 2, 3, 4], "the first call was too old")
    }

    /// The task's first request leaves before anything looks at the cancellation.
    @Test func aCancelledTaskSaysThatItsWriteMayHaveHappened() async throws {
        let cluster = try TestCluster(["n1"], isPrompt: true)
        cluster.network.script("n1", .hang, .serve)
        let request = SetRequest(key: [1], value: [])
        let write = Task {
            withUnsafeCurrentTask { $0?.cancel() }
            return try await cluster.client.write(request, timeoutMilliseconds: 1000)
        }
        let failure = await #expect(throws: CallFailure.self) { try await write.value }
        #expect(failure?.code == .cancelled && failure?.isIndeterminate == true)
        _ = try await cluster.client.write(request, timeoutMilliseconds: 1000)
        #expect(cluster.network.sets.map(\.call.firstOpen) == [1, 2])
    }
}
