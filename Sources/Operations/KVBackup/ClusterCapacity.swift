import KVCluster
package import KVOperations
import KVRedis
import KVSharding
import KVStatus
import KVWire

/// Tells before a restore or an import whether its records can fit a cluster. It refuses only what cannot fit even an
/// empty cluster, because the records may replace existing ones.
package struct ClusterCapacity: Sendable {
    private let map: ShardMap
    /// Nil if no node has answered.
    private let settings: SettingsReport?
    /// The bytes that records may use at each node that has answered, and has a limit.
    private let memory: [(node: String, bytes: Int)]
    private let nodes: [String]
    private var bytesByShard: [Int: Int] = [:]
    /// For each Redis database, the bytes in each shard that count against its limit.
    private var bytesByDatabase: [Int: [Int: Int]] = [:]

    package init(_ session: any TransferSession, _ transfer: Transfer) async throws(CommandFailure) {
        map = try await transfer.persist { _ throws(CommandFailure) in try await session.shardMap() }
        let status = await session.status(of: map)
        settings = status.settings
        nodes = status.statuses.map(\.node)
        memory = status.statuses.filter { $0.memoryLimitBytes > 0 }.map {
            ($0.node, Int(clamping: $0.memoryLimitBytes))
        }
    }

    /// A lower bound on the memory that a record takes.
    private static func leastBytes(key: Int, value: Int) -> Int { key + value + 16 }

    /// The memory that a record takes, as a node counts it against the limit of a database.
    static func bytesOfRecord(key: Int, value: Int) -> Int { key + value + 40 }

    /// Says which size limit a record exceeds, if any.
    package func excess(keyBytes: Int, valueBytes: Int) -> String? {
        guard let settings else { return nil }
        if keyBytes > settings.maxKeyBytes { return "key too large: \(keyBytes) bytes (limit \(settings.maxKeyBytes))" }
        guard valueBytes > settings.maxValueBytes else { return nil }
        return "value too large: \(valueBytes) bytes (limit \(settings.maxValueBytes))"
    }

    /// Whether so many bytes fit each node and each database.
    func fitsAnywhere(_ bytes: Int) -> Bool {
        memory.allSatisfy { bytes <= $0.bytes } && (settings?.databaseLimits ?? []).allSatisfy { bytes <= $0.bytes }
    }

    /// Counts a record that is going to be written.
    package mutating func add(key: [UInt8], valueBytes: Int) {
        let shard = key.withUnsafeBytes(map.routing.shard(of:))
        bytesByShard[shard, default: 0] += Self.leastBytes(key: key.count, value: valueBytes)
        guard let group = key.withUnsafeBytes(RecordGroup.init(ofRecord:)), group.kind == .key else { return }
        let bytes = Self.bytesOfRecord(key: key.count, value: valueBytes)
        bytesByDatabase[group.database, default: [:]][shard, default: 0] += bytes
    }

    /// Says which node or database is too small for the records that were added, if any.
    package var shortage: String? {
        for (node, limit) in memory {
            let needed = map.shards(of: node).reduce(0) { $0 + bytesByShard[$1, default: 0] }
            guard needed > limit else { continue }
            return "the keys need over \(needed >> 20) MiB at \(node), whose records may use \(limit >> 20) MiB; "
                + "raise --max-memory, or add nodes and shard the large Redis databases"
        }
        for limit in settings?.databaseLimits ?? [] {
            guard let bytes = bytesByDatabase[limit.database] else { continue }
            let needed = nodes.map { map.shards(of: $0).reduce(0) { $0 + bytes[$1, default: 0] } }.max() ?? 0
            guard needed > limit.bytes else { continue }
            return "the keys of database \(limit.database) need over \(needed >> 10) KiB at a node, and its limit is "
                + "\(limit.bytes >> 10) KiB; raise that with shardkv redis limit"
        }
        return nil
    }
}
