import KVOperations
import KVRedis
import KVWire
import ShardKV

/// Keeps a restore from mixing the records of an ordinary and a sharded Redis database, which would hide keys.
struct RedisLayoutCheck {
    private let session: any TransferSession
    /// The key prefixes that no restored record has had yet. Only the first record with each prefix is checked.
    private var unchecked = (0..<RedisPartition.databaseCount).map(RedisPartition.init(whole:)).flatMap {
        [
            (prefix: RecordSpace.key.prefix(in: $0), partition: $0, isSharded: false),
            (prefix: RecordSpace.layout.prefix(in: $0), partition: $0, isSharded: true),
            (prefix: Array("{db\($0.database).".utf8), partition: $0, isSharded: true),
        ]
    }

    init(_ session: any TransferSession) { self.session = session }

    /// Checks a key before it is restored. Throws if its database is sharded in the backup but has ordinary keys in the
    /// cluster, or has ordinary keys in the backup but is sharded in the cluster.
    mutating func admit(_ key: [UInt8]) async throws {
        guard key.starts(with: "{db".utf8), let index = unchecked.firstIndex(where: { key.starts(with: $0.prefix) })
        else { return }
        let (_, partition, isSharded) = unchecked.remove(at: index)
        if try await session.hasKeys(withPrefix: (isSharded ? RecordSpace.key : .layout).prefix(in: partition)) {
            let problem =
                isSharded
                ? "is sharded in the backup, and has ordinary keys in the cluster: empty it first"
                : "is sharded in the cluster, but not in the backup: restore into another cluster"
            throw CommandFailure("Redis database \(partition.database) \(problem)")
        }
    }
}
