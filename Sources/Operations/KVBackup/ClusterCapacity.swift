package import KVCore
import KVMetadata
package import KVOperations
import KVRedisKeys
import KVShardMap
import KVStatus
import KVWire

/// Tells before a restore or an import whether its records can fit a cluster. The records may replace those that
/// their databases have, but must leave the other databases their memory.
package struct ClusterCapacity: Sendable {
    /// The memory of one node's records, in bytes.
    struct Memory: Sendable {
        let node: String
        /// From this size on, the node refuses writes.
        let limit: Int
        let used: Int
        /// The part of each Redis database, and under nil that of the native keys.
        private(set) var parts: [Int?: Int] = [:]

        /// Returns nil if the node has no limit.
        init?(_ status: GetStatusResponse) {
            guard status.memoryLimitBytes > 0 else { return nil }
            node = status.node
            limit = Int(clamping: status.memoryLimitBytes - status.memoryLimitBytes / 64)
            let live = status.shards.reduce(0) { $0 + Int($1.bytes) + Int($1.keys) * bytesOfRecord(key: 0, value: 0) }
            // The memory of deleted records comes back when it is needed.
            used = min(Int(clamping: status.memoryBytes), live + live / 4)
            for usage in status.databases {
                parts[usage.database] = usage.bytes + usage.messageBytes + usage.scriptBytes
            }
            parts[nil] = max(0, live - parts.values.reduce(0, +))
        }

        /// The memory in use after records of so many bytes were added. The allocator rounds their sizes up.
        func used(adding bytes: Int) -> Int { used + bytes + bytes / 8 }
    }

    private let map: ShardMap
    /// Nil if no node has answered.
    private let settings: SettingsReport?
    /// The nodes that have answered, and have a limit.
    private let memory: [Memory]
    private let nodes: [String]
    private var bytesByShard: [Int: (least: Int, usual: Int)] = [:]
    /// The Redis databases that get records. Nil stands for the native keys.
    private var targets: Set<Int?> = []
    /// For each Redis database, the bytes in each shard that count against its limit.
    private var bytesByDatabase: [Int: [Int: Int]] = [:]

    package init(_ session: any TransferSession, _ transfer: Transfer) async throws(CommandFailure) {
        map = try await transfer.persist { _ throws(CommandFailure) in try await session.shardMap() }
        let status = await session.status(of: map)
        settings = status.settings
        nodes = status.statuses.map(\.node)
        memory = status.statuses.compactMap(Memory.init)
    }

    /// A lower bound on the memory that a record takes.
    private static func leastBytes(key: Int, value: Int) -> Int { key + value + 16 }

    /// The memory that a record takes, as a node counts it against the limit of a database.
    package static func bytesOfRecord(key: Int, value: Int) -> Int { key + value + 40 }

    /// The size limits, or nil if no node has answered.
    package var limits: Limits? {
        settings.map { Limits(maxKeyBytes: $0.maxKeyBytes, maxValueBytes: $0.maxValueBytes) }
    }

    /// Says which size limit a record exceeds, if any.
    package func excess(keyBytes: Int, valueBytes: Int) -> String? {
        limits.flatMap { Self.excess(keyBytes: keyBytes, valueBytes: valueBytes, over: $0) }
    }

    package static func excess(keyBytes: Int, valueBytes: Int, over limits: Limits) -> String? {
        if keyBytes > limits.maxKeyBytes { return "key too large: \(keyBytes) bytes (limit \(limits.maxKeyBytes))" }
        guard valueBytes > limits.maxValueBytes else { return nil }
        return "value too large: \(valueBytes) bytes (limit \(limits.maxValueBytes))"
    }

    /// Whether so many bytes fit each node and each database.
    func fitsAnywhere(_ bytes: Int) -> Bool {
        memory.allSatisfy { $0.used(adding: bytes) <= $0.limit }
            && (settings?.databaseLimits ?? []).allSatisfy { bytes <= $0.bytes }
    }

    /// Counts a record that is going to be written.
    package mutating func add(key: [UInt8], valueBytes: Int) {
        let shard = key.withUnsafeBytes(map.routing.shard(of:))
        let bytes = Self.bytesOfRecord(key: key.count, value: valueBytes)
        bytesByShard[shard, default: (0, 0)].least += Self.leastBytes(key: key.count, value: valueBytes)
        bytesByShard[shard, default: (0, 0)].usual += bytes
        let group = key.withUnsafeBytes(RecordGroup.init(ofRecord:))
        targets.insert(group?.database)
        guard let group, group.kind == .key else { return }
        bytesByDatabase[group.database, default: [:]][shard, default: 0] += bytes
    }

    /// Says which node or database is too small for the records that were added, if any.
    package var shortage: String? {
        for room in memory {
            let shards = map.shards(of: room.node).compactMap { bytesByShard[$0] }
            let needed = shards.reduce(0) { $0 + $1.least }
            let replaced = targets.reduce(0) { $0 + room.parts[$1, default: 0] }
            let others = room.parts.values.reduce(0, +) - replaced
            let growth = shards.reduce(0) { $0 + $1.usual } - replaced
            guard needed > room.limit || others > 0 && growth > 0 && room.used(adding: growth) > room.limit else {
                continue
            }
            return "the keys need over \(needed >> 20) MiB at \(room.node), whose records may use "
                + "\(room.limit >> 20) MiB, of which other databases have \(others >> 20) MiB; "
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
