import CLinux
import Glibc
import Synchronization

/// How far above the pool's limit an allocation may go.
enum Headroom {
    /// Stays below the limit.
    case none
    /// May exceed the limit by a sixteenth, so that a full node can still store a tombstone for an absent key, or
    /// replace a value with a smaller one. Replacing needs headroom because the old value's memory is released only
    /// when its whole slab is empty.
    case limited
    /// Ignores the limit. It is meant for allocations that free more memory than they take.
    case unlimited
}

/// The state of a node's allocator. Its address is stable, so tables use a raw pointer and avoid reference counting.
struct AllocatorState: ~Copyable {
    let keyHash: KeyHash
    let allocatedBytes = Atomic<Int>(0)
    let limitBytes: Atomic<Int>
    /// An estimate of the part of `allocatedBytes` that tombstones (the records of deleted keys) occupy.
    let tombstoneBytes = Atomic<Int>(0)
    let isCompacting = Atomic<Bool>(false)
    let smallSlabs = SlabSource(slabBytes: SlabSource.smallSlabBytes)
    let largeSlabs = SlabSource(slabBytes: SlabSource.largeSlabBytes)
    let lists: UnsafeMutablePointer<SlabList>
    let shape: StorageShape
    let splitCount = Atomic<Int>(0)
}

/// Allocates small blocks from slabs of fixed size classes, and large blocks as whole pages. Thread-safe, with a lock
/// per size class. A block's owner knows its size, so blocks have no header.
struct Allocator {
    let state: UnsafeMutablePointer<AllocatorState>

    init(keyHash: KeyHash, limitBytes: Int, shape: StorageShape) {
        let lists = UnsafeMutablePointer<SlabList>.allocate(capacity: SizeClass.count)
        for index in 0..<SizeClass.count {
            (lists + index).initialize(to: SlabList(SizeClass(index: index), shape: shape))
        }
        state = .allocate(capacity: 1)
        state.initialize(
            to: AllocatorState(keyHash: keyHash, limitBytes: Atomic(limitBytes), lists: lists, shape: shape)
        )
    }

    /// Frees all slabs and the allocator itself.
    func destroy() {
        state.pointee.smallSlabs.releaseAll()
        state.pointee.largeSlabs.releaseAll()
        state.pointee.lists.deinitialize(count: SizeClass.count).deallocate()
        state.deinitialize(count: 1).deallocate()
    }

    var allocatedBytes: Int { state.pointee.allocatedBytes.load(ordering: .relaxed) }

    /// Whether a block allocated for one size can be reused for the other. Equal block lengths are not enough: the size
    /// classes must match, because `free` derives the class from the current size.
    func usesSameBlock(_ bytes: Int, _ other: Int) -> Bool {
        if max(bytes, other) <= SizeClass.largestBytes {
            return SizeClass(bytes: bytes).index == SizeClass(bytes: other).index
        }
        return min(bytes, other) > SizeClass.largestBytes && Pages.roundedUp(bytes) == Pages.roundedUp(other)
    }

    /// Returns an 8-byte-aligned block of at least `bytes`, or nil if the limit is reached or the system has no memory.
    func allocate(_ bytes: Int, headroom: Headroom) -> UnsafeMutableRawPointer? {
        guard bytes <= SizeClass.largestBytes else { return allocatePages(Pages.roundedUp(bytes), headroom) }
        let sizeClass = SizeClass(bytes: bytes)
        let list = list(sizeClass)
        list.pointee.lock.lock()
        if let block = list.pointee.takeBlock() {
            list.pointee.lock.unlock()
            return block
        }
        list.pointee.lock.unlock()
        guard let slab = takeSlab(sizeClass, headroom) else { return nil }
        list.pointee.lock.lock()
        defer { list.pointee.lock.unlock() }
        list.pointee.add(slab)
        return list.pointee.takeBlock()
    }

