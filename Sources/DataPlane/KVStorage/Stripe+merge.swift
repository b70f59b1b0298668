import Glibc
package import KVCore
import Synchronization

extension Stripe {
    /// Stores a record unless the key already has the same or a newer one. The greater version wins, and at equal
    /// versions a tombstone wins over a value. So merging is idempotent, and the order of merges does not matter.
    ///
    /// - A value is stored whatever its deadline.
    /// - A tombstone ignores `value` and `expiresAt`, and its retention starts at `now`.
    /// - Times are in milliseconds, by the clock that `ShardStore.sweep` is given.
    /// - With `ignoresLimit`, the record is stored even if that exceeds the pool's memory limit.
    /// - `fingerprint` is the key's `RoutingHash.fingerprint`, `hash` its `MemoryPool.hash`.
    package func merge(
        key: UnsafeRawBufferPointer,
        hash: UInt64,
        fingerprint: UInt64,
        value: UnsafeRawBufferPointer,
        version: Version,
        expiresAt: UInt64,
        kind: RecordKind,
        ignoresLimit: Bool = false,
        now: UInt64
    ) -> MergeOutcome {
        assertMayChange()
        let value = kind == .live ? value : UnsafeRawBufferPointer(start: nil, count: 0)
        let header = StoredRecordHeader(
            version: version,
            deadline: kind == .live ? expiresAt : now,
            kind: kind,
            keyCount: key.count,
            valueCount: value.count
        )
        guard let slot = slot(key, hash: hash) else {
            return insert(
                header,
                key: key,
                hash: hash,
                fingerprint: fingerprint,
                value: value,
                headroom: ignoresLimit ? .unlimited : header.kind == .live ? .none : .limited
            )
        }
        let current = slot.pointee.entry.header.pointee
        if version < current.version { return .superseded(current.version) }
        if version == current.version, kind.rawValue <= current.kind.rawValue { return .unchanged }
        guard replace(slot, with: header, fingerprint: fingerprint, value: value, ignoresLimit: ignoresLimit) else {
            return .outOfMemory
        }
        Segment(reference(hash))?.header.pointee.note(header)
        return .stored
    }

    /// Stores a value regardless of the key's current version and of the pool's limit. Returns false if the system is
    /// out of memory.
    func overwrite(
        _ header: StoredRecordHeader,
        key: UnsafeRawBufferPointer,
        hash: UInt64,
        fingerprint: UInt64,
        value: UnsafeRawBufferPointer
    ) -> Bool {
        assertMayChange()
        guard let slot = slot(key, hash: hash) else {
            return insert(header, key: key, hash: hash, fingerprint: fingerprint, value: value, headroom: .unlimited)
                == .stored
        }
        guard replace(slot, with: header, fingerprint: fingerprint, value: value, ignoresLimit: true) else {
            return false
        }
        Segment(reference(hash))?.header.pointee.note(header)
        return true
    }

    /// Gives the key's value a new version and deadline, if it has the version `previous`.
    /// - Returns: `superseded` if the key has no live value of that version.
    @discardableResult
    package func renew(
        _ key: UnsafeRawBufferPointer,
        hash: UInt64,
        fingerprint: UInt64,
        from previous: Version,
        to version: Version,
        expiresAt: UInt64
    ) -> MergeOutcome {
        assertMayChange()
        guard let slot = slot(key, hash: hash) else { return .superseded(.none) }
        let entry = slot.pointee.entry
        let old = slot.pointee.entry.header.pointee
        guard old.isLive, old.version == previous else { return .superseded(old.version) }
        var header = old
        header.version = version
        header.deadline = expiresAt
        entry.header.pointee = header
        countDeadline(of: entry, after: old)
        slot.pointee = Slot(entry, tag: slot.pointee.tag, time: SlotTime(header))
        state.pointee.digests.replace(old, with: header, fingerprint)
        Segment(reference(hash))?.header.pointee.note(header)
        return .stored
    }

