public import KVCore

#if canImport(Glibc)
    import Glibc
#else
    import Darwin
#endif

/// Maps keys to shards. The mapping never changes in the life of a cluster.
public struct KeyRouting: Sendable, Hashable {
    /// How many shards the cluster has.
    public let shardCount: Int
    /// Whether a key that contains a `{tag}` is routed by that tag alone.
    public let hashTags: Bool

    /// - Parameter shardCount: at least 1.
    public init(shardCount: Int, hashTags: Bool = false) {
        self.shardCount = shardCount
        self.hashTags = hashTags
    }

    /// The bytes between a key's first `{` and the next `}`, as in Redis Cluster, or nil if there are none.
    public static func tag(of key: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer? {
        guard let start = key.baseAddress, let open = memchr(start, Int32(UInt8(ascii: "{")), key.count) else {
            return nil
        }
        let rest = key[(UnsafeRawPointer(open) - start + 1)...]
        guard let close = rest.firstIndex(of: UInt8(ascii: "}")), close > rest.startIndex else { return nil }
        return UnsafeRawBufferPointer(rebasing: rest[..<close])
    }

    /// The hash that chooses a key's shard.
    public func hash(of key: UnsafeRawBufferPointer) -> UInt32 {
        RoutingHash.fnv1(hashTags ? Self.tag(of: key) ?? key : key)
    }

    /// Returns the key's shard, from 1 to `shardCount`.
    @inlinable @inline(__always)
    public func shard(of key: UnsafeRawBufferPointer) -> Int {
        shard(of: key, fingerprint: RoutingHash.fingerprint(key))
    }

    /// Returns the key's shard, reusing a `RoutingHash.fingerprint` that the caller has already computed.
    @inlinable @inline(__always)
    public func shard(of key: UnsafeRawBufferPointer, fingerprint: UInt64) -> Int {
        let tag = hashTags ? Self.tag(of: key) : nil
        let hash = UInt32(truncatingIfNeeded: tag.map(RoutingHash.fingerprint) ?? fingerprint)
        return Int(hash % UInt32(truncatingIfNeeded: shardCount)) + 1
    }
}