    /// Frees a block that was allocated for `bytes`.
    func free(_ block: UnsafeMutableRawPointer, bytes: Int) {
        guard bytes <= SizeClass.largestBytes else {
            let pages = Pages.roundedUp(bytes)
            Pages.unmap(block, bytes: pages)
            state.pointee.allocatedBytes.subtract(pages, ordering: .relaxed)
            return
        }
        let sizeClass = SizeClass(bytes: bytes)
        let slab = slab(of: block, sizeClass)
        let list = list(sizeClass)
        list.pointee.lock.lock()
        let empty = list.pointee.giveBlock(block, of: slab)
        list.pointee.lock.unlock()
        if let empty { giveSlab(empty, sizeClass) }
    }

    private func allocatePages(_ bytes: Int, _ headroom: Headroom) -> UnsafeMutableRawPointer? {
        guard reserve(bytes, headroom) else { return nil }
        if let address = Pages.map(bytes: bytes) {
            linux_populate(address, bytes)
            return address
        }
        state.pointee.allocatedBytes.subtract(bytes, ordering: .relaxed)
        return nil
    }

    private func takeSlab(_ sizeClass: SizeClass, _ headroom: Headroom) -> UnsafeMutablePointer<Slab>? {
        let bytes = state.pointee.shape.usedSlabBytes(sizeClass)
        guard reserve(bytes, headroom) else { return nil }
        let slab = sizeClass.usesLargeSlabs ? state.pointee.largeSlabs.take() : state.pointee.smallSlabs.take()
        guard let slab else {
            state.pointee.allocatedBytes.subtract(bytes, ordering: .relaxed)
            return nil
        }
        if !sizeClass.usesLargeSlabs { linux_populate(slab, bytes) }
        return slab
    }

    private func giveSlab(_ slab: UnsafeMutablePointer<Slab>, _ sizeClass: SizeClass) {
        if sizeClass.usesLargeSlabs { state.pointee.largeSlabs.give(slab) } else { state.pointee.smallSlabs.give(slab) }
        state.pointee.allocatedBytes.subtract(state.pointee.shape.usedSlabBytes(sizeClass), ordering: .relaxed)
    }

    /// Charges `bytes` against the limit, releasing cached empty slabs if necessary. Returns false if they do not fit.
    private func reserve(_ bytes: Int, _ headroom: Headroom) -> Bool {
        if tryReserve(bytes, headroom) { return true }
        releaseSpareSlabs()
        return tryReserve(bytes, headroom)
    }

    /// Returns the cached empty slab of each size class to the system.
    func releaseSpareSlabs() {
        for index in 0..<SizeClass.count {
            let list = list(SizeClass(index: index))
            list.pointee.lock.lock()
            let spare = list.pointee.takeSpare()
            list.pointee.lock.unlock()
            if let spare { giveSlab(spare, SizeClass(index: index)) }
        }
    }

    private func tryReserve(_ bytes: Int, _ headroom: Headroom) -> Bool {
        let total = state.pointee.allocatedBytes.add(bytes, ordering: .relaxed).newValue
        let limit = state.pointee.limitBytes.load(ordering: .relaxed)
        let fits =
            switch headroom {
            case .none: total <= limit
            case .limited: total <= limit + limit >> 4
            case .unlimited: true
            }
        if limit == 0 || fits { return true }
        state.pointee.allocatedBytes.subtract(bytes, ordering: .relaxed)
        return false
    }

    func slab(of block: UnsafeMutableRawPointer, _ sizeClass: SizeClass) -> UnsafeMutablePointer<Slab> {
        let address = UInt(bitPattern: block) & ~UInt(bitPattern: sizeClass.slabBytes - 1)
        return unsafe UnsafeMutablePointer(bitPattern: address).unsafelyUnwrapped
    }

    func list(_ sizeClass: SizeClass) -> UnsafeMutablePointer<SlabList> {
        state.pointee.lists + sizeClass.index
    }
}
