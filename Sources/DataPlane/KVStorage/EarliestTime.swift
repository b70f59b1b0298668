/// Finds the earliest of the coarse timestamps (`SlotTime`) in a run of hash table slots.
///
/// Times are counted in `SlotTime`'s units of about 8 seconds. They are 16-bit integers and `add` has no branches, so a
/// loop over slots is vectorized.
struct EarliestTime {
    /// The oldest unit that counts as past and not as future.
    private let firstUnit: UInt64
    /// The earliest time, in units since `firstUnit`.
    private var units = UInt16.max

    init(now: UInt64) { firstUnit = SlotTime.unit(of: now) &- UInt64(SlotTime.pastUnits - 1) }

    /// Includes a slot's time in the minimum. Slot times wrap around, so a time that is long past (see
    /// `SlotTime.isLongPast`) looks like a future one, and a time more than 2 hours ahead looks earlier than it is.
    /// - Parameter kindBit: 1 if the time is of the kind being searched for, and 0 to ignore it.
    @inline(__always)
    mutating func add(_ time: SlotTime, kindBit: UInt16) {
        units = min(units, units(of: time, kindBit: kindBit))
    }

    /// Whether one of the times may have passed.
    var mayHavePassed: Bool { units < SlotTime.pastUnits }

    @inline(__always)
    func mayHavePassed(_ time: SlotTime, kindBit: UInt16) -> Bool {
        units(of: time, kindBit: kindBit) < SlotTime.pastUnits
    }

    /// The earliest time, rounded down to its unit, or nil if no time of this kind was added.
    var milliseconds: UInt64? {
        if units == .max { return nil }
        return min(firstUnit &+ UInt64(units), UInt64.max >> SlotTime.unitShift) << SlotTime.unitShift
    }

    /// The time in units since `firstUnit`, or `UInt16.max` if the time is of another kind.
    @inline(__always)
    private func units(of time: SlotTime, kindBit: UInt16) -> UInt16 {
        (time.bits &- UInt16(truncatingIfNeeded: firstUnit)) & (SlotTime.unitCount - 1) | (kindBit &- 1)
    }
}

/// The earliest expiry deadline, and the earliest creation time (birth) of a tombstone, in a run of slots.
struct EarliestTimes {
    private(set) var deadline: EarliestTime
    private(set) var birth: EarliestTime
    /// It is 0 if no tombstone may be removed, so that their creation times are ignored, and 1 otherwise.
    private let birthMask: UInt16

    init(now: UInt64, dropBefore: UInt64) {
        deadline = EarliestTime(now: now)
        birth = EarliestTime(now: dropBefore)
        birthMask = dropBefore == 0 ? 0 : 1
    }

    @inline(__always)
    mutating func add(_ time: SlotTime) {
        deadline.add(time, kindBit: time.deadlineBit)
        birth.add(time, kindBit: time.birthBit & birthMask)
    }

    var mayHavePassed: Bool { deadline.mayHavePassed || birth.mayHavePassed }

    @inline(__always)
    func mayHavePassed(_ time: SlotTime) -> Bool {
        deadline.mayHavePassed(time, kindBit: time.deadlineBit)
            || birth.mayHavePassed(time, kindBit: time.birthBit & birthMask)
    }
}
