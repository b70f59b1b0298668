internal import KVCore
package import KVWire

/// What the Redis port waits for with a Watch request. The request's key is a hash tag, `!`, the letter of the feed's
/// kind, and a name. The tag `{dbN.*}` stands for all slots of a sharded database, and `{db*}` for all databases. Rules
/// F1 to F4 of docs/internals/replication.md say what a node answers.
package struct Feed: Sendable {
    package enum Kind: Unicode.Scalar, Sendable {
        /// The published messages of the channels that begin with the name.
        case messages = "m"
        /// The keys that begin with the name, and were deleted or have expired. A change's value names the `KeyEvent`.
        case removals = "e"
        /// Like `removals`, but with every event of those keys.
        case events = "k"
        /// The new values of one key, for BLPOP. Its watchers take turns.
        case pushes = "b"
        /// No changes. The answer comes once the other nodes know this node's subscribers.
        case reports = "s"

        package var hasKeyEvents: Bool { self == .removals || self == .events }
    }

    package static let reports = Feed(.reports, ofAllDatabases: [])
    private static let allDatabases = Array("{db*}".utf8)

    /// Follows a whole channel or key in a feed's name, so that the feed does not cover the longer ones.
    package static var terminator: UInt8 { 0 }
    /// What follows the channel in a message's key: the terminator, the Run's version, the scope and the index.
    private static var messageSuffixBytes: Int { 1 + 8 + 2 + 2 }

    package let kind: Kind
    /// Nil for a feed of all databases.
    package let database: Int?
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

    /// The messages of one channel, in whichever database they are published.
    package init(channel: [UInt8]) { self.init(.messages, ofAllDatabases: channel + [Self.terminator]) }

    private init(_ kind: Kind, ofAllDatabases name: [UInt8]) {
        self.kind = kind
        database = nil
        self.name = name
        tag = Self.allDatabases
    }

    /// Returns nil for an ordinary watch.
    package init?(key: [UInt8], isPrefix: Bool) {
        let parsed = Self.tag(ofFeed: key)
        guard let end = key.starts(with: Self.allDatabases) ? Self.allDatabases.count : parsed?.end,
            key.count >= end + 2, key[end] == UInt8(ascii: "!"),
            let kind = Kind(rawValue: Unicode.Scalar(key[end + 1])), isPrefix == (kind != .pushes),
            parsed == nil ? kind == .reports || kind == .messages && key.last == Self.terminator : kind != .reports
        else { return nil }
        self.kind = kind
        database = parsed?.database
        name = Array(key[(end + 2)...])
        tag = Array(key[..<end])
    }

    package var key: [UInt8] { tag + [UInt8(ascii: "!"), UInt8(ascii: kind.rawValue)] + name }
    package var request: WatchRequest { WatchRequest(key: key, isPrefix: kind != .pushes) }
    package var databases: Range<Int> { database.map { $0..<$0 + 1 } ?? 0..<RedisPartition.databaseCount }
    /// Whether the feed covers all slots of a sharded database, or all databases.
    package var spansPartitions: Bool { tag[tag.count - 2] == UInt8(ascii: "*") }
    /// The record whose values a feed of pushes reports.
    package var listKey: [UInt8] { tag + [UInt8(ascii: ":")] + name }

    /// For a feed of an ordinary database, the key of the record that says when that has become sharded.
    package var layoutKey: [UInt8]? {
        database == nil || tag.contains(UInt8(ascii: ".")) ? nil : tag + "!layout".utf8
    }

    /// For the feed of a channel: where a database has its messages if it is ordinary, and where if it is sharded.
    package func partitions(in database: Int) -> [RedisPartition] {
        let slot = name.dropLast().withUnsafeBytes { HashSlot.of(key: $0) }
        return [RedisPartition(whole: database), RedisPartition(sharded: database, slot: slot)]
    }

    // MARK: Records

    /// The channel or the Redis key of a record that the feed has reported.
    package func subject(of record: [UInt8]) -> [UInt8] {
        let rest = record.drop { $0 != UInt8(ascii: "}") }
        return Array(kind == .messages ? rest.dropFirst(3).dropLast(Self.messageSuffixBytes) : rest.dropFirst(2))
    }

    /// The database of a record that the feed has reported.
    package func database(of record: [UInt8]) -> Int? { database ?? RedisPartition(ofRecord: record)?.database }

    /// The version of the Run that has published a message. The key of its tombstone still has it.
    package static func version(ofMessage record: UnsafeRawBufferPointer) -> UInt64 {
        record.suffix(messageSuffixBytes - 1).prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
    }

    /// Orders messages by their Runs. Within a Run it keeps the order of each channel.
    package static func isPublishedEarlier(_ first: WatchResponse.Change, _ second: WatchResponse.Change) -> Bool {
        first.version == second.version
            ? first.key.lexicographicallyPrecedes(second.key) : first.version < second.version
    }

    /// The key under which this feed sees a record, which must begin with `key` if the feed covers the record. It is
    /// nil for a record of another kind.
    package func alias(of record: UnsafeRawBufferPointer) -> [UInt8]? {
        if kind.hasKeyEvents { return Self.alias(ofKey: record, in: kind) }
        return Self.alias(ofMessage: record, inAllDatabases: database == nil)
    }

    /// The key of a message, as the feeds of all databases see it, or those of all slots. Nil for other records.
    package static func alias(ofMessage record: UnsafeRawBufferPointer, inAllDatabases: Bool) -> [UInt8]? {
        guard let tag = DatabaseTag(of: record), record[tag.count...].starts(with: "!m".utf8) else { return nil }
        if inAllDatabases { return allDatabases + record[tag.count...] }
        return tag.slot == nil ? nil : Array("{db\(tag.database).*}".utf8) + record[tag.count...]
    }

    /// The key under which the feeds of removals or events see a record. Nil unless the record is a Redis key.
    package static func alias(ofKey record: UnsafeRawBufferPointer, in kind: Kind) -> [UInt8]? {
        guard let tag = DatabaseTag(of: record), record[tag.count...].first == UInt8(ascii: ":") else { return nil }
        let name = Array(record[(tag.count + 1)...]) + [terminator]
        return Feed(kind, database: tag.database, isSharded: tag.slot != nil, name: name).key
    }

    /// Parses a `DatabaseTag` or `{dbN.*}` at the start of a feed's key. `end` is the index after the closing brace.
    private static func tag(ofFeed key: [UInt8]) -> (database: Int, end: Int)? {
        if let tag = key.withUnsafeBytes({ DatabaseTag(of: $0) }) { return (tag.database, tag.count) }
        guard let star = key.firstIndex(of: UInt8(ascii: "*")), key[star...].starts(with: "*}".utf8) else { return nil }
        return DatabaseTag.database(ofSlotPrefix: key[..<star]).map { ($0, star + 2) }
    }
}
