internal import KVShardMap

/// SRANDMEMBER, HRANDFIELD and ZRANDMEMBER. A positive count asks for distinct items, and a negative one for exactly so
/// many, which may repeat.
enum RandomItems {
    static func reply(to call: Call, from type: ValueType) throws {
        let count = try count(in: call, for: type)
        let withValues = call.count == 4
        let collection = try call.collection(type)
        if collection.isEmpty { return count == nil ? call.reply.null() : call.reply.array(0) }
        let ranges = try draw(count ?? 1, below: collection.count, for: call)
        let total = ranges.reduce(0) { $0 + $1.count }
        if withValues, type == .zset { try call.budget.spend(total * WorkBudget.floatSteps) }
        if count != nil { call.reply.array(withValues && !call.reply.resp3 ? 2 * total : total) }
        for range in ranges {
            try collection.visit(range) { item in
                if withValues, call.reply.resp3 { call.reply.array(2) }
                try call.replyWithinLimit(item.name)
                if withValues, type == .hash { try call.replyWithinLimit(item.value) }
                if withValues, type == .zset { call.reply.double(item.score) }
                return true
            }
        }
    }

    /// Checks the arguments after the key, and returns the count if there is one.
    private static func count(in call: Call, for type: ValueType) throws -> Int? {
        if call.count == 2 { return nil }
        if type == .set, call.count > 3 { throw CommandError.syntax }
        let count = try call.negatableInteger(2)
        if call.count == 3 { return count }
        let option: StaticString = type == .hash ? "withvalues" : "withscores"
        guard call.count == 4, call[3].spells(option) else { throw CommandError.syntax }
        guard abs(count) <= Int.max / 2 else { throw CommandError("ERR value is out of range") }
        return count
    }

    /// Chooses the ranks of the items.
    private static func draw(_ count: Int, below end: Int, for call: Call) throws -> [Range<Int>] {
        if count >= end { return [0..<end] }
        guard abs(count) <= Int32.max else { throw ExceededLimit(.reply) }
        try call.budget.spend(abs(count) * 4 * WorkBudget.hashSteps)
        var generator = SeededRandom(seed: call.interpreter.nextSeed(at: call.nowMicroseconds))
        // A Fisher-Yates shuffle that stops early, and stores only the ranks that have moved.
        var moved: [Int: Int] = [:]
        return (0..<abs(count)).map { step in
            let place = Int.random(in: (count < 0 ? 0 : step)..<end, using: &generator)
            let rank = moved[place] ?? place
            if count > 0 { moved[place] = moved[step] ?? step }
            return rank..<rank + 1
        }
    }
}
