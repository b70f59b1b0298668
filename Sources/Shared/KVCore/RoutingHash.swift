/// The hash that places keys: 32-bit FNV-1, the same in every language and release, because every process must
/// find a key on the same shard, and replicas must find it in the same bucket of their digests.
public enum RoutingHash {
    /// FNV-1 multiplies, then xors; FNV-1a, its better known sibling, does the reverse and places keys elsewhere.
    @inlinable
    public static func fnv1(_ key: UnsafeRawBufferPointer) -> UInt32 {
        UInt32(truncatingIfNeeded: fingerprint(key))
    }

    /// Returns a 64-bit hash of the key that is the same on every node. Its lower 32 bits are the FNV-1 hash: the low
    /// bits of a product do not depend on the high bits, so one multiplication computes both halves.
    @inlinable @inline(__always)
    public static func fingerprint(_ key: UnsafeRawBufferPointer) -> UInt64 {
        var hash: UInt64 = 2_166_136_261
        guard var next = key.baseAddress else { return hash }
        let end = next + key.count
        // Hash eight bytes per iteration; the compiler unrolls the inner loop.
        while end - next >= 8 {
            for offset in 0..<8 { hash = extended(hash, next + offset) }
            next += 8
        }
        while next < end {
            hash = extended(hash, next)
            next += 1
        }
        return hash
    }

    @inlinable @inline(__always)
    static func extended(_ hash: UInt64, _ byte: UnsafeRawPointer) -> UInt64 {
        // The prime of FNV-1, 16,777,619, in the lower half.
        hash &* 0x9E37_79B9_0100_0193 ^ UInt64(byte.load(as: UInt8.self))
    }
}