    private func insert(
        _ header: StoredRecordHeader,
        key: UnsafeRawBufferPointer,
        hash: UInt64,
        fingerprint: UInt64,
        value: UnsafeRawBufferPointer,
        headroom: Headroom
    ) -> MergeOutcome {
        guard let segment = segmentWithRoom(hash, headroom: headroom),
            let entry = makeEntry(header, key: key, value: value, headroom: headroom)
        else { return .outOfMemory }
        segment.insert(entry, hash: hash)
        count(header, key: key, by: 1)
        state.pointee.digests.toggle(header, fingerprint)
        return .stored
    }

    /// Overwrites a record, in place if the new one needs a block of the same size. Returns false if there is no
    /// memory. Since they free at least as much as they allocate, a tombstone ignores the pool's limit, and a smaller
    /// value may exceed it by a sixteenth.
    @inline(always)
    private func replace(
        _ slot: UnsafeMutablePointer<Slot>,
        with header: StoredRecordHeader,
        fingerprint: UInt64,
        value: UnsafeRawBufferPointer,
        ignoresLimit: Bool
    ) -> Bool {
        let old = slot.pointee.entry
        let oldHeader = old.header.pointee
        let bytes = StoredRecordHeader.bytes + header.keyCount + value.count
        if bytes == old.bytes || allocator.usesSameBlock(bytes, old.bytes) {
            old.header.pointee = header
            if let source = value.baseAddress { memcpy(old.keyAddress + header.keyCount, source, value.count) }
            slot.pointee = Slot(old, tag: slot.pointee.tag, time: SlotTime(header))
        } else {
            let headroom: Headroom =
                ignoresLimit || header.kind != .live ? .unlimited : bytes < old.bytes ? .limited : .none
            guard let new = makeEntry(header, key: old.key, value: value, headroom: headroom) else { return false }
            slot.pointee = Slot(new, tag: slot.pointee.tag, time: SlotTime(header))
            allocator.free(old.address, bytes: old.bytes)
        }
        if oldHeader.isLive && header.isLive {
            let growth = Int(header.valueCount) - Int(oldHeader.valueCount)
            state.pointee.liveBytes += growth
            if growth != 0 { state.pointee.groups.resize(key: slot.pointee.entry.key, by: growth) }
            countDeadline(of: slot.pointee.entry, after: oldHeader)
        } else {
            count(oldHeader, key: slot.pointee.entry.key, by: -1)
            count(header, key: slot.pointee.entry.key, by: 1)
        }
        state.pointee.digests.replace(oldHeader, with: header, fingerprint)
        return true
    }

    /// Updates the counters for a value that has replaced another, if only one of the two has a deadline.
    @inline(__always)
    private func countDeadline(of entry: StoredRecord, after old: StoredRecordHeader) {
        let expires = entry.header.pointee.deadline != 0
        if expires != (old.deadline != 0) { state.pointee.groups.move(key: entry.key, expires: expires) }
    }

    /// Adds a record to the counters if `amount` is 1, or subtracts it if `amount` is -1.
    func count(_ header: StoredRecordHeader, key: UnsafeRawBufferPointer, by amount: Int) {
        state.pointee.groups.add(amount, key: key, header)
        if header.isLive {
            state.pointee.liveCount += Int32(truncatingIfNeeded: amount)
            state.pointee.liveBytes += amount * (header.keyCount + Int(header.valueCount))
        } else {
            state.pointee.tombstoneCount += Int32(truncatingIfNeeded: amount)
            let bytes = MemoryPool.bytesOfRecord(key: header.keyCount, value: 0)
            allocator.state.pointee.tombstoneBytes.add(amount * bytes, ordering: .relaxed)
        }
    }

    private func makeEntry(
        _ header: StoredRecordHeader,
        key: UnsafeRawBufferPointer,
        value: UnsafeRawBufferPointer,
        headroom: Headroom
    ) -> StoredRecord? {
        let bytes = StoredRecordHeader.bytes + key.count + value.count
        guard let block = allocator.allocate(bytes, headroom: headroom) else { return nil }
        let entry = StoredRecord(block)
        entry.header.initialize(to: header)
        if let source = key.baseAddress { memcpy(entry.keyAddress, source, key.count) }
        if let source = value.baseAddress { memcpy(entry.keyAddress + key.count, source, value.count) }
        return entry
    }
}
