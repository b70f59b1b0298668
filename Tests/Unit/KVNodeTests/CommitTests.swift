import KVCore
import KVHistory
import KVMembership
import KVWire
import Synchronization
import Testing

@testable import KVNode
@testable import KVReplica

/// A durable entry commits once it is in the memory of all replicas, and on all disks but one. Every answer waits for
/// that.
@Suite struct CommitTests {
    private let replicas = Replicas(hasDisks: true)
    private var n1: Server { replicas.n1 }

    private func commit(_ key: [UInt8], ttl: Int64 = 0) {
        let write = n1.submit(replicas.set(key, [1], ttl: ttl))
        replicas.settle()
        replicas.flush(replicas.all)
        #expect(write.response != nil)
    }

    private func leaveAlone(isDurable: Bool = true) {
        replicas.publish([n1]) { ($0.tooFewMembers, $0.flushQuorum) = ("too few members", isDurable ? 2 : 0) }
        n1.run()
        n1.node.flushLog()
    }

    @Test(arguments: [[0, 1], [0, 2], [1, 2], [2, 0]]) func anyTwoDisksReleaseAllAnswers(order: [Int]) {
        let request = replicas.set([1], [1])
        let writes = [n1.submit(request), n1.submit(request)]
        replicas.settle()
        let reads = replicas.all.map { $0.submit(GetRequest(key: [1])) }
        let page = replicas.n2.submit(GetShardContentsRequest(shard: 1))
        let refused = n1.submit(IncrementRequest(key: [1], amount: 1))
        replicas.flush([replicas.all[order[0]]])
        replicas.settleCommits()
        #expect(writes.allSatisfy { $0.isWaiting } && reads.allSatisfy { $0.isWaiting })
        #expect(page.isWaiting && refused.isWaiting)
        replicas.flush([replicas.all[order[1]]])
        #expect(writes.allSatisfy { $0.response != nil } && reads.allSatisfy { $0.response?.value == [1] })
        #expect(page.response?.values.count == 1 && refused.error?.code == .failedPrecondition)
    }

    /// Any failure during the execution may follow from a record that the call has read.
    @Test(arguments: [false, true]) func aFailedExecutionWaitsForTheCommit(readOnly: Bool) {
        _ = n1.submit(replicas.set(Array("{db0}:a".utf8), [49]))
        replicas.settle()
        var run = RunRequest([["GET", "a"]], readOnly: readOnly)
        run.commands += "*1\r\n$x".utf8
        let refused = n1.submit(run)
        #expect(refused.isWaiting)
        replicas.flush(replicas.all)
        #expect(refused.error?.code == .invalidArgument)
    }

    @Test func twoDisksDoNotMakeUpForAMissingMemory() {
        let write = n1.submit(replicas.set([1], [1]))
        for server in [n1, replicas.n2] {
            replicas.settle([n1, replicas.n2])
            server.node.flushLog()
        }
        replicas.settle([n1, replicas.n2])
        #expect(write.isWaiting)
        replicas.settle()
        #expect(write.response != nil)
    }

    @Test func theDiskOfAJoiningReplicaDoesNotCount() {
        let replicas = Replicas(hasDisks: true, members: 2)
        replicas.publish([replicas.n1, replicas.n2], joining: [replicas.n3])
        let write = replicas.n1.submit(replicas.set([1], [1]))
        replicas.settle()
        replicas.flush([replicas.n1, replicas.n3])
        #expect(write.isWaiting)
        let page = replicas.n1.submit(GetShardContentsRequest(shard: 1, copy: ShardCopy(part: .records)))
        #expect(page.response?.values.count == 1)
        replicas.flush([replicas.n2])
        #expect(write.response != nil)
    }

    @Test func anEarlierViewsEntryCommitsWithTheNoOpEntry() {
        let (n2, n3, request) = (replicas.n2, replicas.n3, replicas.set([1], [1]))
        _ = n1.submit(request)
        replicas.settle()
        for server in [n2, n3] {
            server.node.flushLog()
            server.run()
        }
        replicas.publish([n2, n3])
        let retried = n2.submit(request)
        for server in [n2, n3] {
            replicas.settle([n2, n3])
            #expect(retried.isWaiting)
            server.node.flushLog()
        }
        replicas.settle([n2, n3])
        #expect(retried.response != nil)
    }

    @Test func aQuickFlushNeedsNoMessageOfItsOwn() {
        let write = n1.submit(replicas.set([1], [1]))
        replicas.deliver(from: n1, to: replicas.all)
        for server in replicas.all { server.node.flushLog() }
        replicas.deliver(from: n1, to: [])
        #expect(write.response != nil && replicas.all.allSatisfy { $0.world.takeSent().isEmpty })
    }

    @Test func thePrimaryAsksForAFlushWhoseReportWasLost() {
        let write = n1.submit(replicas.set([1], [1]))
        for _ in 0..<3 { replicas.settleCommits() }
        for server in [n1, replicas.n2] { server.node.flushLog() }
        replicas.n2.run()
        #expect(replicas.n2.world.takeSent().map(\.method) == [.reportFlushes] && write.isWaiting)
        replicas.settleCommits()
        #expect(write.response != nil)
    }

