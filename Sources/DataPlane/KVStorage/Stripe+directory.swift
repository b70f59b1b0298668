import CLinux
import Glibc
import Synchronization

/// How the hash table grows and shrinks. Its directory is an array that maps the leading bits of a hash to a segment,
/// which is a small table of records. A depth is a number of such bits. Segments are resized up to a fixed size, then
/// split.
extension Stripe {
    var allocator: Allocator { state.pointee.allocator }
    var keyHash: KeyHash { state.pointee.allocator.state.pointee.keyHash }
    private var largestSizeCode: Int { allocator.state.pointee.shape.largestSegmentSizeCode }
    private var largestCount: Int { Segment.maxCount(capacity: SegmentReference.capacity(sizeCode: largestSizeCode)) }

    /// The segment of `hash` with room for one more entry, or nil when there is no memory.
    func segmentWithRoom(_ hash: UInt64, headroom: Headroom) -> Segment? {
        while true {
            let reference = reference(hash)
            guard let segment = Segment(reference) else {
                let sizeCode = reference.sizeCode
                let depth = reference.depth
                let created = Segment(sizeCode: sizeCode, depth: depth, allocator: allocator, headroom: headroom)
                guard let created else { return nil }
                replace(reference, near: hash, with: created.reference)
                return created
            }
            if !segment.isFull { return segment }
            let grown =
                reference.sizeCode >= largestSizeCode && maySplit(reference)
                ? split(segment, near: hash, headroom: headroom)
                : resize(segment, sizeCode: reference.sizeCode + 1, near: hash, headroom: headroom)
            if !grown { return nil }
        }
    }

    /// Presizes a new table's directory and segments for `count` records. Each segment is allocated only when its first
    /// record is inserted.
    func expect(_ count: Int) {
        precondition(state.pointee.directoryDepth == 0 && reference(0).slots == nil, "the table is new")
        var depth = 0
        while count >> depth > largestCount, doubleDirectory(.unlimited) { depth += 1 }
        let sizeCode = Segment.sizeCode(holding: min(count >> depth, largestCount))
        let planned = SegmentReference(slots: nil, sizeCode: sizeCode, depth: depth)
        state.pointee.directory.update(repeating: planned, count: 1 << depth)
    }

    /// At every eighth directory entry, prefetches the next eight segment headers, so that their TLB misses overlap.
    func loadHeaders(from hash: UInt64) {
        let first = directoryIndex(hash)
        guard first & 7 == 0 else { return }
        for index in first..<min(first + 8, 1 << Int(state.pointee.directoryDepth)) {
            if let segment = Segment(state.pointee.directory[index]) { linux_prefetch(segment.header) }
        }
    }

    /// Moves a segment's entries to a new one of another size. False when there is no memory.
    func resize(_ segment: Segment, sizeCode: Int, near hash: UInt64, headroom: Headroom) -> Bool {
        let depth = segment.reference.depth
        guard let target = Segment(sizeCode: sizeCode, depth: depth, allocator: allocator, headroom: headroom) else {
            return false
        }
        let keyHash = keyHash
        segment.forEach { target.insert($0, hash: keyHash($0.key)) }
        replace(segment.reference, near: hash, with: target.reference)
        segment.free(allocator)
        return true
    }

    /// Replaces a segment that is less than three eighths full with a smaller one, or frees it if it is empty. Returns
    /// true if `segment` is no longer valid.
    @discardableResult
    func shrink(_ segment: Segment, near hash: UInt64) -> Bool {
        let count = segment.header.pointee.count
        if count == 0 {
            removeEmpty(segment, near: hash)
            return true
        }
        guard segment.reference.sizeCode > 1, count < segment.capacity * 3 / 8 else { return false }
        // Without memory for the smaller one, the segment stays as it is.
        return resize(segment, sizeCode: Segment.sizeCode(fitting: count), near: hash, headroom: .unlimited)
    }

    /// Shrinks all segments, releasing the capacity that `expect` planned for records that never arrived.
    func shrinkAll() {
        var next: UInt64? = 0
        while let hash = next {
            let reference = reference(hash)
            if let segment = Segment(reference) {
                shrink(segment, near: hash)
            } else {
                replace(reference, near: hash, with: SegmentReference(slots: nil, sizeCode: 0, depth: reference.depth))
            }
            next = reference.lastHash(hash) == .max ? nil : reference.lastHash(hash) + 1
        }
    }

