import KVCore
import KVMembership
import KVRedis
import KVStorage
import KVWire

/// The primary keeps each Redis database within its `DatabaseBudget`. It refuses data beyond a limit before the write.
/// After a Run, it drops old messages and scripts by entries that belong to no call.
extension ShardReplica {
    // MARK: Before a write

    /// Checks a write against the limits of its databases, and takes out of `totals` what the node's limit does not
    /// apply to.
    @inline(never)
    func admitToDatabases(_ draft: borrowing Draft, _ totals: inout Draft.Totals) throws(Refusal) {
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

    private func isNearlyFull(_ database: Int, after growth: DatabaseGrowth) -> Bool {
        if role.isFull || role.fullDatabases >> database & 1 == 1 || !settings.budget.hasRoomForRecords { return true }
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

    private var messageAllowance: Int {
        settings.databases.messageAllowance(isNodeFull: role.isFull || !settings.budget.hasRoomForRecords)
    }

    /// Whether a database can publish so much. It can, unless dropping its older messages does not make room.
    private func admits(messageBytes growth: Int, in database: Int) -> Bool {
        let budget = settings.databases
        let allowance = messageAllowance
        // A dropped message leaves a tombstone, which takes some seconds to go.
        let isExcessive = growth > allowance || budget.bytes(of: .message, in: database, .deleted) > allowance
        if isExcessive, !budget.hasHeadroom(.excessMessages, for: growth) { return false }
        // This replica cannot drop the messages of other shards, or of an earlier primary.
        let droppable = published?.bytes(of: database) ?? 0
        return growth <= max(droppable, PublishedMessages.leastBytes)
            || budget.bytes(of: .message, in: database) - droppable <= 2 * allowance
    }

    // MARK: After a Run

    /// Call this once the entry of a Run has been appended.
    @inline(__always)
    mutating func tidyUp(after run: RunExecutor, _ draft: borrowing Draft, now: MonotonicTime) {
        if !run.scriptsToRenew.isEmpty { renewScripts(run.scriptsToRenew, now: now) }
        if draft.mayUseAllowances { trim(run.database, after: draft, now: now) }
    }

    @inline(never)
    private mutating func trim(_ database: Int, after draft: borrowing Draft, now: MonotonicTime) {
        let bytesBefore = published?.bytes(of: database) ?? 0
        var hasStoredScript = false
        for index in 0..<draft.count {
            let item = draft.item(at: index)
            guard item.isWritten, item.hasValue, let kind = RecordGroup(ofRecord: item.key)?.kind else { continue }
            if kind == .script { hasStoredScript = true }
            guard kind == .message else { continue }
            if published == nil { published = PublishedMessages() }
            published?.append(item, to: database)
        }
        if let added = published.map({ $0.bytes(of: database) - bytesBefore }), added > 0 {
            dropMessages(of: database, added: added, now: now)
        }
        if hasStoredScript { forgetScripts(of: database, now: now) }
    }

    /// Drops the oldest messages of a database that has exceeded its allowance, but none of the `added` bytes. A
    /// subscriber that has yet to read one of them is disconnected (F1).
    private mutating func dropMessages(of database: Int, added: Int, now: MonotonicTime) {
        guard let published, let store, mayAppend else { return }
        // A large excess, as when the node has just filled up, is spread over several Runs.
        var excess = min(settings.databases.bytes(of: .message, in: database) - messageAllowance, 2 * added + 64 << 10)
        var dropped: [[UInt8]] = []
        while excess > 0, published.bytes(of: database) > max(added, PublishedMessages.leastBytes),
            let key = published.takeOldest(of: database)
        {
            guard let valueBytes = store.withRecord(key, { $0.kind == .live ? $0.value.count : nil }) ?? nil else {
                continue
            }
            excess -= MemoryPool.bytesOfRecord(key: key.count, value: valueBytes)
            dropped.append(key)
        }
        rewrite(dropped, now: now) { ReplicationEntry.Record(key: $0.key) }
    }

    // MARK: Scripts

    /// Deletes the least recently used scripts of EVAL, until the database has no more than it may keep.
    private mutating func forgetScripts(of database: Int, now: MonotonicTime) {
        guard let store else { return }
        let list = ScriptList.kept(database: database)
        let surplus = store.withScripts(list) { scripts -> [[UInt8]] in
            let count = scripts.count - ScriptRetention.maxCount
            if count <= 0 { return [] }
            return count == 1 ? [scripts.leastRecent!] : Array(scripts.ordered.prefix(count))
        }
        // A catch-up may have removed a script without an entry.
        for key in surplus where store.withRecord(key, \.expiresAt) ?? 0 == 0 {
            store.withScripts(list) { $0.remove(key) }
        }
        rewrite(surplus, now: now) { $0.expiresAt == 0 ? nil : ReplicationEntry.Record(key: $0.key) }
    }

    /// Gives scripts of EVAL a new version, which tells all replicas that they are the most recently used ones. It also
    /// takes the real deadline from those of release 0.2.0.
    @inline(never)
    mutating func renewScripts(_ keys: [[UInt8]], now: MonotonicTime) {
        let mark = ReplicationEntry.Record.deadline(ttlMilliseconds: ScriptRetention.markMilliseconds, now: now)
        let sendsValues = hasJoiningReplica
        rewrite(keys, now: now) { script in
            guard script.expiresAt != 0, !script.isExpired(at: now) else { return nil }
            var record = ReplicationEntry.Record(key: script.key, deadline: mark, kind: .live)
            if sendsValues { record.value = script.value } else { record.renewed = script.version }
            return record
        }
    }

    /// Keeps the scripts that release 0.2.0 has stored for a day, as far as there is room. Otherwise one that is used
    /// every few hours could expire before its next use.
    mutating func adoptExpiringScripts(now: MonotonicTime) {
        guard let store, store.hasListedScripts, !hasJoiningReplica, mayAppend else { return }
        for database in 0..<RedisPartition.databaseCount {
            let expiring = store.withScripts(.expiring(database: database)) {
                exchange(&$0, with: RecentKeys()).ordered
            }
            if expiring.isEmpty { continue }
            let kept = store.withScripts(.kept(database: database)) { $0.ordered }
            let adopted = expiring.suffix(max(0, ScriptRetention.maxCount - kept.count))
            // The scripts that have been used since must stay the more recent ones.
            if !adopted.isEmpty { renewScripts(adopted + kept, now: now) }
        }
    }

    /// Appends entries that replace the values of these distinct keys. `change` returns nil to leave one alone.
    private mutating func rewrite(
        _ keys: [[UInt8]],
        now: MonotonicTime,
        _ change: (RecordView) -> ReplicationEntry.Record?
    ) {
        guard let store, !keys.isEmpty, mayAppend else { return }
        var records: [UInt8] = []
        for key in keys {
            var next: [UInt8] = []
            store.withRecord(key) { if $0.kind == .live, let record = change($0) { next.append(record) } }
            if !records.isEmpty, records.count + next.count > settings.messageBytes {
                append(records: exchange(&records, with: []), now: now)
            }
            records += next
        }
        if !records.isEmpty { append(records: records, now: now) }
    }
}
