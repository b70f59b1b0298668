enum ListCommands {
    enum End { case left, right }

    static func push(_ call: Call, _ end: End, creating: Bool = true) throws {
        var list = try call.collection(.list)
        guard creating || !list.isEmpty else { return call.reply.integer(0) }
        let items = call.arguments.dropFirst(2).map { StoredCollection.Item(name: $0) }
        end == .left ? list.replace(0..<0, with: items.reversed()) : list.replace(list.count..<list.count, with: items)
        try call.store(list)
        call.reply.integer(list.count)
    }

    static func pop(_ call: Call, _ end: End) throws {
        guard call.count <= 3 else { throw call.arityError }
        let count = try call.popCount()
        var list = try call.collection(.list)
        if list.isEmpty { return count == nil ? call.reply.null() : call.reply.nullArray() }
        let positions: [Int] =
            end == .left
            ? Array(list.items.indices.prefix(count ?? 1)) : list.items.indices.suffix(count ?? 1).reversed()
        if count != nil { call.reply.array(positions.count) }
        for position in positions { call.reply.bulk(list.items[position].name) }
        if list.remove(at: positions) > 0 { try call.store(list) }
    }

    /// One attempt of BLPOP. The session does the waiting.
    static func tryPop(_ call: Call) throws {
        guard let timeout = FloatText(call[call.count - 1])?.double() else {
            throw CommandError("ERR timeout is not a float or out of range")
        }
        guard timeout >= 0 else { throw CommandError("ERR timeout is negative") }
        guard timeout * 1000 < Double(Int.max - call.now) else { throw CommandError("ERR timeout is out of range") }
        guard call.count == 3 else { throw ExceededLimit(.blockingKeys) }
        var list = try call.collection(.list)
        guard let first = list.items.first else { return call.reply.nullArray() }
        list.replace(0..<1)
        try call.store(list)
        call.reply.array(2)
        call.reply.bulk(call.key)
        call.reply.bulk(first.name)
    }

    static func get(_ call: Call) throws {
        let list = try call.collection(.list)
        if list.isEmpty { return call.reply.null() }
        let index = try call.integer(2)
        call.reply.bulk(list.items[list.range(from: index, through: index)].first?.name)
    }

    static func set(_ call: Call) throws {
        var list = try call.collection(.list)
        if list.isEmpty { throw CommandError.noSuchKey }
        let index = try call.integer(2)
        let range = list.range(from: index, through: index)
        if range.isEmpty { throw CommandError("ERR index out of range") }
        list.replace(range, with: [.init(name: call[3])])
        try call.store(list)
        call.reply.ok()
    }

    static func insert(_ call: Call) throws {
        guard call[2].spells("before") || call[2].spells("after") else { throw CommandError.syntax }
        var list = try call.collection(.list)
        guard let pivot = try list.position(of: call[3]) else { return call.reply.integer(list.isEmpty ? 0 : -1) }
        let position = call[2].spells("after") ? pivot + 1 : pivot
        list.replace(position..<position, with: [.init(name: call[4])])
        try call.store(list)
        call.reply.integer(list.count)
    }

    static func range(_ call: Call) throws {
        let (start, stop) = (try call.integer(2), try call.integer(3))
        let list = try call.collection(.list)
        let items = list.items[list.range(from: start, through: stop)]
        call.reply.array(items.count)
        for item in items { call.reply.bulk(item.name) }
    }

    static func trim(_ call: Call) throws {
        let (start, stop) = (try call.integer(2), try call.integer(3))
        var list = try call.collection(.list)
        let kept = list.range(from: start, through: stop)
        call.reply.ok()
        // Rewrite an existing list even if nothing is trimmed, so that WATCH sees a change, as in Redis.
        if list.isEmpty { return }
        list.replace(list.items.indices, with: Array(list.items[kept]))
        try call.store(list)
    }

    static func remove(_ call: Call) throws {
        let count = try call.integer(2)
        var list = try call.collection(.list)
        let matches = list.items.indices.filter { list.items[$0].name.equals(call[3]) }
        let limit = count == 0 ? Int.max : Int(clamping: count.magnitude)
        call.reply.integer(list.remove(at: count < 0 ? matches.suffix(limit) : matches.prefix(limit)))
        if !matches.isEmpty { try call.store(list) }
    }
}
