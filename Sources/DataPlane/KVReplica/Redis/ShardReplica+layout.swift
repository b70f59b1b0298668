package import KVCore
import KVMembership
package import KVRedisKeys
import KVShardMap
import KVStorage
import KVWire

/// The layout of a Redis database, as the shard of its layout record has it (rules M4, M7 and M8 of
/// docs/internals/change-capture.md).
extension ShardReplica {
    /// Returns nil if the database is unsharded. Call it only in the shard of the database's layout record.
    package func layout(of database: Int) -> DatabaseLayout? {
        DatabaseLayout.key(of: database).withUnsafeBytes { key in
            let record = store?.liveRecord(key, hash: settings.pool.hash(key))
            return DatabaseLayout(of: database, record: record, readable: readable.rawValue, settings)
        }
    }

    /// Returns why a call may not use a key of this shard, or nil if it may.
    package func layoutRefusal(of key: UnsafeRawBufferPointer) -> Refusal? {
        guard let named = NamedLayout(key: key), settings.enforcesLayouts else { return nil }
        if named.hasWrongSlot { return .invalid(.wrongSlot) }
        return refusal(of: named)
    }

    package func refusal(of named: NamedLayout) -> Refusal? {
        guard named.isSharded else { return layout(of: named.database)?.refusal(in: shard) }
        let isKnown = settings.cluster.shardedDatabases.contains(named.database)
        return isKnown ? nil : .unconfirmedLayout(database: named.database)
    }

    /// Like `layoutRefusal` for all keys of a write. A Run checks its partition itself.
    @inline(__always)
    func layoutRefusal(of mutation: Mutation) -> Refusal? {
        switch mutation {
        case .run: nil
        case .transact(let transaction): transaction.request.anyLayout ? nil : firstLayoutRefusal(of: mutation)
        default: NamedLayout.mayApply(to: mutation.key) ? firstLayoutRefusal(of: mutation) : nil
        }
    }

    @inline(never)
    private func firstLayoutRefusal(of mutation: Mutation) -> Refusal? {
        var refusal: Refusal?
        _ = mutation.allKeys { key in
            refusal = layoutRefusal(of: key) ?? markerRefusal(of: key, in: mutation)
            return refusal == nil
        }
        return refusal
    }

    /// The command of 0.5.0 writes the marker whatever the slots hold, and so would declare them a copy (M9).
    private func markerRefusal(of key: UnsafeRawBufferPointer, in mutation: Mutation) -> Refusal? {
        guard case .transact = mutation, RecordGroup(ofRecord: key)?.kind == .marker else { return nil }
        return .invalid(.olderSharding)
    }

    /// Lets a primary end a state in which the database's calls wait although no sharding is under way. It deletes a
    /// block that has expired, and writes the record of a sharded database again if the shard has lost it.
    package mutating func repairLayout(of database: Int, now: MonotonicTime) {
        guard mayAppend, layout(of: database) == .changing else { return }
        let key = DatabaseLayout.key(of: database)
        guard settings.cluster.shardedDatabases.contains(database) else { return expire([key], now: now) }
        let sharded = Array(DatabaseLayout.sharded.rawValue.utf8)
        let isWritten = store?.withRecord(key) { $0.kind == .live && $0.value.elementsEqual(sharded) }
        guard isWritten != true, keeps(.layoutNote) else { return }
        var records: [UInt8] = []
        key.withUnsafeBytes { key in
            sharded.withUnsafeBytes { records.append(ReplicationEntry.Record(key: key, value: $0, kind: .live)) }
        }
        append(records: records, now: now)
    }
}

extension DatabaseLayout {
    /// The layout by which a replica answers, or nil if the database is unsharded.
    ///
    /// Only a committed record makes it `sharded`. The replica then has every earlier entry, so its deduplication table
    /// proves that no attempt of a refused call has run. An expired block counts until it is deleted, because it may
    /// not have expired by the next primary's clock.
    @inline(__always)
    init?(of database: Int, record: RecordView?, readable: @autoclosure () -> UInt64, _ settings: ReplicaSettings) {
        guard let record, record.kind == .live else {
            guard settings.cluster.shardedDatabases.contains(database), !settings.ablations.contains(.layoutNote)
            else { return nil }
            self = .changing
            return
        }
        let isSharded = record.version.rawValue <= readable() && record.value.elementsEqual(Self.sharded.rawValue.utf8)
        self = isSharded ? .sharded : .changing
    }

    /// The answer to a call that treats the database as unsharded.
    func refusal(in shard: Int) -> Refusal { self == .sharded ? .shardedDatabase : .notReady(shard: shard) }
}

extension ReplicaSettings {
    /// Whether rule M7 applies. Where the keys of one tag do not share a shard, there are no Redis databases.
    package var enforcesLayouts: Bool { hasRedisDatabases && !ablations.contains(.oneLayout) }

    package var hasRedisDatabases: Bool { routing.hashTags || routing.shardCount == 1 }
}
