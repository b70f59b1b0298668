package import KVMetadata
import KVOperations
import KVRedisCommands
import KVShardMap
import KVStatus
import KVWire
import ShardKV

/// What an operator should know before an ordinary database is sharded.
package struct ShardingOutlook: Sendable {
    /// The most bytes by which a slot's number lengthens a key.
    private static let keyGrowth = 6

    package let keyCount: Int
    /// The commands that would get CROSSSLOT, at all nodes together, or nil if there were none.
    package let crossSlotUse: CrossSlotUse?
    /// The pipelines that would wait for several flushes, at all nodes together, or nil if there were none.
    package let crossSlotPipelines: CrossSlotPipelines?
    /// For how long all nodes of the database have been counting those, in seconds. It is 0 if one does not answer.
    package let observedSeconds: UInt64
    /// Why a second copy does not fit, if it does not.
    let shortage: String?
    /// Whether the database has no keys, but its slots have stranded ones, which sharding makes its keys.
    package var adoptsSlots = false

    /// - Throws: if a node has a release that would go on serving the unsharded names of the keys.
    init(of database: Int, in shard: Int, _ map: ShardMap, _ session: any TransferSession) async throws {
        let status = await session.status(of: map)
        let oldNodes = map.nodeNames.filter { name in
            if let own = status.statuses.first(where: { $0.node == name }) { return !own.enforcesLayouts }
            return status.statuses.contains { $0.settings?.nodesIgnoringLayouts.contains(name) == true }
        }
        guard oldNodes.isEmpty else {
            throw CommandFailure("nothing was changed: sharding a database needs a newer release at \(oldNodes.listed)")
        }
        let request = RunRequest(database: database, commands: [], readOnly: true)
        keyCount = try await session.write(request, timeout: session.timeouts.read).value.withUnsafeBytes { replies in
            var reader = ReplyReader(replies)
            guard case .integer(let count) = reader.next() else {
                throw CommandFailure("nothing was changed: this token may not read all keys of database \(database)")
            }
            return count
        }
        let uses = status.statuses.flatMap(\.crossSlotUses).filter { $0.database == database }
        var latest = uses.min { $0.ageMilliseconds < $1.ageMilliseconds }
        latest?.count = uses.reduce(0) { $0 + $1.count }
        crossSlotUse = latest
        let pipelines = status.statuses.flatMap(\.crossSlotPipelines).filter { $0.database == database }
        var latestPipelines = pipelines.min { $0.ageMilliseconds < $1.ageMilliseconds }
        latestPipelines?.count = pipelines.reduce(0) { $0 + $1.count }
        latestPipelines?.maxWrites = pipelines.reduce(0) { max($0, $1.maxWrites) }
        crossSlotPipelines = latestPipelines
        let uptimes = map.members(of: shard).map { name in
            status.statuses.first { $0.node == name }?.uptimeMilliseconds ?? 0
        }
        observedSeconds = (uptimes.min() ?? 0) / 1000
        shortage = keyCount == 0 ? nil : Self.shortage(of: database, keyCount: keyCount, map, status)
    }

    private static func shortage(of database: Int, keyCount: Int, _ map: ShardMap, _ status: ClusterStatus) -> String? {
        let present = status.statuses.flatMap(\.databases).filter { $0.database == database }.map(\.bytes).max() ?? 0
        let bytes = present + keyGrowth * keyCount + 100 * min(map.numShards, RedisPartition.slotCount)
        // The applications need some room to go on writing.
        if let limit = status.settings?.limit(ofDatabase: database), bytes + bytes / 20 > limit {
            return "database \(database) needs \((bytes + bytes / 20) >> 10) KiB during sharding, but its limit is "
                + "\(limit >> 10) KiB; \(ClusterCapacity.advice(toFit: bytes, inDatabase: database))"
        }
        return ShardingCapacity(copyBytes: bytes, map, status.statuses).shortage
    }
}
