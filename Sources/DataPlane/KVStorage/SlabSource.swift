import CLinux
import Glibc
import Synchronization

/// A reserved range of addresses that slabs are taken from. Pages cost memory only while a slab uses them; the range
/// itself stays reserved, which keeps the kernel's list of mappings short however slabs come and go.
struct SlabRegion {
    let base: UnsafeMutableRawPointer
    /// Slabs from this index on were never taken.
    var freshIndex = 0
    /// The indices of slabs given back, as a stack.
    let returned: UnsafeMutablePointer<UInt16>
    var returnedCount = 0
    var nextAvailable: UnsafeMutablePointer<SlabRegion>?
    let nextRegion: UnsafeMutablePointer<SlabRegion>?

    static let bytes = 64 << 20
}

/// Gives out slabs of one size, each aligned to its size. Thread-safe.
struct SlabSource: ~Copyable {
    static let smallSlabBytes = 64 << 10
    static let largeSlabBytes = 512 << 10

    private let slabBytes: Int
    private let regions: Mutex<SlabRegions>

    init(slabBytes: Int) {
        self.slabBytes = slabBytes
        regions = Mutex(SlabRegions(slabBytes: slabBytes))
    }

    /// Returns an empty slab, or nil if the system is out of memory.
    func take() -> UnsafeMutablePointer<Slab>? { regions.withLock { $0.take() } }

    /// Gives a slab's memory back to the system.
    func give(_ slab: UnsafeMutablePointer<Slab>) {
        let region = slab.pointee.region
        AddressSanitizer.poison(slab, bytes: slabBytes)
        madvise(slab, slabBytes, MADV_DONTNEED)
        regions.withLock { $0.give(slab, to: region) }
    }

    /// Unmaps all regions. No slab may be used afterwards.
    func releaseAll() { regions.withLock { $0.releaseAll() } }
}

/// The regions of a `SlabSource`, whose mutex also guards the memory behind these pointers.
/// Not private, because Swift 6.3.1 then crashes when it compiles this module file by file.
struct SlabRegions: @unchecked Sendable {
    private let slabBytes: Int
    private var regions: UnsafeMutablePointer<SlabRegion>?
    private var available: UnsafeMutablePointer<SlabRegion>?

    init(slabBytes: Int) {
        self.slabBytes = slabBytes
    }

    mutating func take() -> UnsafeMutablePointer<Slab>? {
        if available == nil { addRegion() }
        guard let region = available else { return nil }
        let index: Int
        if region.pointee.returnedCount > 0 {
            region.pointee.returnedCount -= 1
            index = Int(region.pointee.returned[region.pointee.returnedCount])
        } else {
            index = region.pointee.freshIndex
            region.pointee.freshIndex += 1
        }
        if isExhausted(region) { available = region.pointee.nextAvailable }
        let slab = (region.pointee.base + index * slabBytes).assumingMemoryBound(to: Slab.self)
        AddressSanitizer.unpoison(slab, bytes: Slab.headerBytes)
        slab.initialize(to: Slab(freshIndex: 0, usedCount: 0, region: region))
        return slab
    }

    mutating func give(_ slab: UnsafeMutablePointer<Slab>, to region: UnsafeMutablePointer<SlabRegion>) {
        let index = (UnsafeMutableRawPointer(slab) - region.pointee.base) / slabBytes
        if isExhausted(region) {
            region.pointee.nextAvailable = available
            available = region
        }
        region.pointee.returned[region.pointee.returnedCount] = UInt16(index)
        region.pointee.returnedCount += 1
    }

    mutating func releaseAll() {
        while let region = regions {
            regions = region.pointee.nextRegion
            AddressSanitizer.unpoison(region.pointee.base, bytes: SlabRegion.bytes)
            munmap(region.pointee.base, SlabRegion.bytes)
            region.pointee.returned.deallocate()
            region.deallocate()
        }
        available = nil
    }

    private var slabsPerRegion: Int { SlabRegion.bytes / slabBytes }

    private func isExhausted(_ region: UnsafeMutablePointer<SlabRegion>) -> Bool {
        region.pointee.returnedCount == 0 && region.pointee.freshIndex == slabsPerRegion
    }

    private mutating func addRegion() {
        guard let base = Pages.reserve(bytes: SlabRegion.bytes, alignment: slabBytes) else { return }
        AddressSanitizer.poison(base, bytes: SlabRegion.bytes)
        let region = UnsafeMutablePointer<SlabRegion>.allocate(capacity: 1)
        region.initialize(
            to: SlabRegion(base: base, returned: .allocate(capacity: slabsPerRegion), nextRegion: regions)
        )
        regions = region
        available = region
    }
}
