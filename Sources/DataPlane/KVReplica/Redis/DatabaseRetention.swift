import KVCore
import KVMembership
import KVRedisCommands
import KVRedisKeys
import KVStorage
import KVWire

/// Decides how long one replica keeps the messages and scripts of Redis databases. A primary drops the oldest ones by
/// entries that belong to no call. It is used only under the shard's lock.
final class DatabaseRetention {
    let published = PublishedMessages()

    /// Drops the messages and scripts that those of an applied draft have pushed out.
    @inline(never)
    func trim(_ database: Int, after draft: borrowing Draft, in replica: inout ShardReplica) {
        let bytesBefore = published.bytes(of: database)
        var hasStoredScript = false
        for index in 0..<draft.count {
            let item = draft.item(at: index)
            guard item.isWritten, item.hasValue, let kind = RecordGroup(ofRecord: item.key)?.kind else { continue }
            if kind == .script { hasStoredScript = true }
            if kind == .message { published.append(item, to: database) }
        }
        let added = published.bytes(of: database) - bytesBefore
        if added > 0 { dropMessages(of: database, added: added, in: &replica, now: draft.now) }
        if hasStoredScript { forgetScripts(of: database, in: &replica, now: draft.now) }
    }

    /// Drops the oldest messages of a database that has exceeded its allowance, but none of the `added` bytes. A
    /// subscriber that has yet to read one of them is disconnected (F1).
    private func dropMessages(of database: Int, added: Int, in replica: inout ShardReplica, now: MonotonicTime) {
        guard let store = replica.store, replica.mayAppend else { return }
        let bytes = replica.settings.databases.bytes(of: .message, in: database)
        // A large excess, as when the node has just filled up, is spread over several Runs.
        var excess = min(bytes - DatabaseAdmission(replica).messageAllowance, 2 * added + 64 << 10)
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
        replica.rewrite(dropped, now: now) { ReplicationEntry.Record(key: $0.key) }
    }

    // MARK: Scripts

    /// Deletes the least recently used scripts of EVAL, until the database has no more than it may keep.
    private func forgetScripts(of database: Int, in replica: inout ShardReplica, now: MonotonicTime) {
        guard let store = replica.store else { return }
        let surplus = store.withScripts(of: database) { scripts -> [[UInt8]] in
            let count = scripts.count - ScriptRetention.maxCount
            if count <= 0 { return [] }
            return count == 1 ? [scripts.leastRecent!] : Array(scripts.ordered.prefix(count))
        }
        // A catch-up may have removed a script without an entry.
        for key in surplus where store.withRecord(key, \.expiresAt) ?? 0 == 0 {
            store.withScripts(of: database) { $0.remove(key) }
        }
        replica.rewrite(surplus, now: now) { $0.expiresAt == 0 ? nil : ReplicationEntry.Record(key: $0.key) }
    }

    /// Gives scripts of EVAL a new version, which tells all replicas that they are the most recently used ones. It also
    /// takes the real deadline from those of release 0.2.0.
    @inline(never)
    func renewScripts(_ keys: [[UInt8]], in replica: inout ShardReplica, now: MonotonicTime) {
        let mark = ReplicationEntry.Record.deadline(ttlMilliseconds: ScriptRetention.markMilliseconds, now: now)
        let sendsValues = replica.hasJoiningReplica
        replica.rewrite(keys, now: now) { script in
            guard script.expiresAt != 0, !script.isExpired(at: now) else { return nil }
            var record = ReplicationEntry.Record(key: script.key, deadline: mark, kind: .live)
            if sendsValues { record.value = script.value } else { record.renewed = script.version }
            return record
        }
    }
}
