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
    /// (8 bytes) and the message's index in the Run (4 bytes), both big-endian.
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
        partition.tag + Bytes(start: separator.utf8Start, count: separator.utf8CodeUnitCount)
    }

    /// The prefix that a database's keys and channels have in ACLs.
    package static func aclPrefix(of database: Int) -> [UInt8] { aclPrefixes[database] }

    private static let aclPrefixes = (0..<RedisPartition.databaseCount).map { key.prefix(in: .init(whole: $0)) }

    /// The key by which ACLs check a record, or a prefix of records: `{db0}:K` for the Redis key `K`,
    /// whether or not its database is sharded. Returns nil for all other records.
    package static func aclKey(ofRecord key: Bytes) -> [UInt8]? {
        func skipDigits(_ text: Slice<Bytes>) -> Slice<Bytes> { text.drop { $0 &- UInt8(ascii: "0") < 10 } }
        guard key.starts(with: "{db".utf8) else { return nil }
        var rest = skipDigits(key.dropFirst(3))
        let database = Array(key[..<rest.startIndex]) + "}:".utf8
        if rest.first == UInt8(ascii: ".") {
            rest = skipDigits(rest.dropFirst())
            // A prefix that ends within the tag covers keys of every name.
            if rest.isEmpty { return database }
        }
        return rest.starts(with: "}:".utf8) ? database + rest.dropFirst(2) : nil
    }
}

/// The part of a Redis database's memory that a record belongs to.
package struct RecordGroup: Equatable {
    package enum Kind: Int {
        case key
        /// The pages of large collections, and the layout.
        case structure
        case message
        case script
    }

    package let database: Int
    package let kind: Kind

    package init(database: Int, kind: Kind) {
        self.database = database
        self.kind = kind
    }

    /// Returns nil unless the key begins with `{dbN}` or `{dbN.SLOT}`. It allocates nothing, because it sees each
    /// record that is stored.
    package init?(ofRecord key: Bytes) {
        func digit(at index: Int) -> UInt8 { key[index] &- UInt8(ascii: "0") }
        guard key.count >= 6, key[0] == UInt8(ascii: "{") else { return nil }
        guard key[1] == UInt8(ascii: "d"), key[2] == UInt8(ascii: "b"), digit(at: 3) < 10 else { return nil }
        let hasTwoDigits = digit(at: 3) == 1 && digit(at: 4) < RedisPartition.databaseCount - 10
        database = hasTwoDigits ? 10 + Int(digit(at: 4)) : Int(digit(at: 3))
        var index = hasTwoDigits ? 5 : 4
        if key[index] == UInt8(ascii: ".") {
            repeat { index += 1 } while index < key.count && digit(at: index) < 10
        }
        guard index + 1 < key.count, key[index] == UInt8(ascii: "}") else { return nil }
        if key[index + 1] == UInt8(ascii: ":") {
            kind = .key
            return
        }
        guard index + 2 < key.count, key[index + 1] == UInt8(ascii: "!") else { return nil }
        kind =
            key[index + 2] == UInt8(ascii: "m") ? .message : key[index + 2] == UInt8(ascii: "s") ? .script : .structure
    }

    /// A number below 64. For the keys of a database, it is that of the database.
    package var number: Int { kind.rawValue * RedisPartition.databaseCount + database }
}

extension RedisPartition {
    /// The partition whose hash tag, such as `{db3}` or `{db3.1207}`, begins a record's key.
    package init?(ofRecord key: some Collection<UInt8>) {
        guard key.starts(with: "{db".utf8) else { return nil }
        let tag = key.dropFirst(3).prefix(8).prefix { $0 != UInt8(ascii: "}") }
        let numbers = tag.split(separator: UInt8(ascii: ".")).compactMap { Int(String(decoding: $0, as: UTF8.self)) }
        guard let database = numbers.first,
            let partition = RedisPartition(database: database, number: numbers.count > 1 ? numbers[1] + 1 : 0),
            key.starts(with: partition.tag)
        else { return nil }
        self = partition
    }
}

/// The value of a database's `RecordSpace.layout` record.
package enum DatabaseLayout: String, Sendable {
    /// An operator is checking that the database is empty. Commands wait meanwhile.
    case changing
    /// The keys are distributed over all shards by their hash slots. This is permanent.
    case sharded
}
