import KVOperations
import KVRedis

/// A key of the source.
struct SourceKey: Hashable, Sendable, CustomStringConvertible {
    let database: Int
    let name: [UInt8]

    var description: String { "key \(Quoting.excerpt(name)) of database \(database)" }

    func hash(into hasher: inout Hasher) {
        hasher.combine(database)
        name.withUnsafeBytes { hasher.combine(bytes: $0) }
    }
}

/// Reads the source's keys, and learns of their changes, at the temporary server.
///
/// The server keeps applying the source's writes, so a key may change between two commands that read it. That does no
/// harm: the change also causes an event, after which the key is read again.
final class LocalCopy {
    struct State {
        /// Nil if the server has loaded a dump file, or has lost its source.
        let position: StreamPosition?
        /// Changes whenever keys may have changed without events: by a flush, SWAPDB or a full resynchronization.
        let generation: [String?]
        /// The number of keys of each database that has any.
        let keyCounts: [Int: Int]
    }

    enum Found: Sendable {
        case absent
        case value(Value)
        case unsupported(reason: String)
    }

    let server: TemporaryServer
    private let connection: RedisConnection
    private var events: RedisConnection?

    init(_ server: TemporaryServer, _ connection: RedisConnection) throws {
        self.server = server
        self.connection = connection
        guard try connection.ask([command("PEXPIRETIME", "")])[0].error == nil else {
            throw CommandFailure("the import needs Valkey, or Redis 7 or later, on this host: see --server-program")
        }
    }

    func state() throws -> State {
        let info = command("INFO", "replication", "stats", "commandstats", "keyspace")
        let replies = try connection.ask([info, command("CLIENT", "LIST", "TYPE", "master")])
        let fields = replies[0].fields
        guard fields["unexpected_error_replies", default: "0"] == "0" else {
            throw CommandFailure(
                "the temporary replica cannot execute a command of the source, so it lacks writes: it must be at "
                    + "least as new as the source (see --server-program), and it has no modules"
            )
        }
        var position = StreamPosition?.none
        if fields["master_link_status"] == "up", let stream = fields["master_replid"],
            let offset = fields["slave_repl_offset"].flatMap({ Int($0) })
        {
            position = StreamPosition(stream: stream, offset: offset)
        }
        // The source's connection keeps its id through a partial resynchronization, and gets a new one in a full one.
        let generation =
            [replies[1].text] + ["flushdb", "flushall", "swapdb"].map { fields["cmdstat_\($0)"] }
        var keyCounts: [Int: Int] = [:]
        for (name, value) in fields where name.hasPrefix("db") {
            if let database = Int(name.dropFirst(2)) {
                keyCounts[database] = Int(value.dropFirst(5).prefix { $0 != "," })
            }
        }
        return State(
            position: position,
            generation: generation.map { $0.map { String($0.prefix { $0 != " " && $0 != "," }) } },
            keyCounts: keyCounts
        )
    }

    /// From now on, `takeEvents` reports each change of a key.
    func subscribe() throws {
        events = try server.connect()
        try events?.require(command("PSUBSCRIBE", "__keyevent@*"))
    }

    /// Reports all changes that the server has applied since the last call.
    /// - Parameter body: gets each changed key, and whether it was removed. A replica is told of an expiry by a
    ///   deletion, so it cannot tell the two apart.
    func takeEvents(_ body: (SourceKey, _ isRemoval: Bool) -> Void) throws {
        guard let events else { return }
        // The reply follows all earlier events.
        try events.send([command("PING")])
        while case let message = try events.receive().elements, message.count == 4 {
            let channel = message[2].bytes.dropFirst("__keyevent@".utf8.count)
            let digits = channel.prefix { $0 != UInt8(ascii: "_") }
            guard let database = Int(String(decoding: digits, as: UTF8.self)) else { continue }
            let event = channel.dropFirst(digits.count + "__:".utf8.count)
            let isRemoval = ["del", "expired"].contains { event.elementsEqual($0.utf8) }
            body(SourceKey(database: database, name: message[3].bytes), isRemoval)
        }
    }

