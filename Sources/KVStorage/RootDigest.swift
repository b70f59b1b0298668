import KVCore

/// A hash of a store's live records, computed in steps. Replicas that hold the same records have the same value, so an
/// operator sees where replicas differ.
///
/// Each bucket is read at its own moment, so concurrent writes look like differences.
package struct RootDigest {
    package private(set) var value: UInt64 = 0
    private let cutoff: UInt64
    private var nextBucket = 0

    /// How far apart the clocks of the compared replicas may be.
    private static let skewMilliseconds: UInt64 = 5000

    /// - Parameter cutoff: milliseconds since 1970. Records that expire near this time are left out.
    package init(cutoff: UInt64) { self.cutoff = cutoff }

    /// Adds the next buckets, and subtracts the work from `budget` (see `MaintenanceCost`). True = all are added.
    package mutating func add(_ store: ShardStore, budget: inout Int) -> Bool {
        let layout = store.digests.layout
        let buckets = nextBucket..<nextBucket + min(layout.wordCount - nextBucket, 1 + budget / MaintenanceCost.bucket)
        let near = layout.nearBuckets(now: cutoff, skewMilliseconds: Self.skewMilliseconds).filter(buckets.overlaps)
        store.digests.forEach(in: buckets) { index, word in
            if near.contains(where: { $0.contains(index) }) { return }
            let secret = UInt64(index) &* 0x9E37_79B9_7F4A_7C15 ^ 0xD6E8_FEB8_6659_FD93
            value ^= KeyHash.fold(word ^ secret, secret | 1)
        }
        budget -= buckets.count * MaintenanceCost.bucket
        nextBucket = buckets.upperBound
        return nextBucket == layout.wordCount
    }
}
