import KVOperations
import KVRedis

/// Reads one database of one server. Each command is short, so that the server's other clients never wait long.
struct KeyReader {
    enum Found: Sendable {
        case absent
        case value(Value)
        case unsupported(reason: String)
    }

    /// How many names or items one command asks for.
    private static let pageSize = 1000

    private let server: SourceServer
    private let database: Int

    init(_ server: SourceServer, _ database: Int) {
        self.server = server
        self.database = database
    }

    /// The first cursor is "0", and so is the one after the last page.
    func names(at cursor: String) throws -> (names: [[UInt8]], next: String) {
        let page = try ask([command("SCAN", cursor, "COUNT", "\(Self.pageSize)")])[0].elements
        guard page.count == 2 else { throw CommandFailure("\(server.name): its reply to SCAN is malformed") }
        return (page[1].elements.map(\.bytes), page[0].text)
    }

    func exist(_ names: [[UInt8]]) throws -> [Bool] {
        try names.batches(of: Self.pageSize).flatMap { names in
            try ask(names.map { RedisKey.command("EXISTS", $0) }).map { $0.integer != 0 }
        }
    }

    func read(_ names: [[UInt8]]) throws -> [Found] {
        var kinds = try ask(names.map { RedisKey.command("TYPE", $0) } + [command("INFO", "keyspace")])
        let hasFieldTTLs = ServerInfo(kinds.removeLast()).hasFieldTTLs(in: database)
        let types = kinds.map { Value.types[$0.bytes] }
        let hasExpiryTimes = server.info.majorVersion >= 7
        var reads: [Command] = []
        for case (let name, let type?) in zip(names, types) {
            reads.append(Self.page(of: type, at: name, from: "0"))
            reads.append(RedisKey.command(hasExpiryTimes ? "PEXPIRETIME" : "PTTL", name))
        }
        var replies = try ask(reads)[...]
        let now = Int(CalendarTime.now.milliseconds)
        return try names.indices.map { index in
            guard let type = types[index] else {
                let kind = kinds[index].text
                return kind == "none" ? .absent : .unsupported(reason: "the Redis port has no type \(kind)")
            }
            let content = try complete(replies.removeFirst(), of: type, at: names[index])
            var expiry = replies.removeFirst()
            if !hasExpiryTimes, let left = expiry.integer, left >= 0 { expiry = .integer(now + min(left, .max - now)) }
            guard let value = Value(type, content: content, expiry: expiry) else { return .absent }
            if type == .hash, hasFieldTTLs, try anyFieldExpires(of: value, at: names[index]) {
                return .unsupported(reason: "the Redis port has no TTLs for the fields of a hash")
            }
            return .value(value)
        }
    }

    /// - Parameter start: a cursor for a hash or a set, and otherwise an index.
    private static func page(of type: ValueType, at name: [UInt8], from start: String) -> Command {
        var last: String { "\((Int(start) ?? 0) + pageSize - 1)" }
        return switch type {
        case .string: RedisKey.command("GET", name)
        case .hash: RedisKey.command("HSCAN", name, start, "COUNT", "\(pageSize)")
        case .set: RedisKey.command("SSCAN", name, start, "COUNT", "\(pageSize)")
        case .list: RedisKey.command("LRANGE", name, start, last)
        case .zset: RedisKey.command("ZRANGE", name, start, last, "WITHSCORES")
        }
    }

    /// Reads the pages after the first, and returns the whole content.
    private func complete(_ first: Reply, of type: ValueType, at name: [UInt8]) throws -> Reply {
        if type == .string { return first }
        let isScanned = type == .hash || type == .set
        let width = type == .hash || type == .zset ? 2 : 1
        var page = first.elements
        var words: [Reply] = []
        var mayRepeatItems = false
        while true {
            words += isScanned ? page.last?.elements ?? [] : page
            let next = isScanned ? page.first?.text ?? "0" : "\(words.count / width)"
            if isScanned ? next == "0" : page.count < Self.pageSize * width { break }
            page = try ask([Self.page(of: type, at: name, from: next)])[0].elements
            mayRepeatItems = type != .list
        }
        guard mayRepeatItems else { return .array(words) }
        var seen: Set<Name> = []
        return .array(
            words.batches(of: width).filter { seen.insert(Name(bytes: $0[0].bytes)).inserted }.flatMap(\.self)
        )
    }

    private func anyFieldExpires(of hash: Value, at name: [UInt8]) throws -> Bool {
        let fields = stride(from: 0, to: hash.words.count, by: 2).map { hash.words[$0] }
        return try fields.batches(of: Self.pageSize).contains { fields in
            let question = RedisKey.command("HPEXPIRETIME", name, "FIELDS", "\(fields.count)") + fields
            return try ask([question])[0].elements.contains { $0.integer ?? 0 > 0 }
        }
    }

    private func ask(_ commands: [Command]) throws -> [Reply] { try server.read(commands, in: database) }
}
