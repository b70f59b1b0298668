import KVCore

/// A coarse 12-bit timestamp in a hash table slot, which lets the expiry sweep skip records without loading them. It is
/// a value's deadline, or a tombstone's creation time (its birth).
///
///     bits 11…10 kind: 0 none, 1 deadline, 2 birth | 9…0 the time in units of 8.192 s, modulo 1,024 (2.3 hours)
@usableFromInline
struct SlotTime: Equatable, Sendable {
    @usableFromInline let bits: UInt16

    static let none = SlotTime(bits: 0)
    /// The number of distinct units.
    static let unitCount: UInt16 = 1024
    /// Times up to 17 minutes ago can be distinguished from future times.
    static let pastUnits: UInt16 = 128
    static let unitShift: UInt64 = 13

    @usableFromInline
    init(bits: UInt16) { self.bits = bits }

    init(_ header: StoredRecordHeader) {
        if header.isLive {
            bits = header.deadline == 0 ? 0 : Self.unitCount | Self.unit(header.deadline)
        } else {
            bits = 2 * Self.unitCount | Self.unit(header.deadline)
        }
    }

    /// 1 if the timestamp is a value's deadline, otherwise 0.
    var deadlineBit: UInt16 { bits >> 10 & 1 }
    /// 1 if the timestamp is a tombstone's creation time, otherwise 0.
    var birthBit: UInt16 { bits >> 11 }

    static func unit(of time: UInt64) -> UInt64 { time >> unitShift }

    /// Whether `time` is so far in the past that its wrapped slot timestamp could look like a future time.
    static func isLongPast(_ time: UInt64, now: UInt64) -> Bool {
        time < now && (now >> unitShift) - (time >> unitShift) >= UInt64(pastUnits)
    }

    private static func unit(_ time: UInt64) -> UInt16 { UInt16(truncatingIfNeeded: unit(of: time)) & (unitCount - 1) }
}
