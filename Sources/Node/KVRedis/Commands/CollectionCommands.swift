/// The commands that several types of collections share.
enum CollectionCommands {
    static func count(_ call: Call, _ type: ValueType) throws { call.reply.integer(try call.collection(type).count) }

    /// Looks up each item that the arguments name, and calls `reply` with the item, or with nil if it is missing.
    /// - Parameter many: whether to wrap the replies in an array, even for one name.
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
        let positions = try call.arguments.dropFirst(2).compactMap { try collection.position(of: $0) }
        call.reply.integer(collection.remove(at: positions))
        if !positions.isEmpty { try call.store(collection) }
    }

    /// Returns all matches in one page, as Redis does for its small collections.
    static func scan(_ call: Call, _ type: ValueType) throws {
        guard call[2].isEmpty || call[2].integer != nil || UInt64(call.excerpt(2)) != nil else {
            throw CommandError("ERR invalid cursor")
        }
        var items = try call.collection(type).items
        if !items.isEmpty, let pattern = try scanPattern(call) {
            guard let glob = Glob(pattern) else { throw Glob.tooLong }
            let bytes = items.reduce(0) { $0 + $1.name.count }
            try call.budget.spend(64 * pattern.count + bytes * (1 + pattern.count / 256))
            items.removeAll { !glob.matches($0.name) }
        }
        if type == .zset { try call.budget.spend(items.count * WorkBudget.floatSteps) }
        call.reply.array(2)
        call.reply.bulk("0")
        call.reply.array(type == .set ? items.count : 2 * items.count)
        for item in items {
            call.reply.bulk(item.name)
            if type == .hash { call.reply.bulk(item.value) }
            if type == .zset { call.reply.bulk(scanText(of: item.score)) }
        }
    }

    /// Unlike its other commands, Redis' ZSCAN prints large whole numbers without an exponent.
    private static func scanText(of score: Double) -> String {
        score.magnitude <= 0x1p62 && score == score.rounded() ? String(Int(score)) : score.redisText
    }

    private static func scanPattern(_ call: Call) throws -> Bytes? {
        var pattern: Bytes?
        for index in stride(from: 3, to: call.count, by: 2) {
            guard index + 1 < call.count else { throw CommandError.syntax }
            switch call[index] {
            case "match": pattern = call[index + 1]
            case "count" where try call.integer(index + 1) > 0: break
            default: throw CommandError.syntax
            }
        }
        return pattern
    }
}
