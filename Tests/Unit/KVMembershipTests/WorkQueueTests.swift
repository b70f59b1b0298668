import KVCore
import Testing

@testable import KVMembership

@Suite struct WorkQueueTests {
    /// Heartbeats wait for the end of a tick, so its work must not grow with the shards that wait.
    @Test func manyShardsTakeTurns() {
        let all = 1...5 * WorkQueue.maxShardsInTick / 2
        var (queue, seen) = (WorkQueue(), Set<Int>())
        for _ in 0..<3 {
            for shard in all { queue.wait(shard) }
            _ = queue.tick(now: .zero)
            let due = queue.takeMarked()
            #expect(due.count == WorkQueue.maxShardsInTick)
            seen.formUnion(due)
        }
        #expect(seen == Set(all))
    }

    @Test func theEarliestWaitCounts() {
        var queue = WorkQueue()
        queue.wait(1, until: .zero + 200)
        queue.wait(2, until: .zero + 200)
        queue.wait(2)
        let (early, late) = (queue.tick(now: .zero + 199), Set(queue.tick(now: .zero + 200)))
        #expect(early == [2] && late == [1, 2])
    }
}
