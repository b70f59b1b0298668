internal import KVCore
package import KVWire

/// What the Redis port waits for with a Watch request. The request's key is a hash tag, `!`, the letter of the feed's
/// kind, and a name. The tag `{dbN.*}` stands for all slots of a sharded database. Rules F1 to F3 of
/// docs/replication.md say what a node answers.
package struct Feed: Sendable {
    package enum Kind: Unicode.Scalar, Sendable {
        /// The published messages of the channels that begin with the name.
        case messages = "m"
        /// The keys that begin with the name, and were deleted or have expired. A change's value is a `Removal`.
        case removals = "e"
        /// The new values of one key, for BLPOP. Its watchers take turns.
        case pushes = "b"
    }

    /// Why a key is gone. The raw values are the names of Redis' events.
    package enum Removal: String, CaseIterable, Sendable {
        case deleted = "del"
        case expired
    }

    /// Follows a whole channel or key in a feed's name, so that the feed does not cover the longer ones.
    package static var terminator: UInt8 { 0 }
    /// What follows the channel in a message's key: the terminator, the Run's version and the message's index.
    private static var messageSuffixBytes: Int { 1 + 8 + 4 }

    package let kind: Kind
    package let database: Int
    package let name: [UInt8]
    private let tag: [UInt8]

    package init(_ kind: Kind, in partition: RedisPartition, name: [UInt8]) {
        self.kind = kind
        database = partition.database
        self.name = name
        tag = partition.tag
    }

    /// A feed of a whole database.
    package init(_ kind: Kind, database: Int, isSharded: Bool, name: [UInt8]) {
        self.kind = kind
        self.database = database
        self.name = name
        tag = Array((isSharded ? "{db\(database).*}" : "{db\(database)}").utf8)
    }

    /// Returns nil for an ordinary watch.
    package init?(key: [UInt8], isPrefix: Bool) {
        guard let (database, _, end) = Self.tag(of: key), key.count >= end + 2, key[end] == UInt8(ascii: "!"),
            let kind = Kind(rawValue: Unicode.Scalar(key[end + 1])), isPrefix == (kind != .pushes)
        else { return nil }
        self.kind = kind
        self.database = database
        name = Array(key[(end + 2)...])
        tag = Array(key[..<end])
    }

    package var key: [UInt8] { tag + [UInt8(ascii: "!"), UInt8(ascii: kind.rawValue)] + name }
    package var request: WatchRequest { WatchRequest(key: key, isPrefix: kind != .pushes) }
    package var spansSlots: Bool { tag[tag.count - 2] == UInt8(ascii: "*") }
    /// The record whose values a feed of pushes reports.
    package var listKey: [UInt8] { tag + [UInt8(ascii: ":")] + name }
    /// The prefix that the database's keys and channels have in ACLs.
    package var aclPrefix: [UInt8] { RecordSpace.key.prefix(in: RedisPartition(whole: database)) }

    // MARK: Records

    /// The channel or the Redis key of a record that the feed has reported.
    package func subject(of record: [UInt8]) -> [UInt8] {
        let rest = record.drop { $0 != UInt8(ascii: "}") }
        return Array(kind == .messages ? rest.dropFirst(3).dropLast(Self.messageSuffixBytes) : rest.dropFirst(2))
    }

    /// The version of the Run that has published a message. The key of its tombstone still has it.
    package static func version(ofMessage record: Bytes) -> UInt64 {
        record.suffix(messageSuffixBytes - 1).prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
    }

    /// Orders messages by their Runs. Within a Run it keeps the order of each channel.
    package static func isPublishedEarlier(_ first: WatchResponse.Change, _ second: WatchResponse.Change) -> Bool {
        first.version == second.version
            ? first.key.lexicographicallyPrecedes(second.key) : first.version < second.version
    }

    /// The key of a message of a sharded database, as the feeds that span all slots see it. Nil for other records.
    package static func key(ofShardedMessage record: Bytes) -> [UInt8]? {
        guard let (database, isSharded, end) = tag(of: record), isSharded, record[end...].starts(with: "!m".utf8)
        else { return nil }
        return Feed(.messages, database: database, isSharded: true, name: Array(record[(end + 2)...])).key
    }

    /// The key under which feeds see the removal of a record. Nil unless the record is a Redis key.
    package static func key(ofRemoved record: Bytes) -> [UInt8]? {
        guard let (database, isSharded, end) = tag(of: record), record[end...].first == UInt8(ascii: ":") else {
            return nil
        }
        let name = Array(record[(end + 1)...]) + [terminator]
        return Feed(.removals, database: database, isSharded: isSharded, name: name).key
    }

    /// Parses the hash tag of a database at the start of a key. `end` is the index after its closing brace.
    private static func tag<Key: RandomAccessCollection<UInt8>>(of key: Key) -> (
        database: Int, isSharded: Bool, end: Int
    )? where Key.Index == Int {
        guard key.starts(with: "{db".utf8), let brace = key.prefix(13).firstIndex(of: UInt8(ascii: "}")) else {
            return nil
        }
        let digits = key[3..<brace].prefix { $0 != UInt8(ascii: ".") }
        guard let database = UInt8(String(decoding: digits, as: UTF8.self)), database < RedisPartition.databaseCount,
            digits.elementsEqual(String(database).utf8)
        else { return nil }
        return (Int(database), digits.endIndex < brace, brace + 1)
    }
}
