package import KVCore
package import KVRedisKeys
package import KVStorage
import Synchronization

/// The records of a replica or a kept copy, as other modules see them: they can only be read. `ShardReplica` makes all
/// changes, so that the write-ahead log, snapshots and watchers miss none. `ShardStore` documents the members.
package struct ShardRecords: Sendable, Equatable {
    let store: ShardStore

    package init(_ store: ShardStore) { self.store = store }

    package static func == (left: Self, right: Self) -> Bool { left.store === right.store }

    package var statistics: ShardStatistics { store.statistics }
    package var purgeVersion: Version { store.purgeVersion }

    package func keyCount(inGroup group: Int) -> (keys: Int, expiring: Int) { store.keyCount(inGroup: group) }

    package func withRecord<Result>(_ key: [UInt8], _ body: (RecordView) -> Result) -> Result? {
        store.withRecord(key, body)
    }

    /// The key's value, which is valid only while the caller holds the shard's lock.
    package func value(of key: [UInt8]) -> UnsafeRawBufferPointer? {
        key.withUnsafeBytes { store.liveRecord($0, hash: store.pool.hash($0))?.value }
    }

    // MARK: Scans

    package var stripeCount: Int { store.stripeCount }

    package func scan(
        from cursor: ScanCursor,
        prefix: [UInt8] = [],
        since: Version = .none,
        maxBytes: Int,
        budget: Int,
        choosing visit: (RecordView) -> Bool
    ) -> ScanCursor? {
        store.scan(from: cursor, prefix: prefix, since: since, maxBytes: maxBytes, budget: budget, choosing: visit)
    }

    package func isScanned(_ key: UnsafeRawBufferPointer, at cursor: ScanCursor) -> Bool {
        store.isScanned(store.pool.hash(key), at: cursor)
    }

    // MARK: Digests

    package var allDigests: [UInt64] { store.allDigests }

    package func isInBuckets(_ key: UnsafeRawBufferPointer, _ buckets: BucketSet) -> Bool {
        store.isInBuckets(key, buckets)
    }
    package func add(to root: inout RootDigest, budget: inout Int) -> Bool { root.add(store, budget: &budget) }

    // MARK: Large Redis collections

    package var bookmarkCount: Int { store.bookmarks.withLock { $0.keys.count } }

    package func bookmark(at index: Int) -> [UInt8] { store.bookmarks.withLock { $0.keys[index] } }
    package func owner(of record: TreeRecordKey) -> [UInt8]? { store.owner(of: record) }

    // MARK: Reclamation

    package var isRetired: Bool { store.isRetired.load(ordering: .sequentiallyConsistent) }

    package func fence() { store.fence() }

    /// Declares that the records no longer belong to a replica or a kept copy.
    package func retire() { store.isRetired.store(true, ordering: .sequentiallyConsistent) }

    package func release(budget: Int) -> Bool {
        precondition(isRetired, "only retired records are freed")
        return store.release(budget: budget)
    }
}
