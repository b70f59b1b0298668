import KVRedisCommands
import KVRedisKeys
import KVWire

/// One key as its user knows it: a native key, or a key of a Redis database. `restore` selects by it, and `export`
/// writes it, so this file is all that they know about how keys are stored as records.
struct UserKey: Hashable {
    /// The Redis database, or nil for a native key.
    var database: Int?
    var name: [UInt8]

    /// The name by which tokens and `--prefix` know the key. For the Redis key `K` of database 3 it is `{db3}:K`,
    /// whether or not that database is sharded.
    var qualifiedName: [UInt8] { (database.map { RecordSpace.aclPrefix(of: $0) } ?? []) + name }
}

/// What a record is to the user.
enum RecordRole {
    /// The record holds this key's value.
    case key(UserKey)
    /// The record says that a Redis database is sharded. Without it, that database's keys are out of reach.
    case layout(database: Int)
    /// A cached Lua script.
    case script(database: Int)
    /// A published message.
    case message
    /// The root or a page of a large collection, which its key's record refers to.
    case tree
    /// The state of an import into a Redis database, or of its sharding. It is true only of the cluster that has it.
    case procedureState

    init(ofRecord key: some Collection<UInt8>) {
        let key = Array(key)
        self = key.withUnsafeBytes { Self(ofRedisRecord: $0) } ?? .key(UserKey(name: key))
    }

    private init?(ofRedisRecord key: Bytes) {
        guard let tag = DatabaseTag(of: key) else { return nil }
        let rest = key[tag.count...]
        func isIn(_ space: RecordSpace) -> Bool { space.separator.withUTF8Buffer { rest.starts(with: $0) } }
        if isIn(.key) {
            self = .key(UserKey(database: tag.database, name: Array(rest.dropFirst())))
        } else if TreeRecordKey(key) != nil {
            self = .tree
        } else if isIn(.layout) {
            self = .layout(database: tag.database)
        } else if isIn(.script) {
            self = .script(database: tag.database)
        } else if isIn(.message) {
            self = .message
        } else if rest.elementsEqual(DatabaseLayout.guardName)
            || key.elementsEqual(DatabaseLayout.markerKey(of: tag.database))
            || key.elementsEqual(RedisDatabase.importStateKey(of: tag.database))
        {
            self = .procedureState
        } else {
            return nil
        }
    }
}

/// The value of a `UserKey`. It borrows the bytes of its record.
enum UserValue {
    case string(Bytes)
    case collection(StoredCollection)

    /// A damaged collection, which only a native client can write, counts as a string of its stored bytes.
    init(of key: UserKey, stored: Bytes) {
        if key.database == nil {
            self = .string(stored)
        } else if let collection = StoredCollection(decoding: stored) {
            self = .collection(collection)
        } else {
            let (type, content) = ValueType.split(stored)
            self = .string(type == .string ? content : stored)
        }
    }
}

/// The keys that `restore` or `export` was asked for.
package struct KeySelection: Sendable {
    /// Prefixes of qualified names. Without any, everything is selected.
    private let prefixes: [[UInt8]]

    /// - Parameter databases: if it is not empty, only these Redis databases are selected, and `prefixes` apply to the
    ///   names of their keys.
    package init(prefixes: [[UInt8]] = [], inDatabases databases: [Int] = []) {
        let names = prefixes.isEmpty ? [[]] : prefixes
        let keys = databases.flatMap { database in names.map { UserKey(database: database, name: $0) } }
        self.prefixes = databases.isEmpty ? prefixes : keys.map(\.qualifiedName)
    }

    package var isEverything: Bool { prefixes.isEmpty }

    /// The prefixes of all selected records, except for those of sharded `namedDatabases`.
    var recordPrefixes: [[UInt8]] { isEverything ? [[]] : prefixes }

    /// The Redis databases whose tag begins a prefix.
    var namedDatabases: [Int] {
        (0..<RedisPartition.databaseCount).filter { database in
            prefixes.contains { $0.starts(with: RedisPartition(whole: database).tag) }
        }
    }

    /// Whether a record holds a selected key, or is needed to use one.
    func includes(record key: some Collection<UInt8>) -> Bool {
        if isEverything || prefixes.contains(where: { key.starts(with: $0) }) { return true }
        guard key.starts(with: "{db".utf8) else { return false }
        switch RecordRole(ofRecord: key) {
        case .key(let userKey):
            let name = userKey.qualifiedName
            return prefixes.contains { name.starts(with: $0) }
        case .layout(let database):
            return prefixes.contains {
                $0.starts(with: "{db\(database)}:".utf8) || $0.starts(with: "{db\(database).".utf8)
            }
        case .script(let database):
            return prefixes.contains(UserKey(database: database, name: []).qualifiedName)
        case .message, .tree, .procedureState:
            return false
        }
    }
}
