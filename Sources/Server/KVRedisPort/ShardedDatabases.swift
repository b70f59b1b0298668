internal import KVCluster
internal import KVCore
internal import KVWire
internal import Synchronization

/// Which Redis databases this node knows to be sharded, that is, spread over many shards. A sharded database never
/// becomes unsharded.
final class DatabaseLayouts: Sendable {
    private let sharded = Atomic<UInt32>(0)
    private let partitionsOfShards = Mutex<[Int: [RedisPartition]]>([:])

    func isSharded(_ database: Int) -> Bool { sharded.load(ordering: .relaxed) >> database & 1 == 1 }
    func markSharded(_ database: Int) { sharded.bitwiseOr(1 << database, ordering: .relaxed) }

    /// One partition for each shard that can have keys of the database.
    func partitionOfEachShard(of database: Int, _ host: any RedisHost) -> [RedisPartition] {
        guard isSharded(database) else { return [RedisPartition(whole: database)] }
        if let known = partitionsOfShards.withLock({ $0[database] }) { return known }
        var shards: Set<Int> = []
        let partitions = (0..<RedisPartition.slotCount).map { RedisPartition(sharded: database, slot: $0) }
            .filter { shards.insert(host.shard(of: $0.tag)).inserted }
        partitionsOfShards.withLock { $0[database] = partitions }
        return partitions
    }
}

/// A cache of the scripts that were recently stored in sharded databases, or read from them. It is emptied when it is
/// full, and also expires every 10 s, so that a SCRIPT FLUSH at another node soon takes effect here too.
final class ScriptCache: Sendable {
    struct Key: Hashable {
        let database: Int
        let sha: [UInt8]
    }

    private struct Contents {
        var sources: [Key: [UInt8]] = [:]
        var bytes = 0
        var expiresAt = MonotonicTime.zero
    }

    private static let maxBytes = 4 << 20
    private let contents = Mutex(Contents())

    func source(of key: Key, now: MonotonicTime) -> [UInt8]? {
        contents.withLock { now < $0.expiresAt ? $0.sources[key] : nil }
    }

    func insert(_ source: [UInt8], for key: Key, now: MonotonicTime) {
        let bytes = source.count + 256
        guard bytes <= Self.maxBytes else { return }
        contents.withLock {
            if $0.bytes + bytes > Self.maxBytes || now >= $0.expiresAt { $0 = Contents(expiresAt: now + 10_000) }
            $0.sources[key] = source
            $0.bytes += bytes
        }
    }

    func removeAll() { contents.withLock { $0 = Contents() } }
}
