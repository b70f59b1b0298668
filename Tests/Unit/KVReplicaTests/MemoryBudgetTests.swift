import KVReplica
import KVStorage
import Synchronization
import Testing

@Suite struct MemoryBudgetTests {
    /// A worker is charged for all that its scripts may allocate. On a small node, or with many event loops, that
    /// exceeds the working memory.
    @Test func scriptWorkersLeaveRoomForWrites() {
        let budget = MemoryBudget(pool: MemoryPool(limitBytes: 0, hashSeed: 1))
        budget.divide(recordBytes: 8 << 20, reserveBytes: 12 << 20)
        budget.scripts.store(24 << 20, ordering: .relaxed)
        #expect(budget.admits(shardBytes: 4 << 20))
        #expect(!budget.admits(shardBytes: 6 << 20))
    }
}
