internal import KVMetadata
internal import KVRedisCommands
import KVRedisKeys
internal import KVWire

/// A channel of SUBSCRIBE or a pattern of PSUBSCRIBE. It knows where its messages come from, and formats them.
struct Topic {
    struct Name: Hashable {
        let text: [UInt8]
        let isPattern: Bool
    }

    /// Messages or key events that one `Feed` reports.
    struct Source {
        let kind: Feed.Kind
        /// Nil for the messages of one channel in all databases.
        let database: Int?
        /// The prefix of the channels or keys, or a whole one with its terminator.
        let prefix: [UInt8]
    }

    struct Message {
        let channel: [UInt8]
        let text: [UInt8]
    }

    /// A node limits the length of a watched prefix. A feed with a shorter prefix only reports more.
    private static let maxPrefixBytes = 512

    let name: Name
    let selectedDatabase: Int
    private let pattern: Glob?
    /// What all of the topic's channels begin with.
    private let start: [UInt8]
    /// The events that the topic gets unless CONFIG SET has chosen others. A Sentinel client's `*` must not get all.
    private let defaultClasses: EventClasses
    /// Whether the topic names one event, which it then gets whatever CONFIG SET has chosen.
    private let namesEvent: Bool

    init(_ name: Name, in database: Int) throws(ErrorReply) {
        self.name = name
        selectedDatabase = database
        pattern = name.isPattern ? name.text.withUnsafeBytes(Glob.init) : nil
        if name.isPattern, pattern == nil { throw ErrorReply(Glob.tooLong) }
        start = pattern?.literalPrefix ?? name.text
        defaultClasses = start.starts(with: "__key".utf8) ? .all : .none
        let end = name.text.reversed().prefix { $0 != UInt8(ascii: ":") }.reversed()
        namesEvent = start.starts(with: "__keyevent".utf8) && KeyEvent(name: Array(end)) != nil
    }

    /// An estimate of the topic's memory, in bytes. A pattern has a table of 2 KiB for every 64 of its bytes.
    var heldBytes: Int { 256 + 2 * name.text.count + (name.isPattern ? 2048 + 32 * name.text.count : 0) }
    var hearsSwitches: Bool { matches(MessageScope.switchMaster) }

    // MARK: Sources

    /// Whether PUBLISH can reach the topic. The port itself writes to the channels of failovers and key events.
    private var hearsMessages: Bool {
        (name.isPattern || !hearsSwitches) && !start.starts(with: "__keyevent@".utf8)
            && !start.starts(with: "__keyspace@".utf8)
    }

    /// - Throws: if the topic is only about events that happen, but that the port does not send.
    func sources(for client: Client) throws(ErrorReply) -> [Source] {
        let databases = 0..<RedisPartition.databaseCount
        var sources = hearsMessages ? messageSources : []
        if start.starts(with: "__key".utf8) {
            // The choice of CONFIG SET may still grow, so `messages` applies it.
            sources += databases.compactMap { source(of: .all, in: $0) }
        } else if name.isPattern {
            sources += databases.compactMap { source(of: client.requestedEvents(in: $0) ?? .none, in: $0) }
        }
        if sources.isEmpty, !hearsSwitches, hears(anyOf: EventClasses.missingEvents) {
            throw ErrorReply("LIMIT \(EventClasses.unsupported)")
        }
        // The node would refuse and log each of the others. If the client may read none, it gets one such refusal.
        let prefixes = client.grant.readPrefixes
        let readable = sources.filter { source in
            source.database.map { !Self.narrow(prefixes, to: RecordSpace.aclPrefix(of: $0) + source.prefix).isEmpty }
                ?? true
        }
        return readable.isEmpty ? Array(sources.prefix(1)) : readable
    }

    /// How PUBLISH counts a subscription with these sources, or nil if it gets no published message.
    func subscriber(with sources: [Source], of client: Client) -> Subscriber? {
        let messages = sources.filter { $0.kind == .messages }
        guard let first = messages.first else { return nil }
        var prefixes = client.grant.readPrefixes
        if messages.count == 1, let database = first.database {
            prefixes = Self.narrow(prefixes, to: RecordSpace.aclPrefix(of: database))
        }
        let topic = name.isPattern ? .pattern(name.text) : name.text.withUnsafeBytes { Subscriber.Topic(channel: $0) }
        return Subscriber(topic, for: Listener(readPrefixes: prefixes, database: selectedDatabase))
    }

