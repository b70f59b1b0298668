import CLinux
import KVCore

/// One time slice of a sweep: the background pass over a store's hash table segments that reports expired values,
/// removes old tombstones and compacts memory.
///
/// A record is due if it is an expired value, or a tombstone that is old enough to remove. A stripe is one of the
/// store's separately locked hash tables, and consists of segments.
struct SegmentSweep {
    let now: UInt64
    /// Tombstones created before this time are removed.
    let dropBefore: UInt64
    /// Only tombstones up to this version are dropped.
    let removable: Version
    /// How long expired records may wait, so that one visit to their segment handles several of them.
    let maxExpiryLagMilliseconds: UInt64
    /// The work allowed for this slice, in estimated nanoseconds.
    let budget: Int
    /// Receives the key of each expired value, and returns whether it accepted the key for deletion.
    let expired: (_ key: UnsafeRawBufferPointer) -> Bool
    var position: SweepPosition
    var result = SweepResult()
    /// The greatest version of the tombstones that were dropped.
    var purgeVersion = Version.none

    /// The number of slots that the sweep checks before it reads their due records.
    private static let blockSlots = 32
    /// Tombstones may wait this many times longer, because they take little memory. So deadlines mostly decide when a
    /// segment is swept.
    private static let tombstoneDelayFactor: UInt64 = 4
    /// One in this many postponed segments is swept anyway, to detect a backlog.
    private static let sampleInterval = 64

    var isOver: Bool { result.cost >= budget }

    /// Sweeps the next segment, or a part of it.
    mutating func step(_ store: ShardStore) {
        let stripe = store.stripe(at: Int(position.cursor.stripe))
        stripe.lock()
        stripe.assertMayChange()
        let last = run(stripe, from: position.cursor.position)
        if last == .max { stripe.removeDirectoryIfEmpty() }
        if purgeVersion > store.purgeVersion { store.raisePurgeVersion(to: purgeVersion) }
        stripe.unlock()
        position.cursor.advance(past: last)
        if position.cursor.stripe == store.stripeCount {
            position.cursor = .start
            result.finishedPass = true
        }
    }

    /// Sweeps the segment that contains `hash`, starting there, and returns the last hash that was covered. It stops
    /// within the segment if the budget runs out. The caller holds the stripe's lock.
    ///
    /// During a partial sweep, the segment's header has only the times of the swept part. No code reads these times
    /// before the sweep has continued and finished the segment.
    private mutating func run(_ stripe: Stripe, from hash: UInt64) -> UInt64 {
        let reference = stripe.reference(hash)
        let last = reference.lastHash(hash)
        stripe.loadHeaders(from: hash)
        result.cost += MaintenanceCost.segment
        guard let segment = Segment(reference) else { return last }
        if hash == reference.firstHash(hash) {
            guard begin(segment, isCompacting: stripe.allocator.isCompacting) else { return last }
        }
        let end = sweep(segment, stripe, from: reference.home(hash))
        if end < segment.capacity { return reference.firstHash(hash, ofHome: end) - 1 }
        if !stripe.shrink(segment, near: hash) { stripe.relocate(segment, near: hash) }
        return last
    }

    /// Returns whether a segment needs sweeping, and if so resets its earliest times for the sweep to recompute.
    private mutating func begin(_ segment: Segment, isCompacting: Bool) -> Bool {
        let header = segment.header.pointee
        position.looksAtAll =
            isCompacting || SlotTime.isLongPast(header.earliestDeadline, now: now)
            || SlotTime.isLongPast(header.earliestBirth, now: dropBefore)
        guard position.looksAtAll || isDue(header) else { return false }
        segment.header.pointee.forgetTimes()
        // A sweep that may drop no tombstone does not look at their creation times, so it must not forget them.
        if dropBefore == 0 { segment.header.pointee.note(birth: header.earliestBirth) }
        return true
    }

    private mutating func isDue(_ header: SegmentHeader) -> Bool {
        func isDue(after lag: UInt64) -> Bool {
            header.earliestDeadline <= now - min(now, lag)
                || header.earliestBirth < dropBefore - min(dropBefore, lag * Self.tombstoneDelayFactor)
        }
        if header.count == 0 || isDue(after: (maxExpiryLagMilliseconds * UInt64(min(header.count, 512))) >> 9) {
            return true
        }
        guard isDue(after: 0) else { return false }
        position.waitingCount += 1
        return position.waitingCount % Self.sampleInterval == 0
    }

