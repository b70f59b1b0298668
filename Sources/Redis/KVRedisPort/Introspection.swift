internal import KVMetadata
internal import KVRedisCommands
internal import KVWire

/// The commands by which clients learn what kind of server they have. Every node presents itself as a master.
struct Introspection {
    /// The Redis release whose command options and error messages this port imitates.
    static let redisVersion = "7.0.15"

    private static let maxPatterns = 64
    private static let settings = [
        ("databases", "\(RedisPartition.databaseCount)"), ("maxmemory-policy", "noeviction"), ("timeout", "0"),
        ("save", ""), ("appendfsync", "always"), ("slowlog-log-slower-than", "10000"), ("slowlog-max-len", "128"),
    ]

    private let client: Client

    init(_ client: Client) { self.client = client }

    var replicaCount: Int { max(0, client.port.discovery.topology(of: client.database).members.count - 1) }

    func role() { Reply.array(["master", 0, []]).write(to: client.reply) }

    /// Answers WAIT at once, because a write is acknowledged only after all replicas have it.
    func wait(_ arguments: Arguments) throws(ErrorReply) {
        guard arguments[1].integer != nil, arguments[2].integer != nil else { throw .notAnInteger }
        client.reply.integer(replicaCount)
    }

    /// - Parameter mayWait: whether the reply to a SET may wait until the other nodes know of it.
    func config(_ arguments: Arguments, mayWait: Bool) throws(ErrorReply) {
        if arguments.count == 4, arguments[1].spells("set"), arguments[2].spells("notify-keyspace-events") {
            let classes = try EventClasses(parsing: arguments[3])
            client.port.host.subscribers.setEventLetters(classes.letters, of: client.grant.name, in: client.database)
            return mayWait ? client.awaitReports { [client] in client.reply.ok() } : client.reply.ok()
        }
        guard arguments[1].spells("get"), arguments.count > 2 else { throw .unknownSubcommand(arguments) }
        guard arguments.count <= 2 + Self.maxPatterns else {
            throw ErrorReply("LIMIT CONFIG GET takes at most \(Self.maxPatterns) patterns", limit: .request)
        }
        let patterns = arguments.dropFirst(2).compactMap { Array($0.word.lowercased().utf8).withUnsafeBytes(Glob.init) }
        let events = client.requestedEvents(in: client.database) ?? .all
        let settings =
            Self.settings + [
                ("maxmemory", "\(client.port.host.memory.limit)"), ("notify-keyspace-events", events.letters),
                ("appendonly", client.port.host.statistics.isDurable ? "yes" : "no"),
                ("maxclients", "\(client.maxConnections)"),
                ("cluster-enabled", client.port.isForCluster ? "yes" : "no"),
            ]
        let found = settings.filter { name, _ in patterns.contains { Array(name.utf8).withUnsafeBytes($0.matches) }
        }
        Reply.map(found.map { ($0, .text($1)) }).write(to: client.reply)
    }

    func command(_ arguments: Arguments) throws(ErrorReply) {
        let reply: Reply
        switch (arguments.count > 1 ? arguments[1] : Bytes(literal: "info"), arguments.count) {
        case ("count", 2): reply = .integer(CommandTable.all.count)
        case ("list", 2): reply = .array(CommandTable.all.map { .text($0.name) })
        case ("info", ...2): reply = .array(CommandTable.all.map(Self.describe))
        case ("info", ...1024):
            reply = .array(arguments.dropFirst(2).map { CommandTable.find(name: $0).map(Self.describe) ?? .null })
        case ("info", _): throw ErrorReply("LIMIT COMMAND INFO takes at most 1022 names", limit: .request)
        case ("getkeys", 3...): return try listKeys(of: arguments.rebased(2..<arguments.count))
        default: throw .unknownSubcommand(arguments)
        }
        reply.write(to: client.reply)
    }

    private func listKeys(of command: Arguments) throws(ErrorReply) {
        guard let info = CommandTable.find(name: command[0]) else { throw ErrorReply("ERR Invalid command specified") }
        guard info.accepts(argumentCount: command.count) else {
            throw ErrorReply("ERR Invalid number of arguments specified for command")
        }
        if case .none = info.keys { throw ErrorReply("ERR The command has no key arguments") }
        client.reply.array(Array(info.keyIndices(in: command)).count)
        info.forEachKey(in: command, client.reply.bulk)
    }

    private static func describe(_ info: CommandInfo) -> Reply {
        let access = Reply.status(info.writes ? "write" : "readonly")
        let flagsAndKeys: [Reply] =
            switch info.keys {
            case .none: [info.writes ? [access] : [], 0, 0, 0]
            case .through(let last, let step): [[access], 1, .integer(last), .integer(step)]
            case .counted, .countedPairs: [[access, .status("movablekeys")], 0, 0, 0]
            }
        // The four empty arrays stand for ACL categories, tips, key specifications and subcommands.
        return .array([.text(info.name), .integer(info.arity)] + flagsAndKeys + Array(repeating: [], count: 4))
    }
}