    /// Frees an empty segment; its part of the directory stays.
    func removeEmpty(_ segment: Segment, near hash: UInt64) {
        let empty = SegmentReference(slots: nil, sizeCode: 0, depth: segment.reference.depth)
        replace(segment.reference, near: hash, with: empty)
        segment.free(allocator)
    }

    /// Frees the directory of a table that has no segments left.
    func removeDirectory() {
        let depth = Int(state.pointee.directoryDepth)
        if depth > 0 { allocator.free(state.pointee.directory, bytes: Self.directoryBytes(depth: depth)) }
        state.pointee.directory = Self.emptyDirectory(state)
        state.pointee.directoryDepth = 0
    }

    /// Initializes and returns the directory of depth 0, which is stored in the stripe's own cache line. Its single
    /// segment is not allocated yet.
    static func emptyDirectory(_ state: UnsafeMutableRawPointer) -> UnsafeMutablePointer<SegmentReference> {
        let directory = (state + StripeState.onlyReferenceOffset).assumingMemoryBound(to: SegmentReference.self)
        directory.initialize(to: SegmentReference(slots: nil, sizeCode: 0, depth: 0))
        return directory
    }

    /// Splits a segment in two by the next bit of the hash. Returns false if there is no memory.
    private func split(_ segment: Segment, near hash: UInt64, headroom: Headroom) -> Bool {
        let depth = segment.reference.depth
        let halfBit = UInt64(1) << (63 - UInt64(depth))
        let keyHash = keyHash
        var upperCount = 0
        segment.forEach { if keyHash($0.key) & halfBit != 0 { upperCount += 1 } }
        let lowerCount = segment.header.pointee.count - upperCount

        if depth == Int(state.pointee.directoryDepth), !doubleDirectory(headroom) { return false }
        guard let lower = makeHalf(lowerCount, depth: depth + 1, headroom) else { return false }
        guard let upper = makeHalf(upperCount, depth: depth + 1, headroom) else {
            lower.free(allocator)
            return false
        }
        segment.forEach { entry in
            let hash = keyHash(entry.key)
            (hash & halfBit == 0 ? lower : upper).insert(entry, hash: hash)
        }
        replace(segment.reference, near: hash & ~halfBit, with: lower.reference, depth: depth + 1)
        replace(segment.reference, near: hash | halfBit, with: upper.reference, depth: depth + 1)
        allocator.state.pointee.splitCount.add(1, ordering: .relaxed)
        segment.free(allocator)
        return true
    }

    private func makeHalf(_ count: Int, depth: Int, _ headroom: Headroom) -> Segment? {
        Segment(sizeCode: Segment.sizeCode(fitting: count), depth: depth, allocator: allocator, headroom: headroom)
    }

    /// Whether the table has enough records to justify a split at this depth. If not, the segment grows instead, so
    /// that hashes with the same leading bits cannot double the directory repeatedly. With well mixed hashes this is
    /// always true.
    private func maySplit(_ reference: SegmentReference) -> Bool {
        let segments = 1 << reference.depth
        let fewest = largestCount >> 4
        return segments * fewest <= Int(state.pointee.liveCount) + Int(state.pointee.tombstoneCount)
    }

    private func doubleDirectory(_ headroom: Headroom) -> Bool {
        let depth = Int(state.pointee.directoryDepth)
        guard let block = allocator.allocate(Self.directoryBytes(depth: depth + 1), headroom: headroom) else {
            return false
        }
        let doubled = block.bindMemory(to: SegmentReference.self, capacity: 2 << depth)
        for index in 0..<(2 << depth) { doubled[index] = state.pointee.directory[index >> 1] }
        if depth > 0 { allocator.free(state.pointee.directory, bytes: Self.directoryBytes(depth: depth)) }
        state.pointee.directory = doubled
        state.pointee.directoryDepth += 1
        return true
    }

    /// Changes every directory entry of the segment that `hash` belongs to.
    func replace(
        _ old: SegmentReference,
        near hash: UInt64,
        with new: SegmentReference,
        depth: Int? = nil
    ) {
        let repeats = 1 << (Int(state.pointee.directoryDepth) - (depth ?? old.depth))
        let first = directoryIndex(hash) & ~(repeats - 1)
        (state.pointee.directory + first).update(repeating: new, count: repeats)
    }

    static func directoryBytes(depth: Int) -> Int {
        MemoryLayout<SegmentReference>.stride << depth
    }
}
