import KVRedisKeys

/// The commands that several types of collections share.
enum CollectionCommands {
    static func count(_ call: Call, _ type: ValueType) throws { call.reply.integer(try call.collection(type).count) }

    /// Looks up each item that the arguments name, and calls `reply` with the item, or with nil if it is missing.
    /// - Parameter many: whether to wrap the replies in an array, even for one name.
    @inline(__always)
    static func look(
        _ call: Call,
        in type: ValueType,
        many: Bool = false,
        reply: (StoredCollection.Item?) throws -> Void
    ) throws {
        var collection = try call.collection(type)
        if many { call.reply.array(call.count - 2) }
        for name in call.arguments.dropFirst(2) { try reply(collection.item(named: name)) }
    }

    static func contains(_ call: Call, _ type: ValueType, many: Bool = false) throws {
        try look(call, in: type, many: many) { call.reply.integer($0 == nil ? 0 : 1) }
    }

    static func remove(_ call: Call, _ type: ValueType) throws {
        var collection = try call.collection(type)
        let ranks = try call.arguments.dropFirst(2).compactMap { try collection.rank(of: $0) }
        call.reply.integer(try collection.remove(at: ranks))
        if !ranks.isEmpty { try call.store(collection, after: type == .hash ? .hdel : type == .set ? .srem : .zrem) }
    }

    /// A small collection comes in one page, as in Redis. The cursor of a large one is the hash of the next name, so
    /// it stays valid through all changes, and at every node.
    static func scan(_ call: Call, _ type: ValueType) throws {
        guard
            let cursor = call[2].isEmpty
                ? 0 : call[2].integer.map(UInt64.init(truncatingIfNeeded:)) ?? UInt64(call.excerpt(2))
        else { throw CommandError("ERR invalid cursor") }
        let collection = try call.collection(type)
        let options = collection.isEmpty ? ScanOptions() : try ScanOptions(call)
        var items = collection.items
        var next = UInt64(0)
        if let large = collection.large {
            let maxBytes = call.keyspace.maxValueBytes / 8
            (items, next) = try large.scan(from: cursor, maxEntries: options.count, maxBytes: maxBytes)
        }
        if let pattern = options.pattern {
            guard let glob = Glob(pattern) else { throw Glob.tooLong }
            let bytes = items.reduce(0) { $0 + $1.name.count }
            try call.budget.spend(64 * pattern.count + bytes * (1 + pattern.count / 256))
            items.removeAll { !glob.matches($0.name) }
        }
        if type == .zset { try call.budget.spend(items.count * WorkBudget.floatSteps) }
        call.reply.array(2)
        call.reply.bulk(String(next))
        call.reply.array(type == .set ? items.count : 2 * items.count)
        for item in items {
            try call.replyWithinLimit(item.name)
            if type == .hash { try call.replyWithinLimit(item.value) }
            if type == .zset { call.reply.bulk(scanText(of: item.score)) }
        }
    }

    /// Unlike its other commands, Redis' ZSCAN prints large whole numbers without an exponent.
    private static func scanText(of score: Double) -> String {
        score.magnitude <= 0x1p62 && score == score.rounded() ? String(Int(score)) : score.redisText
    }
}

/// The options of HSCAN, SSCAN and ZSCAN.
private struct ScanOptions {
    private(set) var pattern: Bytes?
    private(set) var count = 10

    init() {}

    init(_ call: Call) throws {
        for index in stride(from: 3, to: call.count, by: 2) {
            guard index + 1 < call.count else { throw CommandError.syntax }
            switch call[index] {
            case "match": pattern = call[index + 1]
            case "count" where try call.integer(index + 1) > 0: count = min(try call.integer(index + 1), 10_000)
            default: throw CommandError.syntax
            }
        }
    }
}
