import KVCore
import KVMetadata
import KVStatus
import KVStorage
import KVWire
import Synchronization
import Testing

@testable import KVNode
@testable import KVReplica

/// One budget bounds all that a node holds.
@Suite struct MemoryBudgetTests {
    @Test func shardsThatAllHangStayWithinTheBudget() {
        let replicas = Replicas(shardCount: 32, memoryLimitBytes: 16 << 20)
        let (n1, value) = (replicas.n1, [UInt8](repeating: 1, count: 100_000))
        for _ in 0..<12 { for shard in 1...31 { _ = n1.submit(replicas.set(n1.key(shard: shard), value)) } }
        #expect(n1.node.budget.parts.reduce(0) { $0 + $1.bytes } < n1.node.budget.totalBytes + 2 << 20)
        #expect(n1.submit(replicas.set(n1.key(shard: 32), [1])).isWaiting, "another shard takes a small write")
        replicas.settleCommits()
        for server in replicas.all {
            server.maintain(milliseconds: 2 * RetentionHistory.period)
            #expect(server.node.budget.replication.load(ordering: .relaxed) == 0)
        }
    }

    @Test func refusalsThatLastAreAProblem() {
        let replicas = Replicas(memoryLimitBytes: 4 << 20)
        let (n1, value) = (replicas.n1, [UInt8](repeating: 1, count: 500_000))
        for second in 1...6 {
            #expect(n1.node.problems.contains { $0.kind == .overloaded } == (second == 6))
            for _ in 0..<10 { _ = n1.submit(replicas.set([1], value)) }
            n1.node.budget.tick(now: n1.now + UInt64(1000 * second))
        }
    }

    @Test func theClientThatClosesNoCallIsRefusedFirst() {
        let replicas = Replicas(memoryLimitBytes: 1 << 20, members: 1)
        let refused = (0..<20_000).first { _ in replicas.n1.submit(replicas.set([1], [])).error?.reason == .overloaded }
        var other = replicas.set([1], [])
        other.call.client += 1
        #expect(refused != nil && replicas.n1.submit(other).response != nil)
    }

    @Test func expiredKeysMakeRoom() {
        let server = Server(shardCount: 1, memoryLimitBytes: 4 << 20)
        for second in 0..<40 {
            for number in 0..<150 {
                let key = Array("\(second) \(number) \(String(repeating: "k", count: 80))".utf8)
                #expect(server.submit(IncrementRequest(key: key, amount: 1, ttlMilliseconds: 1000)).response != nil)
            }
            server.node.pool.limitBytes =
                second == 0 ? server.node.pool.allocatedBytes + 400_000 : server.node.pool.limitBytes
            server.maintain(milliseconds: 1000)
        }
        #expect(server.node.pool.tombstoneBytes < 400_000)
    }

    /// The deletes come just after the sweep has begun a pause. The tombstones take as much room as the records did.
    @Test func aFullNodeSoonRemovesItsTombstones() throws {
        let server = Server()
        let keys = (0..<10_000).map { Array("key \($0)".utf8) }
        for key in keys { _ = try server.call(SetRequest(key: key, value: [1])) }
        server.node.pool.limitBytes = server.node.pool.allocatedBytes
        var pause = 0
        while pause == 0 { pause = server.handler.maintain(now: server.now) }
        for key in keys { _ = try server.call(DeleteRequest(key: key)) }
        #expect(server.node.budget.hasCrowdedTombstones)
        #expect(pause <= 250)
        server.now += 250
        server.maintain(milliseconds: 200)
        #expect(!server.node.budget.hasCrowdedTombstones)
    }

    /// The waiter's owner is larger than the holder's, so its Lock needs new memory.
    @Test func tombstonesGiveWayToALockWaiter() throws {
        let server = Server(shardCount: 1)
        for number in 0..<3000 {
            let key = Array("\(number) \(String(repeating: "k", count: 90))".utf8)
            _ = try server.call(SetRequest(key: key, value: [1]))
            _ = try server.call(DeleteRequest(key: key))
        }
        var lock = LockRequest(key: [1], owner: [1], ttlMilliseconds: 60_000, waitMilliseconds: 10_000)
        _ = try server.call(lock)
        lock.owner = [UInt8](repeating: 2, count: 200)
        let waiter = server.submit(lock)
        server.now += 1000
        server.node.pool.limitBytes = server.node.pool.allocatedBytes
        let tombstoneBytes = server.node.pool.tombstoneBytes
        _ = server.submit(DeleteRequest(key: [1]))
        #expect(waiter.response?.isConditionFailed == false)
        #expect(server.node.pool.tombstoneBytes < tombstoneBytes)
    }

