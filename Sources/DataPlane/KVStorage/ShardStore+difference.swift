package import KVCore

/// A set of digest buckets (see `BucketLayout`), stored as a bitmap.
package struct BucketSet: Sendable, Hashable {
    /// In a request for a copy, a bitmap without any bucket selects the tombstones, which no digest covers.
    package static let tombstones = BucketSet(bits: [0])

    package private(set) var bits: [UInt8]

    package init(bits: [UInt8]) { self.bits = bits }

    package var isEmpty: Bool { bits.allSatisfy { $0 == 0 } }

    func contains(_ bucket: Int) -> Bool { bucket >> 3 < bits.count && bits[bucket >> 3] & 1 << (bucket & 7) != 0 }

    mutating func insert(_ bucket: Int) {
        if bucket >> 3 >= bits.count { bits += repeatElement(0, count: bucket >> 3 + 1 - bits.count) }
        bits[bucket >> 3] |= 1 << (bucket & 7)
    }
}

/// Digest comparison, by which a returning replica finds the keys in which it differs from another replica.
extension ShardStore {
    /// The digests of all buckets. They depend only on the keys and versions of the live records.
    package var allDigests: [UInt64] { digests.read() }

    /// Returns the buckets whose digests differ from those of another replica.
    package func differences(from digests: [UInt64]) -> BucketSet {
        let mine = allDigests
        var set = BucketSet(bits: [])
        for bucket in mine.indices where digests.count != mine.count || mine[bucket] != digests[bucket] {
            set.insert(bucket)
        }
        return set
    }

    package func addBucket(of key: UnsafeRawBufferPointer, to buckets: inout BucketSet) {
        buckets.insert(digests.layout.bucket(RoutingHash.fingerprint(key)))
    }

    /// Whether a key belongs to one of these buckets.
    package func isInBuckets(_ key: UnsafeRawBufferPointer, _ buckets: BucketSet) -> Bool {
        buckets.contains(digests.layout.bucket(RoutingHash.fingerprint(key)))
    }

    /// Sets or clears the mark of each record in one slice of a scan. The mark is a spare bit of the record, so any
    /// number of suspects takes no memory. A new value or tombstone has none.
    /// - Returns: where the next slice starts, or nil after the last.
    package func markSuspects(from cursor: ScanCursor, budget: Int, where isSuspect: (RecordView) -> Bool)
        -> ScanCursor?
    {
        scanStored(from: cursor, maxBytes: .max, budget: budget) { record in
            record.header.pointee.isSuspect = isSuspect(record.view)
            return false
        }
    }

    /// Like `scan`, but it visits only the marked records.
    package func scanSuspects(from cursor: ScanCursor, maxBytes: Int, budget: Int, _ visit: (RecordView) -> Void)
        -> ScanCursor?
    {
        scanStored(from: cursor, maxBytes: maxBytes, budget: budget) { record in
            guard record.header.pointee.isSuspect else { return false }
            visit(record.view)
            return true
        }
    }

    /// Finds the record that a summary describes, and clears its mark if `accept` agrees.
    /// - Returns: whether the store has the record, and it was accepted.
    package func confirm(_ summary: RecordSummary, if accept: (RecordView, _ isSuspect: Bool) -> Bool) -> Bool {
        let stripe = stripe(summary.hash)
        stripe.lock()
        defer { stripe.unlock() }
        stripe.assertMayChange()
        guard let record = stripe.record(summary), accept(record.view, record.header.pointee.isSuspect) else {
            return false
        }
        record.header.pointee.isSuspect = false
        return true
    }
}

extension Stripe {
    fileprivate func record(_ summary: RecordSummary) -> StoredRecord? {
        let reference = reference(summary.hash)
        guard let slots = reference.slots else { return nil }
        var index = reference.home(summary.hash)
        while !slots[index].isEmpty {
            let slot = slots[index]
            if slot.tag == Slot.tag(summary.hash), RecordSummary(slot.entry.view, keyHash) == summary {
                return slot.entry
            }
            index = index + 1 == reference.capacity ? 0 : index + 1
        }
        return nil
    }

    /// Removes a key's record without leaving a tombstone.
    /// - Returns: the record's version, or nil if the key had no record.
    @discardableResult
    package func remove(_ key: UnsafeRawBufferPointer, hash: UInt64) -> Version? {
        assertMayChange()
        guard let slot = slot(key, hash: hash), let segment = Segment(reference(hash)) else { return nil }
        let entry = slot.pointee.entry
        let header = entry.header.pointee
        state.pointee.digests.toggle(header, RoutingHash.fingerprint(key))
        count(header, key: slot.pointee.entry.key, by: -1)
        segment.remove(at: slot - segment.slots, keyHash: keyHash)
        allocator.free(entry.address, bytes: entry.bytes)
        return header.version
    }
}
