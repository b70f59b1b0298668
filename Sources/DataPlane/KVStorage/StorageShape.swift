/// The sizes of a pool's tables and slabs. Servers use the defaults. The simulation makes them tiny, so that a few
/// hundred records split segments, fill the memory and need compaction.
package struct StorageShape: Sendable {
    /// The most stripes that a shard's store gets, a power of two.
    package var maxStripeCount = 64
    /// A full segment with this size code is split instead of enlarged. The codes 0, 1 and 2 mean 8, 12 and 16 slots.
    package var largestSegmentSizeCode = Segment.largestSizeCode
    /// A slab uses only so many of its bytes, or as many as two blocks need.
    package var maxSlabBytes = SlabSource.largeSlabBytes

    package init() {}

    /// The bytes at the start of a slab that hold its header and blocks, and count against the pool's limit.
    func usedSlabBytes(_ sizeClass: SizeClass) -> Int {
        min(sizeClass.slabBytes, max(maxSlabBytes, Slab.headerBytes + 2 * sizeClass.requestBytes))
    }
}