    @Test func tombstonesOfTheFirstSecondsGo() {
        let server = Server(shardCount: 1)
        for key: UInt8 in 1...100 {
            _ = server.submit(SetRequest(key: [key], value: [1], ttlMilliseconds: 300))
            _ =
                key % 2 == 0
                ? server.submit(DeleteRequest(key: [key])) : server.submit(SetRequest(key: [key], value: [1]))
        }
        #expect(server.node.pool.tombstoneBytes > 0)
        server.maintain(milliseconds: 100_000)
        #expect(server.node.pool.tombstoneBytes == 0)
    }

    @Test func renamesCountTheirTombstones() {
        let server = Server(shardCount: 1, memoryLimitBytes: 2 << 20)
        func key(_ turn: Int, _ number: Int) -> [UInt8] {
            Array("\(turn + 100_000) \(number) \(String(repeating: "k", count: 80))".utf8)
        }
        let refused = (0..<2000).first { turn in
            let steps = (0..<32).flatMap { number -> [TransactRequest.Operation] in
                [
                    .init(request: .delete(DeleteRequest(key: key(turn, number)))),
                    .init(request: .set(SetRequest(key: key(turn + 1, number)))),
                ]
            }
            return server.submit(TransactRequest(then: steps)).error?.reason == .memoryFull
        }
        #expect(refused != nil && server.node.pool.allocatedBytes < 3 << 20)
    }

    @Test func repeatedCallsHoldNoMoreThanNewOnes() {
        let replicas = Replicas(memoryLimitBytes: 16 << 20)
        replicas.store([1], [UInt8](repeating: 1, count: 500_000))
        let touch = TouchRequest(key: [1], withValue: true, view: replicas.view, call: replicas.call(), persist: true)
        let held = (0..<100).count { _ in replicas.n1.submit(touch).isWaiting }
        #expect((2..<40).contains(held))
    }

    @Test func callsFarOutOfOrderAreRefusedForAWhile() {
        let replicas = Replicas(members: 1)
        func isTaken(_ number: UInt64) -> Bool {
            var set = replicas.set([1], [])
            (set.call.number, set.call.firstOpen) = (number, 0)
            return replicas.n1.submit(set).response != nil
        }
        #expect((10_000..<14_000).allSatisfy(isTaken))
        #expect((100..<200).contains((9000..<10_000).reversed().prefix(300).count(where: isTaken)))
        #expect(isTaken(14_000))
        replicas.n1.maintain(milliseconds: 2 * RetentionHistory.period)
        #expect(isTaken(1))
    }

    @Test func aClientGivesBackTheRoomOfABurst() {
        var table = DeduplicationTable(seed: 1)
        func note(_ number: UInt64, firstOpen: UInt64) {
            table.note(
                CallID(client: 1, number: number, firstOpen: firstOpen, began: 9),
                version: Version(view: 1, count: 1),
                nil
            )
        }
        for number in 0..<2000 as Range<UInt64> { note(number, firstOpen: 0) }
        note(2000, firstOpen: 2000)
        table.raiseCutoff(to: 1)
        let bytes = table.bytes
        #expect(bytes < 2000)
    }

    @Test func aPrimaryForgetsEarlyForACrowdedReplicaButNotTheCallOfAWaitingLock() {
        let replicas = Replicas(members: 1)
        let n1 = replicas.n1
        func lock(_ owner: UInt8) -> LockRequest {
            LockRequest(
                key: [1],
                owner: [owner],
                ttlMilliseconds: 60_000,
                call: replicas.call(),
                waitMilliseconds: 10_000
            )
        }
        func tidy(after milliseconds: UInt64) {
            replicas.pass(milliseconds: milliseconds)
            n1.node.replicas.withReplica(1) { $0.runHousekeeping(now: n1.node.environment.now) }
        }
        n1.node.budget.peerHasCrowdedCalls.store(true, ordering: .relaxed)
        let first = lock(1)
        _ = n1.submit(first)
        tidy(after: 1)
        let waiter = n1.submit(lock(2))
        _ = n1.submit(replicas.set([2], []))
        tidy(after: 9000)
        _ = n1.submit(DeleteRequest(key: [1]))
        #expect(waiter.response?.isConditionFailed == false)
        tidy(after: 9000)
        #expect(n1.submit(first).error?.reason == .tooOld)
    }
}
