import Glibc
package import KVCore

extension Stripe {
    /// Puts a record in place unless a greater one is there. The greatest version wins, and at one version deleted is
    /// above live, expired above both: merging is idempotent, and the order of merges does not matter.
    ///
    /// - A live record whose deadline has passed at `now` is stored as an expired tombstone: its version counts, its
    ///   value does not.
    /// - Tombstones ignore `value`; a deleted one ignores `expiresAt`, and its retention starts at `now`.
    /// - Times are in milliseconds since 1970.
    /// - `isPending`: not all replicas may have the record yet. It stays so until `commit`, or until the same record
    ///   comes as one that is not.
    /// - `ignoresLimit`: memory beyond the pool's limit is taken, if need be.
    /// - `fingerprint` is the key's `RoutingHash.fingerprint`, `hash` its `MemoryPool.hash`.
    package func merge(
        key: UnsafeRawBufferPointer,
        hash: UInt64,
        fingerprint: UInt64,
        value: UnsafeRawBufferPointer,
        version: Version,
        expiresAt: UInt64,
        kind: RecordKind,
        isPending: Bool = false,
        ignoresLimit: Bool = false,
        now: UInt64
    ) -> MergeOutcome {
        let isExpired = kind == .live && TimeToLive.isExpired(deadline: expiresAt, now: now)
        let kind = isExpired ? .expired : kind
        let value = kind == .live ? value : UnsafeRawBufferPointer(start: nil, count: 0)
        let startsRetentionNow = kind == .deleted || kind == .expired && expiresAt == 0
        let header = EntryHeader(
            version: version,
            deadline: startsRetentionNow ? now : expiresAt,
            kind: kind,
            isPending: isPending,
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
        if version == current.version, kind.rawValue <= current.kind.rawValue {
            if !isPending { commit(slot, hash: hash) }
            return .unchanged
        }
        guard replace(slot, with: header, fingerprint: fingerprint, value: value, ignoresLimit: ignoresLimit) else {
            return .outOfMemory
        }
        if isPending != current.isPending { countPending(near: hash, by: isPending ? 1 : -1) }
        if kind != .live || expiresAt != 0, let segment = Segment(reference(hash)) {
            segment.header.pointee.note(header)
        }
        return .stored
    }

    /// All replicas have the record of this version, or something newer.
    package func commit(key: UnsafeRawBufferPointer, hash: UInt64, version: Version) {
        guard let slot = slot(key, hash: hash), slot.pointee.entry.header.pointee.version == version else { return }
        commit(slot, hash: hash)
    }

    private func commit(_ slot: UnsafeMutablePointer<Slot>, hash: UInt64) {
        guard slot.pointee.entry.header.pointee.isPending else { return }
        slot.pointee.entry.header.pointee.isPending = false
        countPending(near: hash, by: -1)
    }

    @inline(never)
    private func countPending(near hash: UInt64, by amount: Int) {
        Segment(reference(hash))?.header.pointee.pendingCount += amount
    }

    private func insert(
        _ header: EntryHeader,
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
        count(header, by: 1)
        note(header)
        state.pointee.digests.insert(header, fingerprint)
        return .stored
    }

    /// Overwrites a record: in place when the new one takes the same memory. Tombstones replace records at any limit,
    /// and smaller values somewhat above it, since they take no more than what they free. False when there is no
    /// memory.
    @inline(always)
    func replace(
        _ slot: UnsafeMutablePointer<Slot>,
        with header: EntryHeader,
        fingerprint: UInt64,
        value: UnsafeRawBufferPointer,
        ignoresLimit: Bool = false
    ) -> Bool {
        let old = slot.pointee.entry
        let oldHeader = old.header.pointee
        let bytes = EntryHeader.bytes + header.keyCount + value.count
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
            state.pointee.liveBytes += Int(header.valueCount) - Int(oldHeader.valueCount)
        } else {
            count(oldHeader, by: -1)
            count(header, by: 1)
        }
        note(header)
        state.pointee.digests.replace(oldHeader, with: header, fingerprint)
        return true
    }

    private func note(_ header: EntryHeader) {
        if header.version.time > state.pointee.newestTime { state.pointee.newestTime = header.version.time }
    }

    /// Adds a record to the counters, or takes it out.
    func count(_ header: EntryHeader, by amount: Int) {
        if header.isLive {
            state.pointee.liveCount += Int32(truncatingIfNeeded: amount)
            state.pointee.liveBytes += amount * (header.keyCount + Int(header.valueCount))
        } else {
            state.pointee.tombstoneCount += Int32(truncatingIfNeeded: amount)
        }
    }

    private func makeEntry(
        _ header: EntryHeader,
        key: UnsafeRawBufferPointer,
        value: UnsafeRawBufferPointer,
        headroom: Headroom
    ) -> Entry? {
        let bytes = EntryHeader.bytes + key.count + value.count
        guard let block = allocator.allocate(bytes, headroom: headroom) else { return nil }
        let entry = Entry(block)
        entry.header.initialize(to: header)
        if let source = key.baseAddress { memcpy(entry.keyAddress, source, key.count) }
        if let source = value.baseAddress { memcpy(entry.keyAddress + key.count, source, value.count) }
        return entry
    }
}
