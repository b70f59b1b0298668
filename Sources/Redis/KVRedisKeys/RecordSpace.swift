package import KVWire

/// The kinds of records that a Redis database has. A record's key is its partition's hash tag, then the separator of
/// its space, then its name: the Redis key `cart` of database 0 is the record `{db0}:cart`.
///
/// A partition is a whole database, or one hash slot of a sharded one. A Run is a batch of commands for a partition.
package enum RecordSpace: UInt8, Sendable {
    /// Named by the Redis key.
    case key
    /// The source of a Lua script, named by its SHA-1 in lowercase hexadecimal digits.
    case script
    /// A published message. Its name is its channel and `Feed.terminator`, followed by the Run's version
    /// (8 bytes), the `MessageScope` (2 bytes) and the message's index in the Run (2 bytes), all big-endian.
    case message
    /// One record with an empty name, whose value is a `DatabaseLayout`. An ordinary database does not have it.
    case layout
    /// The root and the pages of a large collection, named by its `TreeID`.
    case tree

    package var separator: StaticString {
        switch self {
        case .key: ":"
        case .script: "!s"
        case .message: "!m"
        case .layout: "!layout"
        case .tree: "!t"
        }
    }

    /// Returns the key prefix of this space's records in a partition.
    package func prefix(in partition: RedisPartition) -> [UInt8] {
        partition.tag + UnsafeRawBufferPointer(start: separator.utf8Start, count: separator.utf8CodeUnitCount)
    }

    /// The prefix that a database's keys and channels have in ACLs.
    package static func aclPrefix(of database: Int) -> [UInt8] { aclPrefixes[database] }

    private static let aclPrefixes = (0..<RedisPartition.databaseCount).map { key.prefix(in: .init(whole: $0)) }

    /// The key by which ACLs check a record, or a prefix of records: `{db0}:K` for the Redis key `K`,
    /// whether or not its database is sharded. Returns nil for all other records.
    package static func aclKey(ofRecord key: UnsafeRawBufferPointer) -> [UInt8]? {
        guard let tag = DatabaseTag(of: key), key[tag.count...].first == UInt8(ascii: ":") else { return nil }
        return aclPrefix(of: tag.database) + key[(tag.count + 1)...]
    }

    /// Whether a record passes the `name_prefix` of a Scan or a Watch.
    package static func record(_ key: UnsafeRawBufferPointer, hasNamePrefix prefix: [UInt8]) -> Bool {
        if prefix.isEmpty { return true }
        guard let tag = DatabaseTag(of: key), key[tag.count...].first == UInt8(ascii: ":") else { return false }
        return key[(tag.count + 1)...].starts(with: prefix)
    }
}

/// The part of a Redis database's memory that a record belongs to.
package struct RecordGroup: Equatable {
    package enum Kind: Int {
        case key
        /// The pages of large collections, the layout, and any other record with the database's tag.
        case structure
        case message
        case script
        /// The record at `DatabaseLayout.markerKey`.
        case marker
    }

    /// The groups of keys have the numbers below this one.
    package static var keyGroupCount: Int { 2 * RedisPartition.databaseCount }

    package let database: Int
    package let kind: Kind
    /// Whether the record is in a hash slot, as those of a sharded database are.
    package let isInSlot: Bool

    package init(database: Int, kind: Kind, isInSlot: Bool) {
        self.isInSlot = isInSlot
        self.database = database
        self.kind = kind
    }

    /// Returns nil unless the key begins with a `DatabaseTag`.
    package init?(ofRecord key: UnsafeRawBufferPointer) {
        guard let tag = DatabaseTag(of: key) else { return nil }
        func byte(_ offset: Int) -> UInt8 { tag.count + offset < key.count ? key[tag.count + offset] : 0 }
        database = tag.database
        isInSlot = tag.slot != nil
        switch byte(0) {
        case UInt8(ascii: ":"): kind = .key
        case UInt8(ascii: "!") where byte(1) == UInt8(ascii: "m"): kind = .message
        case UInt8(ascii: "!") where byte(1) == UInt8(ascii: "s"): kind = .script
        case UInt8(ascii: "!") where byte(1) == UInt8(ascii: "u") && !isInSlot: kind = .marker
        default: kind = .structure
        }
    }

    /// A number below 160. For the keys of an ordinary database, it is that of the database.
    package var number: Int { (2 * kind.rawValue + (isInSlot ? 1 : 0)) * RedisPartition.databaseCount + database }
}

extension RedisPartition {
    /// The partition whose hash tag, such as `{db3}` or `{db3.1207}`, begins a record's key.
    package init?(ofRecord key: some Collection<UInt8>) {
        guard let tag = Array(key.prefix(16)).withUnsafeBytes({ DatabaseTag(of: $0) }) else { return nil }
        self = tag.partition
    }
}

/// The value of a database's `RecordSpace.layout` record.
package enum DatabaseLayout: String, Sendable {
    /// `shardkv redis shard` is copying the last changes. Commands wait meanwhile.
    case changing
    /// The keys are distributed over all shards by their hash slots. This is permanent.
    case sharded

    /// The key of the record that holds a database's layout.
    package static func key(of database: Int) -> [UInt8] { keys[database] }

    private static let keys = (0..<RedisPartition.databaseCount).map { RecordSpace.layout.prefix(in: .init(whole: $0)) }

    /// The key of a record that exists while a database may have its keys in both layouts. It is in the shard of the
    /// ordinary layout, so each node that has both knows why.
    package static func markerKey(of database: Int) -> [UInt8] {
        RedisPartition(whole: database).tag + "!unfinished".utf8
    }

    /// What follows a slot's hash tag in the key of the record that locks other attempts at sharding out.
    package static let guardName = Array("!guard".utf8)

    /// The database whose layout, marker or guard a record is. Only administrators may write these.
    package static func database(controlledBy key: UnsafeRawBufferPointer) -> Int? {
        guard let tag = DatabaseTag(of: key), key[tag.count...].first == UInt8(ascii: "!") else { return nil }
        let isControl =
            key.elementsEqual(Self.key(of: tag.database)) || key[tag.count...].elementsEqual(guardName)
            || RecordGroup(ofRecord: key)?.kind == .marker
        return isControl ? tag.database : nil
    }
}