    /// Returns the names of some thousands of a database's keys. A name may come twice.
    /// - Parameter cursor: "0" for the first page.
    /// - Returns: also the next cursor, or nil at the end.
    func page(of database: Int, at cursor: String) throws -> (names: [[UInt8]], next: String?) {
        let page = try ask([command("SCAN", cursor, "COUNT", "16384")], in: database)[0].elements
        guard page.count == 2 else { throw CommandFailure("the temporary server has refused SCAN") }
        return (page[1].elements.map(\.bytes), page[0].text == "0" ? nil : page[0].text)
    }

    /// Calls `body` with each page of a database.
    func scan(_ database: Int, _ body: ([[UInt8]]) async throws -> Void) async throws {
        var next = String?.some("0")
        while let cursor = next {
            let page = try page(of: database, at: cursor)
            next = page.next
            try await body(page.names)
        }
    }

    /// Returns the names that have no value.
    func absent(of names: [[UInt8]], in database: Int) throws -> [[UInt8]] {
        zip(names, try ask(names.map { RedisKey.command("EXISTS", $0) }, in: database)).filter { $1.integer == 0 }.map(
            \.0
        )
    }

    /// Reads keys, and passes them to `body` in portions of about 16 MiB at most.
    func read(_ names: [[UInt8]], in database: Int, _ body: ([(name: [UInt8], found: Found)]) async throws -> Void)
        async throws
    {
        var portion: [(name: [UInt8], found: Found)] = []
        var bytes = 0
        for start in stride(from: 0, to: names.count, by: 256) {
            let names = names[start...].prefix(256)
            for (name, found) in zip(names, try read(names, in: database)) {
                portion.append((name, found))
                bytes += name.count + 512
                if case .value(let value) = found { bytes += value.bytes }
            }
            guard bytes >= 16 << 20 else { continue }
            try await body(exchange(&portion, with: []))
            bytes = 0
        }
        if !portion.isEmpty { try await body(portion) }
    }

    private func read(_ names: ArraySlice<[UInt8]>, in database: Int) throws -> [Found] {
        var replies = try ask(names.map { RedisKey.command("TYPE", $0) } + [command("INFO", "keyspace")], in: database)
        let counts = replies.removeLast().fields["db\(database)"]?.split(separator: ",") ?? []
        let hasFieldTTLs = counts.contains {
            ($0.hasPrefix("subexpiry=") || $0.hasPrefix("keys_with_volatile_items=")) && !$0.hasSuffix("=0")
        }
        let types = replies.map { Value.types[$0.bytes] }
        let reads = zip(names, types).flatMap { name, type in type.map { Value.reads(of: $0, at: name) } ?? [] }
        var values = try ask(reads, in: database)[...]
        return try zip(names, zip(types, replies)).map { name, kind in
            guard let type = kind.0 else {
                return kind.1.text == "none"
                    ? .absent : .unsupported(reason: "the Redis port has no type \(kind.1.text)")
            }
            guard let value = Value(type, content: values.removeFirst(), expiry: values.removeFirst()) else {
                return .absent
            }
            if type == .hash, hasFieldTTLs, try anyFieldExpires(of: value, at: name, in: database) {
                return .unsupported(reason: "the Redis port has no TTLs for the fields of a hash")
            }
            return .value(value)
        }
    }

    private func anyFieldExpires(of hash: Value, at name: [UInt8], in database: Int) throws -> Bool {
        let fields = stride(from: 0, to: hash.words.count, by: 2).map { hash.words[$0] }
        let question = RedisKey.command("HPEXPIRETIME", name, "FIELDS", "\(fields.count)") + fields
        return try ask([question], in: database)[0].elements.contains { $0.integer ?? 0 > 0 }
    }

    /// Only WRONGTYPE is an expected error. Any other one must not make a key look absent.
    private func ask(_ commands: [Command], in database: Int) throws -> [Reply] {
        let replies = try connection.ask([command("SELECT", "\(database)")] + commands)
        for case .error(let text) in replies where !text.hasPrefix("WRONGTYPE") {
            throw CommandFailure("the temporary server replies \(text)")
        }
        return Array(replies.dropFirst())
    }
}
