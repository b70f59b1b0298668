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
        /// The size that the records cannot exceed.
        let hardLimit: Int
        /// From this size on, the node refuses writes.
        var limit: Int { hardLimit - hardLimit / 64 }
        /// The part of `--max-memory` that records cannot use.
        private let reserve: Int
        let used: Int
        let recordCount: Int
        /// The part of each Redis database, and under nil that of the native keys.
        private(set) var parts: [Int?: Int] = [:]

        /// Returns nil if the node has no limit.
        init?(_ status: GetStatusResponse) {
            guard status.memoryLimitBytes > 0 else { return nil }
            node = status.node
            hardLimit = Int(clamping: status.memoryLimitBytes)
            reserve = max(0, status.memoryBudgetBytes - hardLimit)
            recordCount = status.shards.reduce(0) { $0 + Int($1.keys) }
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

        /// A value of `--max-memory`, in MiB, with which records of so many bytes fit, and can grow by a tenth. This
        /// inverts the server's `MemoryLimits.recordBytes`.
        func maxMemoryMebibytes(for bytes: Int) -> Int {
            let records = bytes + bytes / 8
            return (records + max(reserve, records / 7, min(records / 3, 64 << 20))) >> 20 + 1
        }
    }

    /// Whether to refuse records that only may be too large to fit next to the other databases. Without the margin,
    /// keys that have fitted before, such as those of a flushed database, are accepted again.
    var keepsMargin = true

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

    /// A lower bound on the memory that a record takes, with its header and one slot of the hash table.
    private static func leastBytes(key: Int, value: Int) -> Int { key + value + 32 }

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
        let shortages = memory.compactMap { nodeShortage(at: $0) }
        if let worst = shortages.max(by: { $0.mebibytes < $1.mebibytes }) {
            return "\(worst.cause); restart the nodes with --max-memory \(worst.mebibytes)MiB"
        }
        for limit in settings?.databaseLimits ?? [] {
            guard let bytes = bytesByDatabase[limit.database] else { continue }
            let needed = nodes.map { map.shards(of: $0).reduce(0) { $0 + bytes[$1, default: 0] } }.max() ?? 0
            guard needed > limit.bytes else { continue }
            return "the keys of database \(limit.database) need over \(needed >> 10) KiB on one node, but the "
                + "database's limit is \(limit.bytes >> 10) KiB; "
                + "\(Self.advice(toFit: needed, inDatabase: limit.database))"
        }
        return nil
    }

    /// Advises a limit with which a Redis database holds so many bytes, and has room to grow.
    static func advice(toFit bytes: Int, inDatabase database: Int) -> String {
        "raise the limit with shardkv redis limit \(database) \((bytes + bytes / 4) >> 20 + 1)MiB"
    }

    /// Returns why a node is too small and the `--max-memory` that it needs, or nil if the records may fit.
    private func nodeShortage(at room: Memory) -> (cause: String, mebibytes: Int)? {
        let shards = map.shards(of: room.node).compactMap { bytesByShard[$0] }
        let least = shards.reduce(0) { $0 + $1.least }
        let usual = shards.reduce(0) { $0 + $1.usual }
        let replaced = targets.reduce(0) { $0 + room.parts[$1, default: 0] }
        let others = room.parts.values.reduce(0, +) - replaced
        let expected = room.used(adding: max(0, usual - replaced))
        let slack = room.recordCount * (Self.bytesOfRecord(key: 0, value: 0) - Self.leastBytes(key: 0, value: 0))
        let isCrowded = keepsMargin ? expected > room.limit : others - slack + least > room.hardLimit
        guard least > room.hardLimit || others > 0 && usual > replaced && isCrowded else { return nil }
        let cause =
            "the keys need over \(least >> 20) MiB on \(room.node), but that node's limit for records is "
            + "\(room.limit >> 20) MiB, of which other databases use \(others >> 20) MiB"
        return (cause, room.maxMemoryMebibytes(for: expected))
    }
}
