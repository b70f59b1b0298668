import KVCore
import KVMetadata
import KVServerProtocol
import KVStorage
import KVWire
import Synchronization
import Testing

@testable import KVMembership
@testable import KVNode
@testable import KVReplica

/// The primary orders, the replicas apply, and answers wait for the commit (S1 to S9).
@Suite struct ReplicationTests {
    private let replicas = Replicas()
    private var n1: Server { replicas.n1 }
    private var n2: Server { replicas.n2 }
    private var n3: Server { replicas.n3 }

    // MARK: Held answers

    @Test func aWriteIsAnsweredWhenAllReplicasHaveIt() {
        var request = replicas.set([1], [2])
        request.withVersion = true
        let write = n1.submit(request)
        replicas.deliver(from: n1, to: [n2])
        #expect(write.isWaiting && n2.record([1])?.value == [2] && n3.record([1]) == nil)
        replicas.deliver(from: n1, to: [n3])
        // The no-op entry is the view's first.
        #expect(write.response?.version == Version(view: 2, count: 2))
        #expect(n1.tailBytes == 0 && n2.tailBytes > 0)
        replicas.settleCommits()
        #expect(replicas.all.allSatisfy { $0.commit == n1.last && $0.tailBytes == 0 })
    }

    @Test func allThatSeesAnUncommittedWriteWaitsWithIt() {
        replicas.store([9], [9])
        let request = replicas.set([1], [2])
        let write = n1.submit(request)
        replicas.deliver(from: n1, to: [n2])
        let reads = [n1, n2].map { $0.submit(GetRequest(key: [1])) }
        let pages = [n1, n2].map { $0.submit(GetShardContentsRequest(shard: 1)) }
        let repeated = n1.submit(request)
        var conditional = replicas.set([1], [3])
        conditional.condition = .absent
        let failed = n1.submit(conditional)
        #expect([write, repeated, failed].allSatisfy { $0.isWaiting })
        #expect(reads.allSatisfy { $0.isWaiting } && pages.allSatisfy { $0.isWaiting })
        #expect(n2.submit(GetRequest(key: [9])).response?.value == [9])
        #expect(n3.submit(GetRequest(key: [1])).response?.wasFound == false)

        replicas.settle()
        #expect(reads.allSatisfy { $0.response?.value == [2] } && pages.allSatisfy { $0.response?.values.count == 2 })
        #expect(write.response == MutationResponse() && repeated.response == MutationResponse())
        #expect(failed.response == MutationResponse(isConditionFailed: true, version: n1.record([1])!.version))
    }

    /// No clock moves in this test.
    @Test(arguments: [false, true]) func aReplicaThatHoldsAReadAsksForTheCommit(isCommitted: Bool) {
        let write = n1.submit(replicas.set([1], [1]))
        replicas.deliver(from: n1, to: isCommitted ? [n2, n3] : [n2])
        let read = n2.submit(GetRequest(key: [1]))
        replicas.deliver(from: n2, to: [n1])
        #expect(read.isWaiting == !isCommitted && write.isWaiting == !isCommitted)
        while replicas.deliver(from: n1, to: [n2, n3]) {}
        #expect(read.response?.value == [1])
    }

    @Test func aCommitThatNobodyWaitsForTakesNoStoreOfItsOwnAtFirst() {
        _ = n1.submit(replicas.set([1], [1]))
        replicas.deliver(from: n1, to: [n2, n3])
        n1.now += ReplicationSender.commitDelay.upperBound - 1
        #expect(!replicas.deliver(from: n1, to: [n2, n3]) && n2.commit < n2.last)
        n1.now += 1
        #expect(replicas.deliver(from: n1, to: [n2, n3]) && n2.commit == n2.last)
    }

    @Test func laterWritesDoNotHoldUpARead() {
        _ = n1.submit(replicas.set([1], [1]))
        let read = n1.submit(GetRequest(key: [1]))
        replicas.deliver(from: n1, to: [n2])
        let second = n1.submit(replicas.set([1], [2]))
        replicas.deliver(from: n1, to: [n3])
        #expect(read.response?.value == [1] && second.isWaiting)
    }

