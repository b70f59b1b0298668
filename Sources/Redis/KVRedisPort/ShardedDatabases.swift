internal import KVCore
internal import KVMetadata
internal import KVRedisKeys
internal import KVWire
internal import Synchronization

/// Which Redis databases are sharded, that is, spread over many shards. A sharded database never becomes unsharded.
final class DatabaseLayouts: Sendable {
    private let sharded: ShardedDatabases
    private let partitionsOfShards = Mutex<[Int: [RedisPartition]]>([:])

    init(_ sharded: ShardedDatabases) { self.sharded = sharded }

    func isSharded(_ database: Int) -> Bool { sharded.contains(database) }
    func markSharded(_ database: Int) { sharded.insert(database) }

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
///
/// A database forgets its least recently used scripts, so it must learn which ones the cache serves. So each entry
/// becomes *due* now and then. One command then asks the database again, while the others go on using the entry.
final class ScriptCache: Sendable {
    struct Key: Hashable {
        let database: Int
        let sha: [UInt8]
    }

    private struct Entry {
        let source: [UInt8]
        /// The time and the number of insertions from which the entry is due. It is nil while a command is asking.
        var due: (at: MonotonicTime, insertions: Int)?
    }

    private struct Contents {
        var entries: [Key: Entry] = [:]
        var bytes = 0
        var insertions = 0
        var expiresAt = MonotonicTime.zero
    }

    private static let maxBytes = 4 << 20
    private let contents = Mutex(Contents())

    /// Returns nil if the script is missing or due.
    func source(of key: Key, now: MonotonicTime) -> [UInt8]? {
        contents.withLock { contents in
            guard now < contents.expiresAt, let entry = contents.entries[key] else { return nil }
            if let due = entry.due, now >= due.at || contents.insertions >= due.insertions { return nil }
            return entry.source
        }
    }

    /// Call this before asking the database for a script, and `update` with its answer.
    func beginUpdate(of key: Key) { contents.withLock { $0.entries[key]?.due = nil } }

    /// - Parameter source: nil if the database lacks the script.
    func update(_ key: Key, to source: [UInt8]?, now: MonotonicTime) {
        contents.withLock { contents in
            let old = contents.entries.removeValue(forKey: key)
            contents.bytes -= old.map { Self.bytes(of: $0.source) } ?? 0
            guard let source, case let bytes = Self.bytes(of: source), bytes <= Self.maxBytes else { return }
            if contents.bytes + bytes > Self.maxBytes || now >= contents.expiresAt {
                contents = Contents(expiresAt: now + 10_000)
            }
            if old == nil { contents.insertions += 1 }
            contents.entries[key] = Entry(source: source, due: (now + 100, contents.insertions + 32))
            contents.bytes += bytes
        }
    }

    func removeAll() { contents.withLock { $0 = Contents() } }

    private static func bytes(of source: [UInt8]) -> Int { source.count + 256 }
}
