import CLinux
import KVCore

/// The metadata that precedes a segment's slots in memory.
struct SegmentHeader {
    var count = 0
    /// A lower bound on the deadlines of the live records. Until that time, the expiry sweep finds nothing here.
    var earliestDeadline = UInt64.max
    /// A lower bound on the creation times of the segment's tombstones.
    var earliestBirth = UInt64.max
    /// An upper bound on the versions of the segment's records. A scan for newer records skips the segment.
    var newest = Version.none

    static let bytes = 32

    mutating func note(_ entry: StoredRecordHeader) {
        newest = max(newest, entry.version)
        if entry.kind != .live {
            note(birth: entry.deadline)
        } else if entry.deadline != 0 {
            note(deadline: entry.deadline)
        }
    }

    mutating func note(deadline: UInt64) { earliestDeadline = min(earliestDeadline, deadline) }
    mutating func note(birth: UInt64) { earliestBirth = min(earliestBirth, birth) }

    mutating func forgetTimes() {
        earliestDeadline = .max
        earliestBirth = .max
    }
}

/// An open-addressing table with linear probing. It is one part of a larger hash table (`Stripe`), and holds the
/// records whose hashes share their first `depth` bits. A key's home slot is where the search for it begins.
struct Segment {
    let slots: UnsafeMutablePointer<Slot>
    let reference: SegmentReference
    let capacity: Int

    init?(_ reference: SegmentReference) {
        guard let slots = reference.slots else { return nil }
        self.slots = slots
        self.reference = reference
        capacity = reference.capacity
    }

    /// A new empty segment, or nil when there is no memory.
    init?(sizeCode: Int, depth: Int, allocator: Allocator, headroom: Headroom) {
        let capacity = SegmentReference.capacity(sizeCode: sizeCode)
        guard let block = allocator.allocate(Self.bytes(capacity: capacity), headroom: headroom) else { return nil }
        slots = (block + SegmentHeader.bytes).bindMemory(to: Slot.self, capacity: capacity)
        slots.initialize(repeating: Slot(), count: capacity)
        reference = SegmentReference(slots: slots, sizeCode: sizeCode, depth: depth)
        self.capacity = capacity
        header.initialize(to: SegmentHeader())
    }

    func free(_ allocator: Allocator) {
        allocator.free(UnsafeMutableRawPointer(header), bytes: Self.bytes(capacity: capacity))
    }

    var header: UnsafeMutablePointer<SegmentHeader> {
        (UnsafeMutableRawPointer(slots) - SegmentHeader.bytes).assumingMemoryBound(to: SegmentHeader.self)
    }

    var isFull: Bool { header.pointee.count >= Self.maxCount(capacity: capacity) }

    /// Adds an entry whose key is not there. The segment must not be full.
    func insert(_ entry: StoredRecord, hash: UInt64) {
        var index = reference.home(hash)
        while !slots[index].isEmpty { index = next(index) }
        let entryHeader = entry.header.pointee
        slots[index] = Slot(entry, tag: Slot.tag(hash), time: SlotTime(entryHeader))
        header.pointee.count += 1
        header.pointee.note(entryHeader)
    }

    /// Empties a slot and moves later entries back, so that no search stops at the hole (backward-shift deletion).
    /// Those entries are prefetched first, because their keys must be hashed to find their home slots.
    func remove(at index: Int, keyHash: KeyHash) {
        var hole = index
        var candidate = next(index)
        while !slots[candidate].isEmpty {
            linux_prefetch(slots[candidate].entry.address)
            candidate = next(candidate)
        }
        candidate = next(index)
        while !slots[candidate].isEmpty {
            let home = reference.home(keyHash(slots[candidate].entry.key))
            if distance(from: home, to: candidate) >= distance(from: hole, to: candidate) {
                slots[hole] = slots[candidate]
                hole = candidate
            }
            candidate = next(candidate)
        }
        slots[hole] = Slot()
        header.pointee.count -= 1
    }

    /// Calls `body` with every entry. Entries lie scattered in memory: the loop prefetches them a few slots ahead.
    @inline(__always)
    func forEach(_ body: (StoredRecord) -> Void) {
        for index in 0..<capacity {
            prefetchEntry(at: index + Self.prefetchDistance)
            if !slots[index].isEmpty { body(slots[index].entry) }
        }
    }

    @inline(__always)
    func prefetchEntry(at index: Int) {
        guard index < capacity, !slots[index].isEmpty else { return }
        linux_prefetch(slots[index].entry.address)
        // The key may begin in the next cache line.
        linux_prefetch(slots[index].entry.keyAddress)
    }

    @inline(__always)
    func next(_ index: Int) -> Int { index + 1 == capacity ? 0 : index + 1 }

    /// The number of probe steps from one slot to another, wrapping around at the end.
    @inline(__always)
    private func distance(from start: Int, to end: Int) -> Int {
        end >= start ? end - start : end - start + capacity
    }

    static func bytes(capacity: Int) -> Int {
        SegmentHeader.bytes + capacity * MemoryLayout<Slot>.stride
    }

    /// The most entries that a segment may hold. Above a load factor of 13/16, searches for missing keys get slow.
    static func maxCount(capacity: Int) -> Int { (capacity * 13) >> 4 }

    /// The smallest size that holds `count` entries and leaves room to grow by a fifth.
    static func sizeCode(fitting count: Int) -> Int { sizeCode(holding: (count * 6 + 4) / 5) }

    static func sizeCode(holding count: Int) -> Int {
        var code = 0
        while maxCount(capacity: SegmentReference.capacity(sizeCode: code)) < count { code += 1 }
        return code
    }

    /// The size code for 1,024 slots. A full segment of this size is split instead of enlarged, which bounds the number
    /// of entries that one insert moves.
    static let largestSizeCode = 14
    static var largestCount: Int { maxCount(capacity: SegmentReference.capacity(sizeCode: largestSizeCode)) }
    /// The prefetch distance, in slots.
    static let prefetchDistance = 10
}