    /// A small request would else keep any number of large answers in memory.
    @Test func aGetThatWaitsCostsItsValue() {
        _ = n1.submit(replicas.set([1], Array(repeating: 1, count: 3000)))
        let gets = (100..<104).flatMap { Server.frame(.get, $0, GetRequest(key: [1]).encoded()) }
        #expect(n1.exchange(gets, outputLimit: 5000).isEmpty)
        #expect((6000..<6100).contains(n1.handler.lateBytes))
    }

    @Test func aPrimaryWithoutALeaseAsksItsReplicasBeforeItReads() {
        replicas.store([1], [1])
        n1.setLease(false)
        let read = n1.submit(GetRequest(key: [1]))
        replicas.settle([n1, n2])
        #expect(read.isWaiting)
        replicas.settle()
        #expect(read.response?.value == [1])
    }

    @Test(arguments: [false, true]) func pendingResponsesEndWithTheirDeadlineOrTheirReplica(isDropped: Bool) {
        let write = n1.submit(replicas.set([1], [1]))
        let read = n1.submit(GetRequest(key: [1]))
        if isDropped { n1.node.replicas.drop(1) } else { n1.now += 5000 }
        #expect(write.error?.code == .unavailable && write.error?.reason == .indeterminate)
        #expect(read.error?.reason == .notReady)
    }

    @Test func belowTheMinimumOfMembersWritesAreRefusedOrHeldAndReadsGoOn() {
        let earlier = n1.submit(replicas.set([1], [1]))
        replicas.publish([n1]) { $0.tooFewMembers = "too few" }
        #expect(n1.submit(replicas.set([2], [2])).error?.message == "too few" && n1.record([2]) == nil)
        #expect(earlier.isWaiting && n1.submit(GetRequest(key: [1])).response?.value == [1])
        replicas.publish([n1])
        #expect(earlier.response != nil)
    }

    // MARK: The tail

    @Test(arguments: [false, true]) func anAppendThatFailsIsSentAgainAndAppliedOnce(hasArrived: Bool) {
        let writes = (1...3).map { n1.submit(replicas.set([1], [$0])) }
        let appends = n1.world.takeSent(to: ["n2"])
        if hasArrived { _ = n2.submit(.appendEntries, appends[0].payload) }
        appends[0].complete(.failure(.connectionLost))
        for store in appends.dropFirst() {
            store.complete(.success(n2.answer(to: n2.submit(.appendEntries, store.payload))!))
        }
        #expect(n2.record([1])?.value == (hasArrived ? [3] : nil), "nothing is applied behind a gap")
        replicas.settleCommits()
        #expect(writes.allSatisfy { $0.response != nil })
        #expect(replicas.all.allSatisfy { $0.record([1])?.value == [3] && $0.commit == n1.last && $0.tailBytes == 0 })
    }

    @Test func theWritesOfOnePassTravelInOneStoreToEachNode() {
        let replicas = Replicas(shardCount: 4)
        let sets = (0..<20).flatMap { Server.frame(.set, UInt32($0), replicas.set([$0], [1]).encoded()) }
        replicas.n1.run(sets)
        #expect(replicas.n1.world.takeSent().map(\.node).sorted() == ["n2", "n3"])
    }

    @Test func aShardThatHangsRefusesOnlyItsOwnWrites() {
        let replicas = Replicas(shardCount: 8, memoryLimitBytes: 32 << 20)
        let (n1, value) = (replicas.n1, [UInt8](repeating: 1, count: 300_000))
        let writes = (0..<100).map { _ in n1.submit(replicas.set(n1.key(shard: 1), value)) }
        let taken = writes.filter { $0.error?.reason != .overloaded }
        #expect((20..<60).contains(taken.count), "it borrows more than an eighth, and less than half")
        let other = n1.submit(replicas.set(n1.key(shard: 2), value))
        replicas.settle()
        #expect(other.response != nil && taken.allSatisfy { $0.response != nil })
    }

