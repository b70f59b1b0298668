import KVCore
package import KVOperations
import KVRedisKeys
package import KVWire
import ShardKV

/// The keys that a Redis database has in the layout that is not in force, or in a wrong slot. No client can see them.
package struct StrandedKeys: Sendable {
    private let database: Int
    private let areInSlots: Bool
    private let session: any TransferSession

    /// - Parameter areInSlots: true for an unsharded database.
    package init(of database: Int, areInSlots: Bool, in session: any TransferSession) {
        self.database = database
        self.areInSlots = areInSlots
        self.session = session
    }

    /// Asks the cluster for the database's layout.
    /// - Throws: if the database is being sharded, because the other layout then has its copy.
    package init(of database: Int, in session: any TransferSession) async throws(CommandFailure) {
        guard let isSharded = try await RedisDatabase(database, in: session).isSharded() else {
            throw CommandFailure("Redis databases need a cluster with hashTags, or with one shard")
        }
        self.init(of: database, areInSlots: !isSharded, in: session)
        try await requireSameLayout()
    }

    /// Passes the records to `body`, page by page, until it returns false. After a failover some come again.
    package func scan(
        keysOnly: Bool,
        beginsDeletion: Bool = false,
        _ body: ([ScanResponse.Item]) async throws -> Bool
    ) async throws(CommandFailure) {
        // Only slots can be wrong, so the keys in force of an unsharded database are not read.
        for inSlots in areInSlots ? [true] : [false, true] {
            let prefix = RedisKeyspace(database: database, isSharded: inSlots).recordPrefix(of: [])
            var request = ScanRequest(prefix: prefix, keysOnly: keysOnly, anyLayout: true)
            request.beginsDeletion = beginsDeletion && inSlots == areInSlots
            let wantsMore = try await CommandFailure.catching {
                var shard = 1
                repeat {
                    let page = try await session.scan(request, shard: shard)
                    guard try await body(page.items.filter { isStranded($0.key) }) else { return false }
                    request.beginsDeletion = false
                    request.pageToken = page.nextPageToken
                    shard = page.nextShard
                } while !request.pageToken.isEmpty
                return true
            }
            guard wantsMore else { return }
        }
    }

    private func isStranded(_ record: [UInt8]) -> Bool {
        record.withUnsafeBytes(NamedLayout.init(key:)).map { $0.isSharded == areInSlots || $0.hasWrongSlot } ?? false
    }

    /// Deletes all of them.
    /// - Returns: their number.
    package func delete() async throws(CommandFailure) -> Int {
        var count = 0
        try await scan(keysOnly: true, beginsDeletion: true) { items in
            // A key that was stranded then, and still has its version, is neither a copy nor in use.
            if !items.isEmpty { try await requireSameLayout() }
            let responses = try await items.concurrentMap(limit: 64) { item in
                let check = TransactRequest.Check(item.key, hasVersion: item.version)
                let request = TransactRequest(checks: [check], then: [.delete(item.key)], anyLayout: true)
                return try await session.write(request, timeout: session.timeouts.read)
            }
            count += responses.count { !$0.isConditionFailed }
            return true
        }
        return count
    }

    private func requireSameLayout() async throws(CommandFailure) {
        let keys = RedisDatabase(database, in: session)
        guard try await !keys.isBeingSharded(), try await keys.isSharded() == !areInSlots else {
            throw CommandFailure(
                "database \(database) is being sharded: finish that first, with shardkv redis shard \(database)"
            )
        }
    }
}
