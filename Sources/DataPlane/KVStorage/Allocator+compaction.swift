import Glibc
import Synchronization

extension Allocator {
    /// Whether any slab is to be emptied, so that `relocate` may move blocks.
    var isCompacting: Bool { state.pointee.isCompacting.load(ordering: .relaxed) }

    /// Checks how well each size class uses its slabs, and decides which classes should release some.
    func planCompaction() {
        let limit = state.pointee.limitBytes.load(ordering: .relaxed)
        let isShort = limit > 0 && allocatedBytes > limit - limit / 16
        // Transactions and replicated writes are refused by `allocatedBytes`, so they cannot use a full pool's free
        // blocks.
        let isFull = limit > 0 && allocatedBytes > limit - limit / 32
        if isFull { releaseSpareSlabs() }
        var hasWork = false
        for index in 0..<SizeClass.count {
            let list = list(SizeClass(index: index))
            list.pointee.lock.lock()
            if list.pointee.planCompaction(isShort: isShort, isFull: isFull) { hasWork = true }
            list.pointee.lock.unlock()
        }
        state.pointee.isCompacting.store(hasWork, ordering: .relaxed)
    }

    /// Moves a block out of a slab that is to be emptied. Returns the block's new address, or nil when it stays. The
    /// caller must update every reference to the block.
    func relocate(_ block: UnsafeMutableRawPointer, bytes: Int) -> UnsafeMutableRawPointer? {
        guard bytes <= SizeClass.largestBytes else { return nil }
        let sizeClass = SizeClass(bytes: bytes)
        let list = list(sizeClass)
        guard list.pointee.isCompacting.load(ordering: .relaxed) else { return nil }
        let slab = slab(of: block, sizeClass)
        list.pointee.lock.lock()
        let target = list.pointee.takeBetterBlock(than: slab)
        list.pointee.lock.unlock()
        guard let target else { return nil }
        memcpy(target, block, bytes)
        free(block, bytes: bytes)
        return target
    }
}
