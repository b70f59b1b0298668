import KVRedis
import KVWire

/// Finds out from an archive's records which of its Redis databases were sharded.
struct ArchivedLayouts: Sendable {
    /// The databases whose layout record says that they are sharded.
    private(set) var declared: Set<Int> = []
    private var withOrdinaryKeys: Set<Int> = []

    mutating func note(key: Bytes, value: Bytes) {
        if let group = RecordGroup(ofRecord: key), group.kind == .key, case let database = group.database {
            if key[database < 10 ? 4 : 5] == UInt8(ascii: "}") { withOrdinaryKeys.insert(database) }
        } else if value.elementsEqual(DatabaseLayout.sharded.rawValue.utf8),
            case .layout(let database) = RecordRole(ofRecord: key)
        {
            declared.insert(database)
        }
    }

    /// Whether the database's keys are those in hash slots. A node's data directory may lack the shard with the layout
    /// record, but then it also lacks all ordinary keys, which share that shard.
    func isSharded(_ database: Int) -> Bool { declared.contains(database) || !withOrdinaryKeys.contains(database) }
}