    /// Processes at least one due record, if there is any, and returns the first slot that it did not check.
    private mutating func sweep(_ segment: Segment, _ stripe: Stripe, from start: Int) -> Int {
        var index = start
        repeat {
            let end = min(index + Self.blockSlots, segment.capacity)
            var due = findDue(segment, index, end)
            while due != 0 {
                let found = index + due.trailingZeroBitCount
                due &= due - 1
                if remove(found, segment, stripe) {
                    // Other records may have moved back by one slot, so check again.
                    due = findDue(segment, found, end) << UInt64(found - index)
                } else if isOver, due != 0 {
                    return found + 1
                }
            }
            index = end
        } while index < segment.capacity && !isOver
        return index
    }

    /// Returns a bit mask of the slots from `start` to `end` whose records may be due. It prefetches these records
    /// together, so that their address translations overlap. It stores in the segment's header when the other records
    /// will be due.
    private mutating func findDue(_ segment: Segment, _ start: Int, _ end: Int) -> UInt64 {
        result.cost += (end - start) * MaintenanceCost.slot
        let due = position.looksAtAll ? findAll(segment, start, end) : findByTime(segment, start, end)
        var rest = due
        while rest != 0 {
            linux_prefetch(segment.slots[start + rest.trailingZeroBitCount].entry.address)
            rest &= rest - 1
        }
        return due
    }

    private func findAll(_ segment: Segment, _ start: Int, _ end: Int) -> UInt64 {
        var found: UInt64 = 0
        for index in start..<end where !segment.slots[index].isEmpty { found |= 1 << UInt64(index - start) }
        return found
    }

    private func findByTime(_ segment: Segment, _ start: Int, _ end: Int) -> UInt64 {
        var earliest = EarliestTimes(now: now, dropBefore: dropBefore)
        for index in start..<end { earliest.add(segment.slots[index].time) }
        var found: UInt64 = 0
        if earliest.mayHavePassed {
            earliest = EarliestTimes(now: now, dropBefore: dropBefore)
            for index in start..<end {
                let time = segment.slots[index].time
                if earliest.mayHavePassed(time) { found |= 1 << UInt64(index - start) } else { earliest.add(time) }
            }
        }
        if let deadline = earliest.deadline.milliseconds { segment.header.pointee.note(deadline: deadline) }
        if let birth = earliest.birth.milliseconds { segment.header.pointee.note(birth: birth) }
        return found
    }

    /// Processes a record that is due. Returns true if it was removed, in which case another record may be in its slot.
    private mutating func remove(_ index: Int, _ segment: Segment, _ stripe: Stripe) -> Bool {
        let slot = segment.slots + index
        result.cost += MaintenanceCost.record
        report(slot.pointee.entry)
        if drop(slot, at: index, segment, stripe) { return true }
        if stripe.allocator.isCompacting, let cost = stripe.relocate(slot) {
            result.moved += 1
            result.cost += cost
        }
        segment.header.pointee.note(slot.pointee.entry.header.pointee)
        return false
    }

    /// Reports a value that is past its deadline. It stays until a tombstone replaces it.
    private mutating func report(_ entry: StoredRecord) {
        let header = entry.header.pointee
        guard header.isLive, TimeToLive.isExpired(deadline: header.deadline, now: now), expired(entry.key) else {
            return
        }
        result.expired += 1
        result.cost += MaintenanceCost.change + MaintenanceCost.memory(bytes: entry.bytes)
    }

    /// Removes the slot's record if it is a tombstone that may be dropped. Returns whether it was removed.
    private mutating func drop(
        _ slot: UnsafeMutablePointer<Slot>,
        at index: Int,
        _ segment: Segment,
        _ stripe: Stripe
    ) -> Bool {
        let entry = slot.pointee.entry
        let header = entry.header.pointee
        guard !header.isLive, entry.birth < dropBefore, header.version <= removable else { return false }
        purgeVersion = max(purgeVersion, header.version)
        stripe.count(entry.header.pointee, key: entry.key, by: -1)
        segment.remove(at: index, keyHash: stripe.keyHash)
        let allocatedBytes = stripe.allocator.allocatedBytes
        stripe.allocator.free(entry.address, bytes: entry.bytes)
        result.dropped += 1
        let releasedBytes = allocatedBytes - stripe.allocator.allocatedBytes
        result.cost += MaintenanceCost.change + MaintenanceCost.memory(bytes: releasedBytes)
        return true
    }
}
