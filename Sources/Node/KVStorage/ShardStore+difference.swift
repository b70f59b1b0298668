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
}

extension Stripe {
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
