import KVCore
import KVStorage
import KVWire
import Synchronization
import Testing

@testable import KVNode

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
            server.maintain(milliseconds: 2 * Housekeeping.period)
            #expect(server.node.budget.streams.load(ordering: .relaxed) == 0)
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
}