    @Test func aLoneSurvivorShowsWhatIsCommitted() {
        commit([1])
        leaveAlone()
        #expect(n1.submit(GetRequest(key: [1])).response?.value == [1])
        #expect(n1.submit(GetRequest(key: [2])).response?.wasFound == false)
        #expect(n1.submit(GetShardContentsRequest(shard: 1, snapshot: true)).response?.values.count == 1)
    }

    @Test(arguments: [true, false]) func aLoneSurvivorHidesItsTailIfTheShardIsDurable(isDurable: Bool) {
        let write = n1.submit(replicas.set([1], [1]))
        leaveAlone(isDurable: isDurable)
        let read = n1.submit(GetRequest(key: [1]))
        let backup = n1.submit(GetShardContentsRequest(shard: 1, snapshot: true))
        replicas.pass(milliseconds: 1000)
        #expect([read.error?.code, backup.error?.code].allSatisfy { $0 == (isDurable ? .unavailable : nil) })
        #expect(write.isWaiting && !read.isWaiting && !backup.isWaiting)
        n1.setLease(false)
        let stale = n1.submit(GetShardContentsRequest(shard: 1, snapshot: true, staleAllowed: true))
        #expect(stale.response?.values.count == 1)
    }

    @Test(arguments: [true, false]) func aLoneSurvivorExpiresNothingIfTheShardIsDurable(isDurable: Bool) {
        commit([1], ttl: 1000)
        leaveAlone(isDurable: isDurable)
        let last = n1.last
        n1.maintain(milliseconds: 20_000)
        let read = n1.submit(GetRequest(key: [1]))
        #expect(isDurable ? read.error?.code == .unavailable && n1.last == last : read.response?.wasFound == false)
    }

    @Test(arguments: [nil, Ablation.pageExpires], [false, true])
    func aPageWaitsForTheExpiryOfAValueThatItLeavesOut(without rule: Ablation?, isScan: Bool) {
        let replicas = Replicas(hasDisks: true, ablations: Ablations(only: rule))
        _ = replicas.n1.submit(replicas.set([1], [1], ttl: 1000))
        replicas.settle()
        replicas.flush(replicas.all)
        replicas.n1.now += 1000
        let scan = isScan ? replicas.n1.submit(ScanRequest()) : nil
        let contents = isScan ? nil : replicas.n1.submit(GetShardContentsRequest(shard: 1))
        func count() -> Int? { scan?.response?.items.count ?? contents?.response?.values.count }
        replicas.settle()
        #expect(count() == (rule == nil ? nil : 0))
        replicas.flush(replicas.all)
        #expect(count() == 0)
        // By the clock of the next primary, the deadline has not passed.
        replicas.publish([replicas.n2, replicas.n3])
        replicas.settle()
        replicas.flush(replicas.all)
        #expect(replicas.n2.submit(GetRequest(key: [1])).response?.wasFound == (rule != nil))
    }

    @Test(arguments: [nil, Ablation.pageExpires], [1, 300])
    func aFollowersPageWaitsForThePrimaryToExpireItsValues(without rule: Ablation?, keyCount: Int) {
        let replicas = Replicas(hasDisks: true, ablations: Ablations(only: rule))
        let keys = (0..<keyCount).map { Array("k\($0)".utf8) }
        for key in keys + [[1]] {
            _ = replicas.n1.submit(replicas.set(key, [1], ttl: key == [1] ? 0 : 10_000))
            replicas.settle()
            replicas.flush(replicas.all)
        }
        replicas.settleCommits()
        replicas.pass(milliseconds: 10_000)
        let page = replicas.n2.submit(GetShardContentsRequest(shard: 1))
        replicas.settle()
        #expect(page.isWaiting == (rule == nil))
        for _ in 0..<20 where page.isWaiting {
            replicas.flush(replicas.all)
            replicas.settleCommits()
        }
        #expect(page.response?.values.map(\.key) == [[1]])
        #expect(keys.allSatisfy { (replicas.n3.record($0)?.value == nil) == (rule == nil) })
        #expect(replicas.n2.node.budget.forwarded.load(ordering: .relaxed) == 0)
    }

    @Test func aFollowersPageHasAValueThatHasNotExpiredAtThePrimary() {
        commit([1], ttl: 60_000)
        replicas.settleCommits()
        replicas.n2.now += 60_000
        let page = replicas.n2.submit(GetShardContentsRequest(shard: 1, maxPageBytes: 1000))
        #expect(page.isWaiting)
        replicas.settle()
        #expect(page.response?.values.map { $0.value == [1] && $0.ttlMillisecondsRemaining > 50_000 } == [true])
    }

