import KVCore

/// A hash of a store's live records, computed in steps. Replicas that hold the same records have the same value, so an
/// operator sees where replicas differ.
///
/// It is not an atomic snapshot, so concurrent writes look like differences.
package struct RootDigest {
    package private(set) var value: UInt64 = 0
    private var nextBucket = 0

    package init() {}

    /// Adds the next buckets, and subtracts the work from `budget` (see `MaintenanceCost`). Returns true once all
    /// buckets are added.
    package mutating func add(_ store: ShardStore, budget: inout Int) -> Bool {
        let layout = store.digests.layout
        let buckets =
            nextBucket..<nextBucket + min(layout.bucketCount - nextBucket, 1 + budget / MaintenanceCost.bucket)
        store.digests.forEach(in: buckets) { index, word in
            let secret = UInt64(index) &* 0x9E37_79B9_7F4A_7C15 ^ 0xD6E8_FEB8_6659_FD93
            value ^= KeyHash.fold(word ^ secret, secret | 1)
        }
        budget -= buckets.count * MaintenanceCost.bucket
        nextBucket = buckets.upperBound
        return nextBucket == layout.bucketCount
    }
}
