/// An entry of a hash table's directory. The table consists of segments, and the directory maps a hash to one of them.
///
/// The entry packs the address of the segment's slots, a code for their number, and the segment's depth (the number of
/// leading hash bits that its records share) into 8 bytes, so a lookup need not read the segment's header. If `slots`
/// is nil, the segment is not allocated yet, and the size is its initial one.
///
///     bits 63…56 size code | 55…48 depth | 47…0 address
@usableFromInline
struct SegmentReference: Equatable {
    @usableFromInline var bits: UInt64

    @inlinable
    init(slots: UnsafeMutablePointer<Slot>?, sizeCode: Int, depth: Int) {
        bits = UInt64(sizeCode) << 56 | UInt64(depth) << 48 | UInt64(UInt(bitPattern: slots))
    }

    @inlinable
    var slots: UnsafeMutablePointer<Slot>? {
        UnsafeMutablePointer(bitPattern: UInt(bits & (1 << 48 - 1)))
    }

    @inlinable
    var depth: Int { Int(bits >> 48 & 0xFF) }

    @inlinable
    var sizeCode: Int { Int(bits >> 56) }

    @inlinable
    var capacity: Int { Self.capacity(sizeCode: sizeCode) }

    /// Returns the number of slots for a size code: 8, 12, 16, 24, 32, 48 and so on.
    @inlinable @inline(__always)
    static func capacity(sizeCode: Int) -> Int {
        (2 | sizeCode & 1) &<< (sizeCode &>> 1 &+ 2)
    }

    /// The slot where the search for `hash` begins. It grows with the hash, so that slots are nearly in hash order:
    /// scans depend on it.
    @inlinable @inline(__always)
    func home(_ hash: UInt64) -> Int {
        Int((hash &<< UInt64(depth)).multipliedFullWidth(by: UInt64(capacity)).high)
    }

    /// The least hash that belongs to the same segment as `hash`.
    func firstHash(_ hash: UInt64) -> UInt64 {
        hash & ~(UInt64.max >> UInt64(depth))
    }

    /// The least hash of the same segment as `hash` whose home is `slot` or a later one.
    func firstHash(_ hash: UInt64, ofHome slot: Int) -> UInt64 {
        let (quotient, remainder) = UInt64(capacity).dividingFullWidth((UInt64(slot), 0))
        let mixed = quotient + (remainder > 0 ? 1 : 0)
        let isBetweenHashes = mixed & ((1 << UInt64(depth)) - 1) != 0
        return firstHash(hash) | (mixed >> UInt64(depth) + (isBetweenHashes ? 1 : 0))
    }

    /// The greatest hash that belongs to the same segment as `hash`.
    func lastHash(_ hash: UInt64) -> UInt64 {
        hash | UInt64.max >> UInt64(depth)
    }
}