    /// The prefixes that allow what both `prefixes` and `start` allow.
    private static func narrow(_ prefixes: [[UInt8]], to start: [UInt8]) -> [[UInt8]] {
        prefixes.compactMap { $0.starts(with: start) ? $0 : start.starts(with: $0) ? start : nil }
    }

    /// As in Redis, a channel belongs to no database. But a message is a record of the database that published it.
    private var messageSources: [Source] {
        if !name.isPattern, start.count < Self.maxPrefixBytes {
            return [Source(kind: .messages, database: nil, prefix: start)]
        }
        return (0..<RedisPartition.databaseCount).map { source(.messages, in: $0, prefix: start[...]) }
    }

    /// Returns nil if no event of these classes in the database can match.
    private func source(of classes: EventClasses, in database: Int) -> Source? {
        func kind(of events: [KeyEvent]) -> Feed.Kind { events.allSatisfy(\.isRemoval) ? .removals : .events }
        func mayMatch(after channel: [UInt8]) -> Bool {
            channel.withUnsafeBytes { pattern?.mayMatch(after: $0) ?? start.starts(with: $0) }
        }
        let keyspace = classes.keyspace(database).flatMap { mayMatch(after: $0) ? $0 : nil }
        let keyevent = classes.keyevent(database).flatMap { mayMatch(after: $0) ? $0 : nil }
        guard keyspace != nil || keyevent != nil else { return nil }
        let events = KeyEvent.allCases.filter(classes.contains)
        if let keyevent, case let named = events.filter({ matches(keyevent + $0.name) }), !named.isEmpty {
            return Source(kind: kind(of: keyspace == nil ? named : events), database: database, prefix: [])
        }
        guard let keyspace, !events.isEmpty else { return nil }
        return source(kind(of: events), in: database, prefix: start.dropFirst(keyspace.count))
    }

    private func source(_ kind: Feed.Kind, in database: Int, prefix: ArraySlice<UInt8>) -> Source {
        let prefix = prefix + (name.isPattern ? [] : [Feed.terminator])
        return Source(kind: kind, database: database, prefix: Array(prefix.prefix(Self.maxPrefixBytes)))
    }

    private func hears(anyOf events: [String]) -> Bool {
        (0..<RedisPartition.databaseCount).compactMap(EventClasses.all.keyevent).contains { keyevent in
            events.contains { matches(keyevent + $0.utf8) }
        }
    }

    // MARK: Messages

    /// The messages that a feed's changes mean for this topic. They are the same for all clients with one grant.
    func messages(in changes: [WatchResponse.Change], of feed: Feed, for client: Client) -> [Message] {
        var messages: [Message] = []
        func add(_ text: [UInt8], on channel: [UInt8]) {
            if matches(channel) { messages.append(Message(channel: channel, text: text)) }
        }
        guard feed.kind.hasKeyEvents, let database = feed.database else {
            let listener = Listener(readPrefixes: client.grant.readPrefixes, database: selectedDatabase)
            for change in changes {
                let channel = feed.subject(of: change.key)
                let scope = MessageScope(ofMessage: change.key)
                guard !MessageScope.isReserved(channel), scope.includes(listener, on: channel) else { continue }
                add(change.value, on: channel)
            }
            return messages
        }
        let classes = namesEvent ? .all : client.requestedEvents(in: database) ?? defaultClasses
        let keyspace = classes.keyspace(database)
        let keyevent = classes.keyevent(database)
        for change in changes where KeyEvent(name: change.value).map(classes.contains) == true {
            let key = feed.subject(of: change.key)
            if let keyspace { add(change.value, on: keyspace + key) }
            if let keyevent { add(key, on: keyevent + change.value) }
        }
        return messages
    }

    /// Writes a message on one of the topic's channels.
    func write(_ message: Message, to reply: ReplyWriter) {
        reply.push(name.isPattern ? 4 : 3)
        reply.bulk(name.isPattern ? "pmessage" : "message")
        if name.isPattern { reply.bulk(name.text) }
        reply.bulk(message.channel)
        reply.bulk(message.text)
    }

    private func matches(_ channel: [UInt8]) -> Bool {
        pattern.map { channel.withUnsafeBytes($0.matches) } ?? (channel == name.text)
    }
}
