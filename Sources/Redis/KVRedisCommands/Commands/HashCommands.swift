import KVRedisKeys

enum HashCommands {
    static func get(_ call: Call, many: Bool) throws {
        try CollectionCommands.look(call, in: .hash, many: many) { try call.replyWithinLimit($0?.value) }
    }

    static func getAndDelete(_ call: Call) throws {
        guard call[2].spells("fields") else { throw CommandError.syntax }
        guard try call.integer(3) == call.count - 4 else {
            throw CommandError("ERR numfields should be greater than 0 and match the provided number of fields")
        }
        var hash = try call.collection(.hash)
        var ranks = Set<Int>()
        call.reply.array(call.count - 4)
        for field in call.arguments.dropFirst(4) {
            let isFirstMention = try hash.rank(of: field).map { ranks.insert($0).inserted } ?? false
            try call.replyWithinLimit(isFirstMention ? hash.item(named: field)?.value : nil)
        }
        if ranks.isEmpty { return }
        try hash.remove(at: Array(ranks))
        try call.store(hash, after: .hdel)
    }

    static func valueLength(_ call: Call) throws {
        try CollectionCommands.look(call, in: .hash) { call.reply.integer($0?.value.count ?? 0) }
    }

    static func list(_ call: Call, fields: Bool, values: Bool) throws {
        let hash = try call.collection(.hash)
        fields && values ? call.reply.map(hash.count) : call.reply.array(hash.count)
        try call.list(hash) { item in
            if fields { call.reply.bulk(item.name) }
            if values { call.reply.bulk(item.value) }
        }
    }

    static func set(_ call: Call, countingNewFields: Bool) throws {
        guard call.count % 2 == 0 else { throw call.arityError }
        var hash = try call.collection(.hash)
        let oldCount = hash.count
        for index in stride(from: 2, to: call.count, by: 2) {
            try hash.put(.init(name: call[index], value: call[index + 1]))
        }
        try call.store(hash, after: .hset)
        countingNewFields ? call.reply.integer(hash.count - oldCount) : call.reply.ok()
    }

    static func setIfAbsent(_ call: Call) throws {
        var hash = try call.collection(.hash)
        guard try hash.rank(of: call[2]) == nil else { return call.reply.integer(0) }
        try store(call[3], in: &hash, as: .hset, call)
        call.reply.integer(1)
    }

    static func increment(_ call: Call) throws {
        call.interpreter.mayUpdateLock = true
        let amount = try call.integer(3)
        var hash = try call.collection(.hash)
        guard let number = try number(in: &hash, call).integer else {
            throw CommandError("ERR hash value is not an integer")
        }
        guard case (let sum, false) = number.addingReportingOverflow(amount) else { throw CommandError.overflow }
        try sum.withDecimal { try store($0, in: &hash, as: .hincrby, call) }
        call.reply.integer(sum)
    }

    static func incrementByFloat(_ call: Call) throws {
        guard let amount = FloatText(longDouble: call[3]) else { throw CommandError.notFloat }
        if amount.double()?.isInfinite == true { throw CommandError("ERR value is NaN or Infinity") }
        var hash = try call.collection(.hash)
        guard let number = FloatText(longDouble: try number(in: &hash, call)) else {
            throw CommandError("ERR hash value is not a float")
        }
        let sum = try number.adding(amount, within: call.budget)
        try sum.withUnsafeBytes { try store($0, in: &hash, as: .hincrbyfloat, call) }
        call.reply.bulk(sum)
    }

    /// The value of the command's field, where a missing field counts as 0.
    private static func number(in hash: inout StoredCollection, _ call: Call) throws -> Bytes {
        try hash.item(named: call[2])?.value ?? Bytes(literal: "0")
    }

    private static func store(_ value: Bytes, in hash: inout StoredCollection, as event: KeyEvent, _ call: Call) throws
    {
        try hash.put(.init(name: call[2], value: value))
        try call.store(hash, after: event)
    }
}
