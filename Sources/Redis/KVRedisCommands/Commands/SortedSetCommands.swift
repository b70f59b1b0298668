import KVRedisKeys

enum SortedSetCommands {
    private typealias Item = StoredCollection.Item

    /// What the two ends of a range refer to.
    enum Axis { case rank, score, name }

    /// The options of ZADD.
    private struct AddOptions {
        private(set) var nx = false
        private(set) var xx = false
        private(set) var gt = false
        private(set) var lt = false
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

    static func add(_ call: Call, increments: Bool) throws {
        call.interpreter.mayUpdateLock = true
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
        if changes > 0 { try call.store(set, after: options.increments ? .zincr : .zadd) }
        if options.increments { return reply(lastScore, to: call) }
        call.reply.integer(options.countsChanges ? changes : set.count - oldCount)
    }

    static func score(_ call: Call, many: Bool) throws {
        try call.budget.spend(call.count * WorkBudget.floatSteps)
        try CollectionCommands.look(call, in: .zset, many: many) { reply($0?.score, to: call) }
    }

    static func rank(_ call: Call, reversed: Bool) throws {
        var set = try call.collection(.zset)
        guard let position = try set.rank(of: call[2]) else { return call.reply.null() }
        call.reply.integer(reversed ? set.count - 1 - position : position)
    }

    static func count(_ call: Call, by axis: Axis) throws { call.reply.integer(try select(call, by: axis).range.count) }

    static func removeRange(_ call: Call, by axis: Axis) throws {
        let event: KeyEvent = axis == .rank ? .zremrangebyrank : axis == .score ? .zremrangebyscore : .zremrangebylex
        var (set, range) = try select(call, by: axis)
        try set.remove(range)
        if !range.isEmpty { try call.store(set, after: event) }
        call.reply.integer(range.count)
    }

    /// - Parameter fixedAxis: nil for ZRANGE, whose options choose the axis and the direction.
    static func range(_ call: Call, by fixedAxis: Axis?, reversed: Bool = false) throws {
        var axis = fixedAxis
        var isReversed = reversed
        var withScores = false
        var offset = 0
        var limit = -1
        var index = 4
        while index < call.count {
            switch call[index] {
            case "withscores": withScores = true
            case "rev" where fixedAxis == nil && !isReversed: isReversed = true
            case "byscore" where axis == nil: axis = .score
            case "bylex" where axis == nil: axis = .name
            case "limit" where index + 2 < call.count:
                offset = try call.integer(index + 1)
                limit = try call.integer(index + 2)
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
        let length = limit < 0 ? Int.max : limit
        let part =
            offset < 0
            ? 0..<0 : isReversed ? range.dropLast(offset).suffix(length) : range.dropFirst(offset).prefix(length)
        let inPairs = withScores && call.reply.resp3
        try reply(set, part, reversed: isReversed, withScores: withScores, inPairs: inPairs, to: call)
    }

    static func pop(_ call: Call, highest: Bool) throws {
        let count = try call.popCount()
        var set = try call.collection(.zset)
        let range = highest ? (0..<set.count).suffix(count ?? 1) : (0..<set.count).prefix(count ?? 1)
        try reply(set, range, reversed: highest, withScores: true, inPairs: count != nil && call.reply.resp3, to: call)
        try set.remove(range)
        if !range.isEmpty { try call.store(set, after: highest ? .zpopmax : .zpopmin) }
    }

    /// The command's sorted set, and the positions between the two arguments that follow the key.
    private static func select(
        _ call: Call,
        by axis: Axis,
        reversed: Bool = false
    ) throws -> (set: StoredCollection, range: Range<Int>) {
        if axis == .rank {
            let start = try call.integer(2)
            let stop = try call.integer(3)
            let set = try call.collection(.zset)
            let range = set.range(from: start, through: stop)
            return (set, reversed ? set.count - range.upperBound..<set.count - range.lowerBound : range)
        }
        func bound(_ text: Bytes) throws -> SortedSetBound {
            try axis == .score ? SortedSetBound(score: text) : SortedSetBound(name: text)
        }
        let lower = try bound(call[reversed ? 3 : 2])
        let upper = try bound(call[reversed ? 2 : 3])
        let set = try call.collection(.zset)
        return (set, try set.range(from: lower, to: upper))
    }

    private static func reply(_ score: Double?, to call: Call) {
        if let score { call.reply.double(score) } else { call.reply.null() }
    }

    private static func reply(
        _ set: StoredCollection,
        _ range: Range<Int>,
        reversed: Bool,
        withScores: Bool,
        inPairs: Bool,
        to call: Call
    ) throws {
        if withScores { try call.budget.spend(range.count * WorkBudget.floatSteps) }
        call.reply.array(withScores && !inPairs ? 2 * range.count : range.count)
        try call.list(set, range, reversed: reversed) { item in
            if inPairs { call.reply.array(2) }
            call.reply.bulk(item.name)
            if withScores { call.reply.double(item.score) }
        }
    }
}
