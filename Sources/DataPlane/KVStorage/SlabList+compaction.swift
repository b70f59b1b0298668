import Synchronization

/// Compaction: when too many blocks of a class are free, its sparsest slabs are chosen to be emptied. Their blocks move
/// to free blocks of the other slabs, one by one, when a sweep reaches their records; empty slabs go back to the
/// system.
extension SlabList {
    /// Decides how many slabs to empty. If more than an eighth of the blocks, and more than two slabs' worth, are free,
    /// it plans to empty all surplus slabs. Returns whether any blocks are to be moved. The caller holds the lock.
    /// - Parameter isShort: whether the pool is close to its limit, so that a sixteenth of the blocks is worth it.
    /// - Parameter isFull: whether writes are about to be refused, so that one slab and 1% of the blocks are worth it.
    mutating func planCompaction(isShort: Bool, isFull: Bool) -> Bool {
        let capacity = slabCount * Int(blocksPerSlab)
        let free = capacity - usedCount
        evacuationQuota = 0
        if isFull, free * 100 > capacity {
            evacuationQuota = max(0, slabCount - (usedCount / Int(blocksPerSlab) + 1) - evacuatingCount)
        } else if free * (isShort ? 16 : 8) > capacity, free > 2 * Int(blocksPerSlab) {
            // A few free blocks stay, so that the class can grow without a new slab.
            let needed = (usedCount + usedCount >> 5) / Int(blocksPerSlab) + 1
            evacuationQuota = max(0, slabCount - needed - evacuatingCount)
        }
        let hasWork = evacuationQuota > 0 || evacuating != nil
        isCompacting.store(hasWork, ordering: .relaxed)
        return hasWork
    }

    /// Allocates a new home for a block in `slab`, or returns nil if the block should stay. The caller holds the lock.
    mutating func takeBetterBlock(than slab: UnsafeMutablePointer<Slab>) -> UnsafeMutableRawPointer? {
        if !slab.pointee.isEvacuating {
            guard evacuationQuota > 0, isSparse(slab) else { return nil }
            evacuate(slab)
            evacuationQuota -= 1
        }
        if partial == nil {
            // Other allocations have used up the free blocks, so fewer slabs can be emptied than planned.
            evacuationQuota = 0
            reinstate()
            if !slab.pointee.isEvacuating { return nil }
        }
        return takeBlock()
    }

    /// Whether a slab holds no more blocks than the average one.
    private func isSparse(_ slab: UnsafeMutablePointer<Slab>) -> Bool {
        slab.pointee.usedCount < blocksPerSlab && Int(slab.pointee.usedCount) * slabCount <= usedCount
    }
}
