import KVCore
import KVRedisCommands
import KVRedisKeys
import KVWire

/// Finds out from an archive's records which of its Redis databases were sharded.
struct ArchivedLayouts: Sendable {
    /// The databases whose layout record says that they are sharded.
    private(set) var declared: Set<Int> = []
    /// The databases of which the archive has an ordinary key or the marker. Both share a shard with the layout record.
    private var withOrdinaryShard: Set<Int> = []
    /// The databases that `shardkv redis shard` was working on.
    private var beingSharded: Set<Int> = []

    init() {}

    /// The layouts of databases of which exactly these were sharded.
    init(sharded: Set<Int>) {
        declared = sharded
        withOrdinaryShard = Set(0..<RedisPartition.databaseCount)
    }

    mutating func declare(_ sharded: [Int]) { declared.formUnion(sharded) }

    /// - Parameter value: nil for a tombstone, which is all that a round has of a guard that came and went.
    mutating func note(key: Bytes, value: Bytes?) {
        guard let group = RecordGroup(ofRecord: key) else { return }
        if group.kind == .marker
            || group.kind == .structure
                && key.suffix(DatabaseLayout.guardName.count).elementsEqual(DatabaseLayout.guardName)
        {
            beingSharded.insert(group.database)
        }
        guard let value else { return }
        if group.kind == .marker || group.kind == .key && !group.isInSlot { withOrdinaryShard.insert(group.database) }
        if Self.declaresSharded(key: key, value: value) { declared.insert(group.database) }
    }

    /// Whether a record says that its database is sharded.
    static func declaresSharded(key: some Collection<UInt8>, value: some Collection<UInt8>) -> Bool {
        guard value.elementsEqual(DatabaseLayout.sharded.rawValue.utf8), case .layout = RecordRole(ofRecord: key) else {
            return false
        }
        return true
    }

    /// Whether the database's keys are those in hash slots. A node's data directory may lack the shard with the layout
    /// record, but then it also lacks all ordinary keys.
    func isSharded(_ database: Int) -> Bool { declared.contains(database) || !withOrdinaryShard.contains(database) }

    /// Whether a record is a key's copy in the layout that was not in force (rule M5 of
    /// docs/internals/change-capture.md).
    func isSpareCopy(_ key: Bytes) -> Bool {
        guard !beingSharded.isEmpty, let group = RecordGroup(ofRecord: key), beingSharded.contains(group.database)
        else { return false }
        return group.isInSlot != isSharded(group.database) && (group.kind == .key || TreeRecordKey(key) != nil)
    }
}

extension [ShardValue] {
    /// The version of the newest record that makes a Redis database sharded, or `.none`.
    var layoutVersion: Version {
        lazy.filter { ArchivedLayouts.declaresSharded(key: $0.key, value: $0.value) }.map(\.version).max() ?? .none
    }
}
