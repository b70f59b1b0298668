import KVCore
import KVMembership
import KVRedisKeys
import KVStorage
import KVWire

/// Decides for a primary whether a write keeps each Redis database within its `DatabaseBudget`.
struct DatabaseAdmission {
    private let settings: ReplicaSettings
    private let role: ReplicaRole
    private let published: PublishedMessages

    init(_ replica: borrowing ShardReplica) {
        settings = replica.settings
        role = replica.role
        published = replica.retention.published
    }

    /// Checks a write against the limits of its databases, and takes out of `totals` the growth that is admitted
    /// even if the memory or the disks are full.
    @inline(never)
    func admit(_ draft: borrowing Draft, _ totals: inout Draft.Totals) throws(Refusal) {
        let growth = DatabaseGrowth(draft)
        guard draft.mayUseAllowances else {
            for database in growth.live.indices { try checkLimit(of: database, growth: growth.live[database], draft) }
            return
        }
        let budget = settings.databases
        let database = growth.database
        if growth.messages > 0, !admits(messageBytes: growth.messages, in: database) {
            throw .tooManyMessages(database: database)
        }
        let scriptExcess = budget.bytes(of: .script, in: database) + growth.scripts - budget.scriptAllowance
        let scripts = max(0, min(growth.scripts, scriptExcess))
        var isMove = false
        if growth.growsOnlyPages, isNearlyFull(database, after: growth) { isMove = !DatabaseGrowth.addsItems(draft) }
        let isExempt =
            (growth.isRelease || isMove)
            && budget.admits(isMove ? .move : .release, of: growth.live[database], in: database)
        try checkLimit(of: database, growth: scripts + (isExempt ? 0 : growth.live[database]), draft)
        totals.growth = scripts + (isExempt ? min(0, growth.data) : growth.data)
        totals.resizesValue = growth.resizesValue
        if growth.messages > 0 || growth.scripts > 0 || growth.isRelease { totals.leavesLimitToStore = false }
    }

    /// Whether the shard's records may not grow, for lack of memory or of disk space.
    private var isShardFull: Bool { role.isFull || role.lacksDiskRoom || !settings.budget.hasRoomForRecords }

    private func isNearlyFull(_ database: Int, after growth: DatabaseGrowth) -> Bool {
        if isShardFull || role.fullDatabases >> database & 1 == 1 { return true }
        let limit = settings.cluster.limit(ofDatabase: database)
        return limit > 0 && settings.databases.dataBytes(of: database) + growth.live[database] > limit
    }

    private func checkLimit(of database: Int, growth: Int, _ draft: borrowing Draft) throws(Refusal) {
        guard growth > 0, case let limit = settings.cluster.limit(ofDatabase: database), limit > 0 else { return }
        if settings.databases.dataBytes(of: database) + growth > limit { throw .databaseFull(database) }
        // Another member may have more of a sharded database than this node. An ordinary one is the same everywhere.
        guard role.fullDatabases >> database & 1 == 1 else { return }
        if RedisPartition(ofRecord: draft.item(at: 0).key)?.isSharded == true { throw .databaseFull(database) }
    }

    var messageAllowance: Int { settings.databases.messageAllowance(isNodeFull: isShardFull) }

    /// Whether a database can publish so much. It can, unless dropping its older messages does not make room.
    private func admits(messageBytes growth: Int, in database: Int) -> Bool {
        let budget = settings.databases
        let allowance = messageAllowance
        // A dropped message leaves a tombstone, which takes some seconds to go.
        let isExcessive = growth > allowance || budget.bytes(of: .message, in: database, .deleted) > allowance
        if isExcessive, !budget.hasHeadroom(.excessMessages, for: growth) { return false }
        // This replica cannot drop the messages of other shards, or of an earlier primary.
        let droppable = published.bytes(of: database)
        return growth <= max(droppable, PublishedMessages.leastBytes)
            || budget.bytes(of: .message, in: database) - droppable <= 2 * allowance
    }
}
