import KVOperations
import KVRedisCommands

/// Reads one database of one server. Each command is short, so that the server's other clients never wait long.
struct KeyReader {
    enum Found: Sendable {
        case absent
        case value(Value)
        case unsupported(reason: String)
    }

    /// How to read one key.
    private struct Plan {
        let name: [UInt8]
        let type: ValueType
        /// An estimate of the size of one page, or of the whole string.
        var bytes = 0
        var pageSize = KeyReader.pageSize
    }

    /// How many names or items one command asks for at most.
    private static let pageSize = 1000
    /// How much one pipeline asks for. Replies that wait in the server count for its `maxmemory`, so a large amount
    /// would make it evict keys, or refuse writes.
    private static let replyBytes = 512 << 10
    /// The memory that the server needs for the commands and replies of one pipeline, apart from its largest value.
    static let bufferBytes = 2 * replyBytes
    /// The sizes that are assumed where the server cannot report them, in bytes.
    private static let assumedBytes = (name: 64 << 10, item: 1 << 20, page: 32 << 20)

    private let server: SourceServer
    private let database: Int

    init(_ server: SourceServer, _ database: Int) {
        self.server = server
        self.database = database
    }

    /// The first cursor is "0", and so is the one after the last page.
    func names(at cursor: String) throws -> (names: [[UInt8]], next: String) {
        try requireMemory(in: server.info)
        let count = Self.count(of: Self.assumedBytes.name, fitting: server.info)
        let page = try ask([command("SCAN", cursor, "COUNT", "\(count)")])[0].elements
        guard page.count == 2 else { throw CommandFailure("\(server.name): its reply to SCAN is malformed") }
        return (page[1].elements.map(\.bytes), page[0].text)
    }

    func exist(_ names: [[UInt8]]) throws -> [Bool] {
        try names.batches(of: Self.pageSize).flatMap { names in
            try ask(names.map { RedisKey.command("EXISTS", $0) }).map { $0.integer != 0 }
        }
    }

    func read(_ names: [[UInt8]]) throws -> [Found] {
        let sections = [command("INFO", "keyspace"), command("INFO", "memory")]
        let kinds = try ask(names.map { RedisKey.command("TYPE", $0) } + sections)
        let info = ServerInfo(Array(kinds[names.count...]))
        let hasFieldTTLs = info.hasFieldTTLs(in: database)
        let types = kinds[..<names.count].map { Value.types[$0.bytes] }
        var plans = try plan(names, types: types, info: info)[...]
        try requireMemory(in: info, forValueBytes: plans.map(\.bytes).max() ?? 0)
        var replies = try firstPages(of: plans)[...]
        return try names.indices.map { index in
            guard let type = types[index] else {
                let kind = kinds[index].text
                return kind == "none"
                    ? .absent : .unsupported(reason: "the Redis port does not support the type \(kind)")
            }
            let content = try complete(replies.removeFirst(), by: plans.removeFirst())
            let expiry = replies.removeFirst()
            guard let value = Value(type, content: content, expiry: expiry) else { return .absent }
            if type == .hash, hasFieldTTLs, try anyFieldExpires(of: value, at: names[index]) {
                return .unsupported(reason: "the Redis port does not support TTLs on hash fields")
            }
            return .value(value)
        }
    }

    /// Throws if a pipeline's replies could make the server evict keys.
    private func requireMemory(in info: ServerInfo, forValueBytes bytes: Int = 0) throws {
        // The allocator rounds a size up by at most a quarter.
        guard let risk = info.evictionRisk(ofUsing: Self.bufferBytes + bytes * 5 / 4, to: "buffer replies") else {
            return
        }
        throw CommandFailure("\(server.name) \(risk): \(RedisImport.memoryAdvice)")
    }

    /// How many replies of this size the server can buffer without evicting keys, from 1 to `pageSize`.
    private static func count(of bytes: Int, fitting info: ServerInfo) -> Int {
        max(1, min(pageSize, info.headroom / bytes))
    }

