/// A slot of a segment, in 8 bytes: empty (0), or a record's address with a part of its hash and its approximate expiry
/// time. The hash avoids most reads of other keys' records. The time avoids most reads of records in the expiry sweep.
///
///     bits 63…56 tag | 55…44 time | 43…0 address / 8
@usableFromInline
struct Slot {
    @usableFromInline let bits: UInt64

    init(_ entry: StoredRecord, tag: UInt64, time: SlotTime) {
        bits = tag << 56 | UInt64(time.bits) << 44 | UInt64(UInt(bitPattern: entry.address)) >> 3
    }

    init() { bits = 0 }

    @inlinable
    var isEmpty: Bool { bits == 0 }

    @inlinable
    var tag: UInt64 { bits >> 56 }

    var time: SlotTime { SlotTime(bits: UInt16(truncatingIfNeeded: bits >> 44) & 0xFFF) }

    /// The record that the slot points to. The slot must not be empty.
    @inlinable
    var entry: StoredRecord {
        unsafe StoredRecord(UnsafeMutableRawPointer(bitPattern: UInt((bits &<< 20) &>> 17)).unsafelyUnwrapped)
    }

    /// Returns the 8 hash bits that a slot stores. They are taken from the middle, because the lowest bits already
    /// select the table, and the highest bits the position in it.
    @inlinable
    static func tag(_ hash: UInt64) -> UInt64 { hash >> 12 & 0xFF }
}
