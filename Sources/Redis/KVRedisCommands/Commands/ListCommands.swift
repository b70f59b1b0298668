import KVRedisKeys
internal import KVWire

enum ListCommands {
    enum End { case left, right }

    static func push(_ call: Call, _ end: End, creating: Bool = true) throws {
        var list = try call.collection(.list)
        guard creating || !list.isEmpty else { return call.reply.integer(0) }
        let items = call.arguments.dropFirst(2).map { StoredCollection.Item(name: $0) }
        try list.insert(end == .left ? items.reversed() : items, at: end == .left ? 0 : list.count)
        try call.store(list, after: end == .left ? .lpush : .rpush)
        call.reply.integer(list.count)
    }

    static func pop(_ call: Call, _ end: End) throws {
        guard call.count <= 3 else { throw call.arityError }
        let count = try call.popCount()
        var list = try call.collection(.list)
        if list.isEmpty { return count == nil ? call.reply.null() : call.reply.nullArray() }
        let range = end == .left ? (0..<list.count).prefix(count ?? 1) : (0..<list.count).suffix(count ?? 1)
        if count != nil { call.reply.array(range.count) }
        try call.list(list, range, reversed: end == .right) { call.reply.bulk($0.name) }
        try list.remove(range)
        if !range.isEmpty { try call.store(list, after: end == .left ? .lpop : .rpop) }
    }

    /// Each key of a waiting BLPOP has a watch of its own.
    private static let maxBlockingKeys = 128

    /// One attempt of BLPOP. The session does the waiting.
    static func tryPop(_ call: Call) throws {
        guard let timeout = FloatText(call[call.count - 1])?.double() else {
            throw CommandError("ERR timeout is not a float or out of range")
        }
        guard timeout >= 0 else { throw CommandError("ERR timeout is negative") }
        guard timeout * 1000 < Double(Int.max - call.now) else { throw CommandError("ERR timeout is out of range") }
        guard call.count - 2 <= maxBlockingKeys else { throw ExceededLimit(.blockingKeys, maxBlockingKeys) }
        for index in 1..<call.count - 1 {
            let key = call[index]
            var list = try call.collection(.list, at: key)
            if list.isEmpty { continue }
            call.reply.array(2)
            call.reply.bulk(key)
            try call.list(list, 0..<1) { call.reply.bulk($0.name) }
            try list.remove(0..<1)
            return try call.store(list, at: key, after: .lpop)
        }
        call.reply.nullArray()
    }

    static func get(_ call: Call) throws {
        let list = try call.collection(.list)
        if list.isEmpty { return call.reply.null() }
        let index = try call.integer(2)
        let range = list.range(from: index, through: index)
        if range.isEmpty { return call.reply.null() }
        try call.list(list, range) { call.reply.bulk($0.name) }
    }

    static func set(_ call: Call) throws {
        var list = try call.collection(.list)
        if list.isEmpty { throw CommandError.noSuchKey }
        let index = try call.integer(2)
        let range = list.range(from: index, through: index)
        if range.isEmpty { throw CommandError("ERR index out of range") }
        try list.replace(at: range.lowerBound, with: call[3])
        try call.store(list, after: .lset)
        call.reply.ok()
    }

    static func insert(_ call: Call) throws {
        guard call[2].spells("before") || call[2].spells("after") else { throw CommandError.syntax }
        var list = try call.collection(.list)
        guard let pivot = try ranks(of: call[3], in: list, limit: 1).first else {
            return call.reply.integer(list.isEmpty ? 0 : -1)
        }
        try list.insert([.init(name: call[4])], at: call[2].spells("after") ? pivot + 1 : pivot)
        try call.store(list, after: .linsert)
        call.reply.integer(list.count)
    }

    static func positions(_ call: Call) throws {
        let search = try ListSearch(call)
        let list = try call.collection(.list)
        let isReversed = search.rank < 0
        let range = isReversed ? (0..<list.count).suffix(search.maxLength) : (0..<list.count).prefix(search.maxLength)
        var position = isReversed ? list.count - 1 : 0
        var matchCount = 0
        var found: [Int] = []
        try list.visit(range, reversed: isReversed) { item in
            try call.budget.spend(2 + item.name.count / 64)
            if item.name.equals(call[2]) {
                matchCount += 1
                if matchCount >= abs(search.rank) { found.append(position) }
            }
            position += isReversed ? -1 : 1
            return found.count < search.count ?? 1
        }
        if search.count != nil { call.reply.array(found.count) } else if found.isEmpty { call.reply.null() }
        for position in found {
            call.reply.integer(position)
            guard call.reply.output.count <= call.replyLimit else { throw ExceededLimit(.reply) }
        }
    }

    static func range(_ call: Call) throws {
        let start = try call.integer(2)
        let stop = try call.integer(3)
        let list = try call.collection(.list)
        let range = list.range(from: start, through: stop)
        call.reply.array(range.count)
        try call.list(list, range) { call.reply.bulk($0.name) }
    }

    static func trim(_ call: Call) throws {
        let start = try call.integer(2)
        let stop = try call.integer(3)
        var list = try call.collection(.list)
        let kept = list.range(from: start, through: stop)
        call.reply.ok()
        // Rewrite an existing list even if nothing is trimmed, so that WATCH sees a change, as in Redis.
        if list.isEmpty { return }
        try list.remove(kept.upperBound..<list.count)
        try list.remove(0..<kept.lowerBound)
        try call.store(list, after: .ltrim)
    }

    static func remove(_ call: Call) throws {
        let count = try call.integer(2)
        var list = try call.collection(.list)
        let limit = count == 0 ? Int.max : Int(clamping: count.magnitude)
        let matches = try ranks(of: call[3], in: list, limit: limit, reversed: count < 0)
        call.reply.integer(try list.remove(at: matches))
        if !matches.isEmpty { try call.store(list, after: .lrem) }
    }

    /// The ranks of an element's first occurrences, or of its last ones.
    private static func ranks(
        of element: Bytes,
        in list: StoredCollection,
        limit: Int,
        reversed: Bool = false
    ) throws -> [Int] {
        var ranks = [Int]()
        var rank = reversed ? list.count - 1 : 0
        try list.visit(0..<list.count, reversed: reversed) { item in
            if item.name.equals(element) { ranks.append(rank) }
            rank += reversed ? -1 : 1
            return ranks.count < limit
        }
        return ranks
    }
}

/// The options of LPOS.
private struct ListSearch {
    /// The first match to return, from 1 on. A negative rank searches from the end.
    private(set) var rank = 1
    private(set) var count: Int?
    private(set) var maxLength = Int.max

    private static let zeroRank = CommandError(
        "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... "
            + "or use negative to start from the end of the list"
    )

    init(_ call: Call) throws {
        for index in stride(from: 3, to: call.count, by: 2) {
            guard index + 1 < call.count else { throw CommandError.syntax }
            switch call[index] {
            case "rank": rank = try call.negatableInteger(index + 1)
            case "count": count = try Self.limit(call[index + 1], named: "COUNT")
            case "maxlen": maxLength = try Self.limit(call[index + 1], named: "MAXLEN")
            default: throw CommandError.syntax
            }
            if rank == 0 { throw Self.zeroRank }
        }
    }

    private static func limit(_ text: Bytes, named name: String) throws -> Int {
        guard let limit = text.integer, limit >= 0 else { throw CommandError("ERR \(name) can't be negative") }
        return limit == 0 ? .max : limit
    }
}