    @Test func theLargestEntryReachesTheReplicas() {
        let key = [UInt8](repeating: 1, count: n1.limits.maxKeyBytes)
        replicas.store(key, Array(repeating: 1, count: n1.limits.maxValueBytes))
        #expect(n3.record(key)?.value?.count == n1.limits.maxValueBytes)
    }

    @Test func shardsWithLargeEntriesTakeTurns() {
        let replicas = Replicas(shardCount: 2, members: 2)
        let (n1, large) = (replicas.n1, [UInt8](repeating: 1, count: 300_000))
        for shard in [1, 2] { for _ in 0..<24 { _ = n1.submit(replicas.set(n1.key(shard: shard), large)) } }
        let first = n1.world.takeSent(to: ["n2"])
        #expect(first.count == 14, "4 MiB are under way")
        for store in first {
            store.complete(.success(replicas.n2.answer(to: replicas.n2.submit(.appendEntries, store.payload))!))
        }
        for _ in 0..<16 { n1.run() }
        let shards = n1.world.takeSent(to: ["n2"]).prefix(8).map {
            try? AppendEntriesRequest(decoding: $0.payload).batches[0]
        }
        #expect(shards.count { $0 == 1 } == 4 && shards.count { $0 == 2 } == 4)
    }

    @Test func aReplicaWhoseAppendsKeepFailingCountsAsSilent() {
        func isStuck() -> Bool {
            let answer = HeartbeatResponse(process: replicas.n2.node.process, hasRoom: true)
            n1.node.membership.step(.heartbeatEnded(node: "n2", sentAt: n1.now, .success(answer)))
            return n1.node.membership.read { $0.links.isDown("n2") }
        }
        _ = n1.submit(replicas.set([1], [1]))
        for step in 1...40 {
            for store in n1.world.takeSent(to: ["n2"]) { store.complete(.failure(.connectionLost)) }
            if step == 5 { #expect(!isStuck(), "a short failure drops nobody") }
            replicas.pass(milliseconds: 100)
            n1.node.tick()
            n1.run()
        }
        #expect(isStuck())
    }

    /// Generated stubs are a new client with each call.
    @Test func aFloodOfClientsFillsNoMemoryAndEndsSoon() {
        let replicas = Replicas(memoryLimitBytes: 16 << 20, members: 1)
        let n1 = replicas.n1
        func isTaken(from client: UInt64) -> Bool {
            let call = CallID(client: client, number: 0, firstOpen: 0, began: n1.world.wall.milliseconds)
            return n1.submit(SetRequest(key: [1], value: [], call: call)).response != nil
        }
        let refused = (100..<80_000).first { !isTaken(from: $0) }
        #expect(refused ?? 0 > 10_000)
        #expect(isTaken(from: 0), "a write without an id")
        for _ in 0..<3 {
            replicas.pass(milliseconds: RetentionHistory.period)
            n1.node.runHousekeeping()
        }
        #expect(isTaken(from: 50_000))
        #expect(n1.node.budget.calls.load(ordering: .relaxed) < 10_000)
    }

    /// A large entry needs an AppendEntries request of its own.
    @Test func aBusyShardDoesNotKeepBackTheLargeEntryOfAnother() {
        let replicas = Replicas(shardCount: 2)
        let n1 = replicas.n1
        let output = OutputBuffer()
        /// One pass of a loop that never sleeps.
        func pass(_ sets: [SetRequest]) {
            for set in sets {
                set.encoded().withUnsafeBytes { payload in
                    let frame = RequestFrame(method: .set, requestID: 1, timeoutMilliseconds: 0, payload: payload)
                    _ = [frame].withUnsafeBufferPointer {
                        n1.handler.handle($0, now: n1.now, outputLimit: .max, output: output)
                    }
                }
            }
            _ = n1.handler.endPass(now: n1.now)
        }
        pass([replicas.set(n1.key(shard: 1), Array(repeating: 1, count: 500_000)), replicas.set(n1.key(shard: 2), [1])])
        for _ in 0..<5 { pass([replicas.set(n1.key(shard: 2), [1])]) }
        #expect(n1.world.takeSent(to: ["n2"]).contains { $0.payload.count > 500_000 })
    }

    @Test(arguments: [nil, Ablation.fullReplica])
    func aReplicaTakesEntriesBeyondItsMemoryLimit(without rule: Ablation?) {
        let replicas = Replicas(memoryLimitBytes: 4 << 20, ablations: Ablations(only: rule))
        let value = [UInt8](repeating: 1, count: 100_000)
        for number in 0..<60 as Range<UInt8> {
            let entry = ReplicationBytes.entry(Version(view: 2, count: UInt32(number) + 2), key: [number], value: value)
            _ = replicas.n2.submit(AppendEntriesRequest(batches: ReplicationBytes.batch(view: 2, entry), now: 0))
        }
        guard rule == nil else { return #expect(replicas.n2.record([0]) != nil && replicas.n2.record([59]) == nil) }
        #expect(replicas.n2.record([59])?.value == value && replicas.n2.node.pool.allocatedBytes > 4 << 20)
    }

    // MARK: Views

    @Test func aPrimaryOfAnEarlierViewCommitsNothing() {
        replicas.publish([n2, n3])
        let write = n1.submit(replicas.set([1], [1]))
        replicas.settle()
        #expect(write.isWaiting && n2.record([1]) == nil && n3.record([1]) == nil)
    }

    @Test func aNewPrimaryTakesWhatItLacksAndKnowsItsCalls() {
        var request = replicas.set([1], [1])
        (request.withVersion, request.condition) = (true, WriteCondition.absent)
        _ = n1.submit(request)
        replicas.deliver(from: n1, to: [n3])
        replicas.publish([n2, n3], isReady: false)
        let repeated = n2.submit(request)
        n2.node.membership.gather(1, view: replicas.view, from: "n3")
        replicas.settle([n2, n3])
        replicas.publish([n2, n3], isNew: false)
        #expect(repeated.isWaiting)
        replicas.settle([n2, n3])
        #expect(repeated.response == MutationResponse(version: Version(view: 2, count: 2)))
        #expect(n3.commit == Version(view: 3, count: 1) && n2.record([1])?.value == [1])
    }

    @Test func aTailIsGivenOnlyInTheViewThatIsAskedFor() {
        for view: UInt64 in [1, 3] {
            #expect(n2.submit(GatherRequest(shard: 1, view: view, after: .none, views: [])).error?.reason == .notReady)
        }
    }

    @Test func aJoiningReplicaCountsAndCopiesRecordsAndCalls() {
        let replicas = Replicas(members: 2)
        let (n1, n2, n3) = (replicas.n1, replicas.n2, replicas.n3)
        let first = replicas.set([1], [1])
        _ = n1.submit(first)
        replicas.store([1], [2])
        replicas.publish([n1, n2], joining: [n3])
        let write = n1.submit(replicas.set([2], [2]))
        replicas.settle([n1, n2])
        #expect(write.isWaiting)
        n3.node.membership.copy(1, from: "n2", id: 1)
        for _ in 0..<2 { replicas.settle() }
        #expect(write.response != nil && n3.node.replicas.withReplica(1) { $0.hasAllPages && $0.isCaughtUp })
        #expect(n3.node.replicas.withReplica(1) { $0.removableTombstones.isNone })

        replicas.publish([n3])
        #expect(n3.submit(first).response != nil)
        #expect(n3.record([1])?.value == [2] && n3.record([2])?.value == [2])
    }

    @Test func aLargePageIsMergedInSlices() {
        let replicas = Replicas(members: 2)
        let (n2, n3) = (replicas.n2, replicas.n3)
        let keys: [[UInt8]] = [[1], [2], [3]]
        for key in keys { replicas.store(key, Array(repeating: 7, count: n3.node.context.slices.pageBytes)) }
        replicas.publish([replicas.n1, n2], joining: [n3])
        replicas.settleCommits()
        n3.node.membership.copy(1, from: "n2", id: 1)
        while replicas.deliver(from: n3, to: [n2]) {}
        for merged in 1...keys.count {
            #expect(keys.count { n3.record($0) != nil } == merged)
            replicas.pass(milliseconds: 0)
        }
        replicas.settle()
        #expect(n3.node.replicas.withReplica(1) { $0.hasAllPages })
    }

    @Test func afterALossCallsThatMayBeUnderWayAreTooOld() throws {
        let earlier = replicas.set([1], [1])
        n1.node.replicas.drop(1)
        replicas.publish([n1]) { ($0.logStart, $0.hasEarlierLog) = ($0.view, true) }
        let cutoff = try #require(n1.submit(earlier).error).callCutoffMilliseconds
        #expect(cutoff == n1.world.wall.milliseconds + DeduplicationTimeouts.afterLoss)
        var next = replicas.set([1], [2])
        next.call.began = cutoff + 1
        #expect(n1.submit(next).response != nil)
        #expect(n1.submit(SetRequest(key: [1], value: [3])).response != nil, "the node assigns an id that will do")
    }

    // MARK: Time to live

    @Test func aReplicasDeadlineIsByItsOwnClockAndNeverEarlier() {
        n2.now += 777_000
        _ = n1.submit(replicas.set([1], [1], ttl: 1000))
        replicas.pass(milliseconds: 30)
        replicas.deliver(from: n1, to: [n2])
        #expect(n1.record([1])?.deadline == (n1.now + 970).milliseconds)
        #expect(n2.record([1])?.deadline == (n2.now + 1000).milliseconds)
    }

    @Test func onlyThePrimaryEndsAValue() {
        replicas.store([1], [1], ttl: 100)
        let version = n1.last
        n2.maintain(milliseconds: 20_000)
        let read = n2.submit(GetRequest(key: [1]))
        #expect(read.isWaiting && n2.record([1])?.value == [1])
        replicas.settle()
        #expect(read.response?.value == [1], "by the primary's clock it lives")

        n1.maintain(milliseconds: 20_000)
        replicas.settle()
        #expect(replicas.all.allSatisfy { $0.record([1])?.value == nil && $0.record([1])!.version > version })
    }

    /// Otherwise a later primary, whose deadline is later, could show the value again.
    @Test(arguments: [false, true]) func anAnswerThatDependsOnAValuesEndWaitsForItsTombstone(isRead: Bool) {
        replicas.store([1], [1], ttl: 100)
        var delete = DeleteRequest(key: [1], view: 2, call: replicas.call())
        delete.condition = .version(n1.last)
        n1.now += 100
        let id = isRead ? n1.submit(GetRequest(key: [1])).requestID : n1.submit(delete).requestID
        #expect(n1.answer(to: id) == nil)
        replicas.settle()
        let expected = isRead ? [] : MutationResponse(isConditionFailed: true).encoded()
        #expect(n1.answer(to: id)?.header.code == 0 && n1.answer(to: id)?.payload == expected)
        #expect(n3.record([1])?.value == nil)
    }

    @Test(arguments: [nil, Ablation.committedTombstones])
    func aTombstoneStaysUntilItIsCommitted(without rule: Ablation?) {
        let replicas = Replicas(ablations: Ablations(only: rule))
        let n1 = replicas.n1
        replicas.store([1], [1])
        _ = n1.submit(DeleteRequest(key: [1], view: 2, call: replicas.call()))
        let version = n1.last
        n1.maintain(milliseconds: 200_000)
        #expect(n1.record([1])?.version == (rule == nil ? version : nil))
        replicas.settle()
        n1.maintain(milliseconds: 30_000)
        #expect(n1.record([1]) == nil && n1.node.replicas.withReplica(1) { $0.store?.purgeVersion } == version)
    }

    // MARK: Calls

    @Test func allReplicasForgetASilentClientButNotWhileItsWriteHangs() {
        let request = replicas.set([1], [1])
        _ = n1.submit(request)
        n1.maintain(milliseconds: 200_000)
        #expect(n1.submit(request).isWaiting)
        replicas.settle()
        n1.maintain(milliseconds: 10_000)
        replicas.settle()
        #expect(n1.submit(request).error?.reason == .tooOld)
        #expect(replicas.all.allSatisfy { $0.node.replicas.withReplica(1) { $0.calls.bytes } == 0 })
    }
}
