internal import KVRedis
internal import KVWire

/// A channel of SUBSCRIBE or a pattern of PSUBSCRIBE. It knows where its messages come from, and formats them.
struct Topic {
    struct Name: Hashable {
        let text: [UInt8]
        let isPattern: Bool
    }

    /// Messages or key events of one database, which one `Feed` reports.
    struct Source {
        let kind: Feed.Kind
        let database: Int
        /// The prefix of the channels or keys, or a whole one with its terminator.
        let prefix: [UInt8]
    }

    /// The channel on which Redis Sentinel announces failovers. The port generates its messages itself.
    static let switchMaster = Array("+switch-master".utf8)
    /// A node limits the length of a watched prefix. A feed with a shorter prefix only reports more.
    private static let maxPrefixBytes = 512

    let name: Name
    private let pattern: Glob?
    /// What all of the topic's channels begin with.
    private let start: [UInt8]
    private let classes: EventClasses

    /// - Parameter requested: the events that the topic gets unless it asks for them by name.
    init(_ name: Name, requested: EventClasses) throws(ErrorReply) {
        self.name = name
        pattern = name.isPattern ? name.text.withUnsafeBytes(Glob.init) : nil
        if name.isPattern, pattern == nil { throw ErrorReply(Glob.tooLong) }
        start = pattern?.literalPrefix ?? name.text
        classes = start.starts(with: "__key".utf8) ? .all : name.isPattern ? requested : .none
    }

    /// An estimate of the topic's memory, in bytes. A pattern has a table of 2 KiB for every 64 of its bytes.
    var heldBytes: Int { 256 + 2 * name.text.count + (name.isPattern ? 2048 + 32 * name.text.count : 0) }
    var hearsSwitches: Bool { matches(Self.switchMaster) }

    // MARK: Sources

    /// - Parameter selected: the connection's database. The channel of an event names its own.
    /// - Throws: if the topic is about events that the port never sends.
    func sources(selected: Int) throws(ErrorReply) -> [Source] {
        if !name.isPattern, hearsSwitches { return [] }
        let events = (0..<RedisPartition.databaseCount).compactMap(events)
        guard start.starts(with: "__keyevent@".utf8) || start.starts(with: "__keyspace@".utf8) else {
            return [source(.messages, in: selected, prefix: start[...])] + events
        }
        guard events.isEmpty else { return events }
        throw ErrorReply(
            "ERR this subscription could never get a message: \(EventClasses.unsupported), of the databases 0 to "
                + "\(RedisPartition.databaseCount - 1)"
        )
    }

    /// Returns nil if no event of the database can match.
    private func events(of database: Int) -> Source? {
        if let keyevent = classes.keyevent(database), classes.events.contains(where: { matches(keyevent + $0) }) {
            return Source(kind: .removals, database: database, prefix: [])
        }
        guard let keyspace = classes.keyspace(database), !classes.events.isEmpty,
            keyspace.withUnsafeBytes({ pattern?.mayMatch(after: $0) ?? start.starts(with: $0) })
        else { return nil }
        return source(.removals, in: database, prefix: start.dropFirst(keyspace.count))
    }

    private func source(_ kind: Feed.Kind, in database: Int, prefix: ArraySlice<UInt8>) -> Source {
        let prefix = prefix + (name.isPattern ? [] : [Feed.terminator])
        return Source(kind: kind, database: database, prefix: Array(prefix.prefix(Self.maxPrefixBytes)))
    }

    // MARK: Messages

    /// Writes the messages that a feed's change means for this topic.
    func push(_ change: WatchResponse.Change, of feed: Feed, to reply: ReplyWriter) {
        let subject = feed.subject(of: change.key)
        guard feed.kind == .removals else { return push(change.value, on: subject, to: reply) }
        guard classes.events.contains(change.value) else { return }
        if let keyspace = classes.keyspace(feed.database) { push(change.value, on: keyspace + subject, to: reply) }
        if let keyevent = classes.keyevent(feed.database) { push(subject, on: keyevent + change.value, to: reply) }
    }

    /// Writes a message if the topic covers its channel.
    func push(_ message: [UInt8], on channel: [UInt8], to reply: ReplyWriter) {
        guard matches(channel) else { return }
        reply.push(name.isPattern ? 4 : 3)
        reply.bulk(name.isPattern ? "pmessage" : "message")
        if name.isPattern { reply.bulk(name.text) }
        reply.bulk(channel)
        reply.bulk(message)
    }

    private func matches(_ channel: [UInt8]) -> Bool {
        pattern.map { channel.withUnsafeBytes($0.matches) } ?? (channel == name.text)
    }
}