    private func plan(_ names: [[UInt8]], types: [ValueType?], info: ServerInfo) throws -> [Plan] {
        var plans = zip(names, types).compactMap { name, type in type.map { Plan(name: name, type: $0) } }
        // The default of five samples misjudges a collection whose items differ in size.
        let samples = info.mayEvict ? command("SAMPLES", "\(Self.pageSize)") : []
        let questions: [Command] = plans.map { plan in
            if plan.type == .string { return RedisKey.command("STRLEN", plan.name) }
            return command("MEMORY", "USAGE") + [plan.name] + samples
        }
        let safePageSize = Self.count(of: Self.assumedBytes.item, fitting: info)
        let unknownBytes = max(16 << 10, Self.replyBytes / Self.count(of: Self.assumedBytes.page, fitting: info))
        for (index, size) in try server.ask(all: questions).enumerated() {
            // A hosted service may refuse MEMORY.
            plans[index].bytes = size.integer ?? unknownBytes
            // Samples can miss the large items, and those may all be in one page.
            plans[index].pageSize = safePageSize
            let plan = plans[index]
            guard plan.type != .string, plan.bytes > Self.replyBytes else { continue }
            let counter =
                switch plan.type {
                case .hash: "HLEN"
                case .set: "SCARD"
                case .list: "LLEN"
                default: "ZCARD"
                }
            let count = try ask([RedisKey.command(counter, plan.name)])[0].integer ?? 0
            plans[index].pageSize = max(1, min(safePageSize, count / (plan.bytes / Self.replyBytes + 1)))
            plans[index].bytes = max(Self.replyBytes, plan.bytes / max(1, count))
        }
        return plans
    }

    /// Returns two replies for each key: its first page, and its expiry time as PEXPIRETIME gives it.
    private func firstPages(of plans: ArraySlice<Plan>) throws -> [Reply] {
        let hasExpiryTimes = server.info.majorVersion >= 7
        var replies: [Reply] = []
        var reads: [Command] = []
        var bytes = 0
        for (index, plan) in plans.enumerated() {
            reads.append(Self.page(by: plan, from: "0"))
            reads.append(RedisKey.command(hasExpiryTimes ? "PEXPIRETIME" : "PTTL", plan.name))
            bytes += plan.bytes
            guard bytes >= Self.replyBytes || index == plans.count - 1 else { continue }
            let received = try ask(exchange(&reads, with: []))
            let now = Int(CalendarTime.now.milliseconds)
            replies += received.map { reply in
                guard !hasExpiryTimes, case .integer(let left) = reply, left >= 0 else { return reply }
                return .integer(now + min(left, .max - now))
            }
            bytes = 0
        }
        return replies
    }

    /// - Parameter start: a cursor for a hash or a set, and otherwise an index.
    private static func page(by plan: Plan, from start: String) -> Command {
        let (name, pageSize) = (plan.name, plan.pageSize)
        var last: String { "\((Int(start) ?? 0) + pageSize - 1)" }
        return switch plan.type {
        case .string: RedisKey.command("GET", name)
        case .hash: RedisKey.command("HSCAN", name, start, "COUNT", "\(pageSize)")
        case .set: RedisKey.command("SSCAN", name, start, "COUNT", "\(pageSize)")
        case .list: RedisKey.command("LRANGE", name, start, last)
        case .zset: RedisKey.command("ZRANGE", name, start, last, "WITHSCORES")
        }
    }

    /// Reads the pages after the first, and returns the whole content.
    private func complete(_ first: Reply, by plan: Plan) throws -> Reply {
        let type = plan.type
        if type == .string { return first }
        let isScanned = type == .hash || type == .set
        let width = type == .hash || type == .zset ? 2 : 1
        var page = first.elements
        var words: [Reply] = []
        var mayRepeatItems = false
        while true {
            words += isScanned ? page.last?.elements ?? [] : page
            let next = isScanned ? page.first?.text ?? "0" : "\(words.count / width)"
            if isScanned ? next == "0" : page.count < plan.pageSize * width { break }
            page = try ask([Self.page(by: plan, from: next)])[0].elements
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
