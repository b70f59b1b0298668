enum SortedSetCommands {
    private typealias Item = StoredCollection.Item

    /// What the two ends of a range refer to.
    enum Axis { case rank, score, name }

    /// The options of ZADD.
    private struct AddOptions {
        private(set) var (nx, xx, gt, lt) = (false, false, false, false)
        private(set) var countsChanges = false
        private(set) var increments: Bool
        /// The index of the first score among the arguments.
        private(set) var end = 2

        init(_ call: Call, increments: Bool) throws {
            self.increments = increments
            options: while end < call.count {
                switch call[end] {
                case "nx": nx = true
                case "xx": xx = true
                case "gt": gt = true
                case "lt": lt = true
                case "ch": countsChanges = true
                case "incr": self.increments = true
                default: break options
                }
                end += 1
            }
            guard end < call.count, (call.count - end) % 2 == 0 else { throw CommandError.syntax }
            if nx, xx { throw CommandError("ERR XX and NX options at the same time are not compatible") }
            if nx ? gt || lt : gt && lt {
                throw CommandError("ERR GT, LT, and/or NX options at the same time are not compatible")
            }
            if self.increments, call.count - end > 2 {
                throw CommandError("ERR INCR option supports a single increment-element pair")
            }
        }

        /// A member's next score, or nil if the options forbid the change.
        func score(given: Double, old: Double?) throws -> Double? {
            guard let old else { return xx ? nil : given }
            if nx { return nil }
            let score = increments ? old + given : given
            if score.isNaN { throw CommandError("ERR resulting score is not a number (NaN)") }
            return (gt && score <= old) || (lt && score >= old) ? nil : score
        }
    }

    /// One end of a range of scores or names, such as `(1.5`, `[a` or `+`.
    private struct Bound {
        private let isExclusive: Bool
        /// Negative, zero or positive for an item before, at or after the bound.
        private let order: (Item) -> Int

        init(_ text: Bytes, on axis: Axis) throws {
            isExclusive = text.first == UInt8(ascii: "(")
            let rest = Bytes(rebasing: text.dropFirst())
            if axis == .score {
                guard let score = FloatText(isExclusive ? rest : text)?.double(strict: false) else {
                    throw CommandError("ERR min or max is not a float")
                }
                order = { $0.score < score ? -1 : $0.score > score ? 1 : 0 }
            } else if isExclusive || text.first == UInt8(ascii: "[") {
                order = { $0.name.compare(rest) }
            } else if text.spells("-") || text.spells("+") {
                order = { _ in text.spells("-") ? 1 : -1 }
            } else {
                throw CommandError("ERR min or max not valid string range item")
            }
        }

        func isAbove(_ item: Item) -> Bool { isExclusive ? order(item) <= 0 : order(item) < 0 }
        func isBelow(_ item: Item) -> Bool { isExclusive ? order(item) >= 0 : order(item) > 0 }
    }

    static func add(_ call: Call, increments: Bool) throws {
        let options = try AddOptions(call, increments: increments)
        let given = try stride(from: options.end, to: call.count, by: 2).map { index in
            try call.budget.spend(WorkBudget.floatSteps + call[index].count)
            guard let score = FloatText(call[index])?.double() else { throw CommandError.notFloat }
            return Item(name: call[index + 1], score: score)
        }
        var set = try call.collection(.zset)
        let oldCount = set.count
        var changes = 0
        var lastScore: Double?
        for item in given {
            let old = try set.item(named: item.name)?.score
            lastScore = try options.score(given: item.score, old: old)
            guard let score = lastScore, score != old else { continue }
            try set.put(Item(name: item.name, score: score))
            changes += 1
        }
        if changes > 0 { try call.store(set) }
        if options.increments { return reply(lastScore, to: call) }
        call.reply.integer(options.countsChanges ? changes : set.count - oldCount)
    }

    static func score(_ call: Call, many: Bool) throws {
        try call.budget.spend(call.count * WorkBudget.floatSteps)
        try CollectionCommands.look(call, in: .zset, many: many) { reply($0?.score, to: call) }
    }

    static func rank(_ call: Call, reversed: Bool) throws {
        var set = try call.collection(.zset)
        guard let position = try set.position(of: call[2]) else { return call.reply.null() }
        call.reply.integer(reversed ? set.count - 1 - position : position)
    }

    static func count(_ call: Call, by axis: Axis) throws { call.reply.integer(try select(call, by: axis).range.count) }

    static func removeRange(_ call: Call, by axis: Axis) throws {
        var (set, range) = try select(call, by: axis)
        set.replace(range)
        if !range.isEmpty { try call.store(set) }
        call.reply.integer(range.count)
    }

    /// - Parameter fixedAxis: nil for ZRANGE, whose options choose the axis and the direction.
    static func range(_ call: Call, by fixedAxis: Axis?, reversed: Bool = false) throws {
        var (axis, isReversed, withScores) = (fixedAxis, reversed, false)
        var (offset, limit) = (0, -1)
        var index = 4
        while index < call.count {
            switch call[index] {
            case "withscores": withScores = true
            case "rev" where fixedAxis == nil && !isReversed: isReversed = true
            case "byscore" where axis == nil: axis = .score
            case "bylex" where axis == nil: axis = .name
            case "limit" where index + 2 < call.count:
                (offset, limit) = (try call.integer(index + 1), try call.integer(index + 2))
                index += 2
            default: throw CommandError.syntax
            }
            index += 1
        }
        if axis ?? .rank == .rank {
            guard limit == -1 else {
                throw CommandError(
                    "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX"
                )
            }
            offset = 0
        }
        if withScores, axis == .name {
            throw CommandError("ERR syntax error, WITHSCORES not supported in combination with BYLEX")
        }
        let (set, range) = try select(call, by: axis ?? .rank, reversed: isReversed)
        var items = set.items[range]
        if isReversed { items.reverse() }
        items = offset < 0 ? [] : items.dropFirst(offset).prefix(limit < 0 ? .max : limit)
        try reply(items, withScores: withScores, inPairs: withScores && call.reply.resp3, to: call)
    }

    static func pop(_ call: Call, highest: Bool) throws {
        let count = try call.popCount()
        var set = try call.collection(.zset)
        let range = highest ? set.items.indices.suffix(count ?? 1) : set.items.indices.prefix(count ?? 1)
        var items = set.items[range]
        if highest { items.reverse() }
        try reply(items, withScores: true, inPairs: count != nil && call.reply.resp3, to: call)
        set.replace(range)
        if !range.isEmpty { try call.store(set) }
    }

    /// The command's sorted set, and the positions between the two arguments that follow the key.
    private static func select(
        _ call: Call,
        by axis: Axis,
        reversed: Bool = false
    ) throws -> (set: StoredCollection, range: Range<Int>) {
        if axis == .rank {
            let (start, stop) = (try call.integer(2), try call.integer(3))
            let set = try call.collection(.zset)
            let range = set.range(from: start, through: stop)
            return (set, reversed ? set.count - range.upperBound..<set.count - range.lowerBound : range)
        }
        let (lower, upper) = (try Bound(call[reversed ? 3 : 2], on: axis), try Bound(call[reversed ? 2 : 3], on: axis))
        let set = try call.collection(.zset)
        return (set, set.items.drop(while: lower.isAbove).prefix { !upper.isBelow($0) }.indices)
    }

    private static func reply(_ score: Double?, to call: Call) {
        if let score { call.reply.double(score) } else { call.reply.null() }
    }

    private static func reply(_ items: ArraySlice<Item>, withScores: Bool, inPairs: Bool, to call: Call) throws {
        if withScores { try call.budget.spend(items.count * WorkBudget.floatSteps) }
        call.reply.array(withScores && !inPairs ? 2 * items.count : items.count)
        for item in items {
            if inPairs { call.reply.array(2) }
            call.reply.bulk(item.name)
            if withScores { call.reply.double(item.score) }
        }
    }
}
