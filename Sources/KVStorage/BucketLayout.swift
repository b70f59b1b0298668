/// Which bucket of a store's digests a key belongs to: the same on every node, whatever the seed of its tables.
package struct BucketLayout: Equatable {
    let bucketCountLog2: UInt64

    /// - Parameter bucketCount: a power of two, 16…65,536.
    init(bucketCount: Int) {
        precondition((16...65_536).contains(bucketCount), "the digests of a shard travel in one message")
        precondition(bucketCount & (bucketCount - 1) == 0, "buckets are chosen by bits of a hash")
        self.init(bucketCountLog2: UInt64(bucketCount.trailingZeroBitCount))
    }

    init(bucketCountLog2: UInt64) { self.bucketCountLog2 = bucketCountLog2 }

    /// The `bucketCount` of a store, which all replicas must derive the same: its words take half a megabyte for all
    /// shards together, unless these are very many.
    package static func bucketCount(shardCount: Int) -> Int {
        var count = 16
        while count * shardCount < 65_536 { count *= 2 }
        return count
    }

    var bucketCount: Int { 1 << Int(bucketCountLog2) }

    /// The bucket of the key with this `RoutingHash.fingerprint`.
    @inline(__always)
    func bucket(_ fingerprint: UInt64) -> Int {
        // The routing hashes of one shard share a remainder, which may be that of their lowest bits. So they are mixed.
        let mixed = UInt64(UInt32(truncatingIfNeeded: fingerprint)) &* 0x9E37_79B9_7F4A_7C15
        return Int(truncatingIfNeeded: mixed &>> (64 &- bucketCountLog2))
    }
}
