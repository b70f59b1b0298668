internal import KVMetadata
internal import KVRedisCommands
internal import KVWire
internal import Synchronization

/// The commands that read or change the settings of their connection.
struct ConnectionCommands {
    private let client: Client

    init(_ client: Client) { self.client = client }

    /// Executes AUTH. The password is a token, which alone identifies the client, so a user name is ignored.
    func auth(_ arguments: Arguments) throws(ErrorReply) {
        guard arguments.count <= 3 else { throw .syntax }
        try client.logIn(token: arguments[arguments.count - 1])
        client.reply.ok()
    }

    func hello(_ arguments: Arguments) throws(ErrorReply) {
        guard let version = arguments.count > 1 ? arguments[1].integer : client.resp3 ? 3 : 2 else {
            throw ErrorReply("ERR Protocol version is not an integer or out of range")
        }
        guard version == 2 || version == 3 else { throw ErrorReply("NOPROTO unsupported protocol version") }
        var options = arguments.dropFirst(2)
        var name = client.name
        while let option = options.popFirst() {
            switch option {
            case "auth" where options.count >= 2:
                options.removeFirst()
                try client.logIn(token: options.removeFirst())
            case "setname" where !options.isEmpty: name = try Self.name(options.removeFirst())
            default: throw ErrorReply("ERR Syntax error in HELLO option '\(option.word)'")
            }
        }
        try client.requireToken()
        client.resp3 = version == 3
        client.name = name
        let greeting: Reply = [
            "server": "redis", "version": .text(Introspection.redisVersion), "proto": .integer(version),
            "id": .integer(Int(client.number)), "mode": .text(client.port.mode), "role": "master", "modules": [],
        ]
        greeting.write(to: client.reply)
    }

    func select(_ arguments: Arguments) throws(ErrorReply) {
        client.database = try Self.database(arguments[1])
        client.reply.ok()
    }

    static func database(_ argument: Bytes) throws(ErrorReply) -> Int {
        guard let number = argument.integer else { throw .notAnInteger }
        guard (0..<RedisPartition.databaseCount).contains(number) else {
            throw ErrorReply("ERR DB index is out of range")
        }
        return number
    }

    func client(_ arguments: Arguments) throws(ErrorReply) {
        switch (arguments[1], arguments.count) {
        case ("id", 2): client.reply.integer(Int(client.number))
        case ("getname", 2): client.name.isEmpty ? client.reply.null() : client.reply.bulk(client.name)
        case ("setname", 3):
            client.name = try Self.name(arguments[2])
            client.reply.ok()
        case ("info", 2): try list([client.listing])
        case ("list", 2): try list(client.port.clients.entries(ofToken: client.grant.name))
        case ("list", 4...) where arguments[2].spells("id"):
            let numbers = Set(arguments.dropFirst(3).compactMap(\.integer))
            try list(
                client.port.clients.entries(ofToken: client.grant.name).filter { numbers.contains(Int($0.number)) }
            )
        case ("setinfo", 4): try setLibrary(arguments[2], to: arguments[3])
        default: throw .unknownSubcommand(arguments)
        }
    }

    private func setLibrary(_ attribute: Bytes, to value: Bytes) throws(ErrorReply) {
        let text = String(decoding: try Self.name(value), as: UTF8.self)
        switch attribute {
        case "lib-name": client.listing.identity.withLock { $0.libraryName = text }
        case "lib-ver": client.listing.identity.withLock { $0.libraryVersion = text }
        default: throw ErrorReply("ERR Unrecognized option '\(attribute.word)'")
        }
        client.reply.ok()
    }

    private func list(_ entries: [ClientList.Entry]) throws(ErrorReply) {
        client.meter.showCurrent(of: client)
        let now = client.meter.now
        var text = ""
        for entry in entries {
            text += entry.line(now: now)
            guard text.utf8.count <= ClientList.maxReplyBytes else {
                throw ErrorReply(
                    "LIMIT \(entries.count) connections are too many to list: use CLIENT LIST ID, or shardkv top",
                    limit: .reply
                )
            }
        }
        client.reply.verbatim(text)
    }

    private static func name(_ argument: Bytes) throws(ErrorReply) -> [UInt8] {
        guard argument.count <= 1024 else { throw ErrorReply("ERR a client name may have at most 1024 bytes") }
        guard argument.allSatisfy((UInt8(ascii: "!")...UInt8(ascii: "~")).contains) else {
            throw ErrorReply("ERR Client names cannot contain spaces, newlines or special characters.")
        }
        return Array(argument)
    }

    func ping(_ message: Bytes?, isSubscriber: Bool) {
        guard isSubscriber else { return message == nil ? client.reply.status("PONG") : client.reply.bulk(message) }
        client.reply.array(2)
        client.reply.bulk("pong")
        client.reply.bulk(message ?? .empty)
    }

    func quit() {
        client.reply.ok()
        client.close()
    }
}
