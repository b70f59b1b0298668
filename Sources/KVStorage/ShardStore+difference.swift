package import KVCore

/// Some buckets of a store's digests (`BucketLayout`), a bit for each.
package struct BucketSet: Sendable, Hashable {
    package private(set) var bits: [UInt8]

    package init(bits: [UInt8]) { self.bits = bits }

    package var isEmpty: Bool { bits.allSatisfy { $0 == 0 } }

    func contains(_ bucket: Int) -> Bool { bucket >> 3 < bits.count && bits[bucket >> 3] & 1 << (bucket & 7) != 0 }

    mutating func insert(_ bucket: Int) { bits[bucket >> 3] |= 1 << (bucket & 7) }
}

/// How a replica that finds most of its records on its disk learns what it lacks.
extension ShardStore {
    /// The words of all buckets, whatever expires when. Replicas that sweep at different moments differ in them.
    package var allDigests: [UInt64] { digests.read() }

    /// The buckets in which this store and `rest` together have other records than a replica with these digests. A key
    /// that is in both looks like a difference.
    package func differences(with rest: ShardStore, from digests: [UInt64]) -> BucketSet {
        let (mine, others) = (allDigests, rest.allDigests)
        precondition(mine.count == others.count, "replicas of a shard have the same buckets")
        var set = BucketSet(bits: [UInt8](repeating: 0, count: (mine.count + 7) / 8))
        for bucket in mine.indices where digests.count != mine.count || mine[bucket] ^ others[bucket] != digests[bucket]
        {
            set.insert(bucket)
        }
        return set
    }

    /// Whether a live record is in one of these buckets.
    package func isLive(_ record: RecordView, in buckets: BucketSet) -> Bool {
        let hash = UInt32(truncatingIfNeeded: RoutingHash.fingerprint(record.key))
        return record.kind == .live && buckets.contains(digests.layout.bucket(hash, deadline: record.expiresAt))
    }

    /// Visits a page of all records, tombstones too. `visit` returns whether it has taken the record: only then its
    /// bytes count.
    package func scan(
        from cursor: ScanCursor,
        maxBytes: Int,
        budget: Int,
        choosing visit: (RecordView) -> Bool
    ) -> ScanCursor? {
        fill(ScanPage(maxBytes: maxBytes, budget: budget), from: cursor) { entry in
            visit(entry.view) ? entry.bytes : 0
        }
    }
}

extension Stripe {
    /// Takes a record out of its table, as if it had never been there.
    /// - Returns: its version; nil = there was none.
    @discardableResult
    package func remove(_ key: UnsafeRawBufferPointer, hash: UInt64) -> Version? {
        guard let slot = slot(key, hash: hash), let segment = Segment(reference(hash)) else { return nil }
        let entry = slot.pointee.entry
        let header = entry.header.pointee
        // Inserted twice, it is out of its digest.
        state.pointee.digests.insert(header, RoutingHash.fingerprint(key))
        count(header, by: -1)
        segment.remove(at: slot - segment.slots, keyHash: keyHash)
        allocator.free(entry.address, bytes: entry.bytes)
        return header.version
    }
}
