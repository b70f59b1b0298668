/// Assigns keys to the buckets whose digests replicas compare. The assignment is the same on every node.
package struct BucketLayout: Equatable {
    let bucketCountLog2: UInt64

    /// - Parameter bucketCount: a power of two, 16…65,536.
    init(bucketCount: Int) {
        precondition((16...65_536).contains(bucketCount), "the digests of a shard travel in one message")
        precondition(bucketCount & (bucketCount - 1) == 0, "buckets are chosen by bits of a hash")
        self.init(bucketCountLog2: UInt64(bucketCount.trailingZeroBitCount))
    }

    init(bucketCountLog2: UInt64) { self.bucketCountLog2 = bucketCountLog2 }

    /// Returns the number of buckets per shard, on which all replicas must agree. The digests of all shards take 0.5 to
    /// 1 MiB together, unless there are very many shards.
    package static func bucketCount(shardCount: Int) -> Int {
        var count = 16
        while count * shardCount < 65_536 { count *= 2 }
        return count
    }

    var bucketCount: Int { 1 << Int(bucketCountLog2) }

    /// The bucket of the key with this `RoutingHash.fingerprint`.
    @inline(__always)
    func bucket(_ fingerprint: UInt64) -> Int {
        // The hashes of a shard's keys are equal modulo the shard count, so their low bits may be equal. Mix them
        // first.
        let mixed = UInt64(UInt32(truncatingIfNeeded: fingerprint)) &* 0x9E37_79B9_7F4A_7C15
        return Int(truncatingIfNeeded: mixed &>> (64 &- bucketCountLog2))
    }
}