    @Test func aFollowersPageHasAValueThatReplacesAnExpiredOne() {
        commit([1], ttl: 1000)
        replicas.settleCommits()
        replicas.pass(milliseconds: 1000)
        let page = replicas.n2.submit(GetShardContentsRequest(shard: 1))
        _ = n1.submit(replicas.set([1], [2]))
        replicas.settle()
        #expect(page.isWaiting)
        replicas.flush(replicas.all)
        replicas.settleCommits()
        #expect(page.response?.values.map(\.value) == [[2]])
    }

    @Test func aFollowersPageHasOneBatchInFlightAndEndsWithItsConnection() {
        let n2 = replicas.n2
        for key in UInt8(1)...200 { commit([key], ttl: 60_000) }
        replicas.settleCommits()
        replicas.pass(milliseconds: 60_000)
        _ = n2.submit(GetShardContentsRequest(shard: 1))
        for _ in 0..<3 {
            n2.now += 500
            n2.run()
        }
        #expect(n2.world.takeSent(to: ["n1"]).count { $0.method == .get } == 128)
        #expect(n2.node.budget.forwarded.load(ordering: .relaxed) > 0)
        n2.handler.ended(connection: 1)
        n2.run()
        #expect(n2.node.budget.forwarded.load(ordering: .relaxed) == 0)
    }

    @Test func aFollowerRefusesAPageWhoseExpiredKeysExceedItsMemory() {
        commit([1], ttl: 1000)
        replicas.settleCommits()
        replicas.pass(milliseconds: 1000)
        let budget = replicas.n2.node.budget
        budget.forwarded.add(2 * budget.maxForwardedBytes, ordering: .relaxed)
        #expect(replicas.n2.submit(GetShardContentsRequest(shard: 1)).error?.reason == .overloaded)
        #expect(budget.forwarded.load(ordering: .relaxed) == 2 * budget.maxForwardedBytes)
    }

    @Test func aFollowersPageFailsIfThePrimaryDoesNotAnswer() {
        commit([1], ttl: 1000)
        replicas.settleCommits()
        replicas.pass(milliseconds: 1000)
        var request = GetShardContentsRequest(shard: 1)
        let page = replicas.n2.submit(request)
        request.staleAllowed = true
        #expect(replicas.n2.submit(request).response?.values.isEmpty == true)
        #expect(page.isWaiting)
        replicas.n2.now += NodeRequest.defaultTimeout
        replicas.n2.run()
        #expect(page.error?.reason == .notReady && replicas.n2.node.budget.forwarded.load(ordering: .relaxed) == 0)
    }

    @Test(arguments: [true, false]) func aLoneSurvivorCountsKeysIfTheyAreCommitted(areCommitted: Bool) {
        commit(Array("{db0}:a".utf8))
        if !areCommitted { _ = n1.submit(replicas.set(Array("{db0}:b".utf8), [1])) }
        leaveAlone()
        #expect((n1.submit(RunRequest(database: 0, readOnly: true)).response != nil) == areCommitted)
    }

    @Test func aLoneSurvivorRefusesOnlyThePagesThatNeedAnExpiry() {
        commit([1], ttl: 1000)
        commit([2])
        leaveAlone()
        n1.now += 1000
        #expect(n1.submit(ScanRequest()).error?.reason == .notReady)
        #expect(n1.submit(GetShardContentsRequest(shard: 1)).error?.reason == .notReady)
        #expect(n1.submit(ScanRequest(prefix: [2])).response?.items.count == 1)
        #expect(n1.submit(GetShardContentsRequest(shard: 1, staleAllowed: true)).response?.values.count == 1)
        #expect(n1.submit(GetShardContentsRequest(shard: 1, snapshot: true)).response?.values.count == 1)
    }

    @Test(arguments: [nil, Ablation.firstCommit]) func aRecoverysWinnerShowsNothingBeforeACommit(
        without rule: Ablation?
    ) {
        let replicas = Replicas(hasDisks: true, members: 1, ablations: Ablations(only: rule))
        _ = replicas.n1.submit(replicas.set([1], [1]))
        replicas.publish([replicas.n1]) { ($0.logStart, $0.hasEarlierLog) = ($0.view, true) }
        let reads = [1, 2].map { replicas.n1.submit(GetRequest(key: [$0])) }
        #expect(reads.allSatisfy { $0.isWaiting == (rule == nil) })
        replicas.flush([replicas.n1])
        #expect(reads.map { $0.response?.wasFound } == [true, false])
    }

    @Test func aFlushCoversOnlyTheEntriesBeforeItsStart() {
        var flushes = Flushes()
        func update(_ last: UInt64, next: UInt64, succeeded: UInt64) -> [UInt64?] {
            [flushes.update(last: Version(rawValue: last), next: next, succeeded: succeeded), flushes.flushed.rawValue]
        }
        #expect(update(10, next: 1, succeeded: 0) == [1, 0])
        #expect(update(20, next: 2, succeeded: 0) == [2, 0])
        #expect(update(30, next: 3, succeeded: 1) == [3, 10])
        // The second and the third flush fail.
        #expect(update(30, next: 5, succeeded: 1) == [3, 10])
        #expect(update(30, next: 5, succeeded: 4) == [nil, 30])
    }
}
