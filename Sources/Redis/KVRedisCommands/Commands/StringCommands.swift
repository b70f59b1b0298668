import KVRedisKeys

enum StringCommands {
    /// The options of SET, MSETEX and GETEX.
    private struct Options {
        enum Command { case set, msetex, getex }

        private(set) var nx = false
        private(set) var xx = false
        private(set) var get = false
        private(set) var keepTTL = false
        private(set) var persist = false
        /// The index of the value with which IFEQ or IFNE compares.
        private(set) var comparedIndex: Int?
        private(set) var ifNotEqual = false
        private(set) var expiry: (format: TimeFormat, index: Int)?

        init(_ call: Call, of command: Command, from start: Int) throws {
            let isSet = command != .getex
            var index = start
            while index < call.count {
                switch call[index] {
                case "nx" where isSet && !xx && comparedIndex == nil: nx = true
                case "xx" where isSet && !nx && comparedIndex == nil: xx = true
                case "ifeq" where command == .set, "ifne" where command == .set:
                    guard !nx, !xx, comparedIndex == nil, index + 1 < call.count else { throw CommandError.syntax }
                    ifNotEqual = call[index].spells("ifne")
                    index += 1
                    comparedIndex = index
                case "get" where command == .set: get = true
                case "keepttl" where isSet && expiry == nil: keepTTL = true
                case "persist" where !isSet && expiry == nil: persist = true
                case let option:
                    index += 1
                    guard let format = TimeFormat(option: option), format == expiry?.format ?? format,
                        !keepTTL, !persist, index < call.count
                    else { throw CommandError.syntax }
                    expiry = (format, index)
                }
                index += 1
            }
        }

        func deadline(for call: Call) throws -> Int64? { try expiry.map { try call.deadline($0.index, $0.format) } }
    }

    static func get(_ call: Call) throws { call.reply.bulk(try call.string()?.value) }
    static func length(_ call: Call) throws { call.reply.integer(try call.string()?.value.count ?? 0) }

    static func set(_ call: Call) throws {
        let options = try Options(call, of: .set, from: 3)
        let deadline = try options.deadline(for: call)
        let needsOld = options.nx || options.xx || options.keepTTL
        let needsString = options.get || options.comparedIndex != nil
        let old = needsString ? try call.string() : needsOld ? call.find(call.key) : nil
        var isRefused = old == nil ? options.xx : options.nx
        if let index = options.comparedIndex {
            isRefused = (old?.value.equals(call[index]) == true) == options.ifNotEqual
        }
        options.get ? call.reply.bulk(old?.value) : isRefused ? call.reply.null() : call.reply.ok()
        if isRefused { return }
        if let deadline, deadline <= call.now { return call.find(call.key) == nil ? () : call.delete(call.key) }
        try call.store(call[2], expiresAt: options.keepTTL ? old?.expiresAt : deadline)
        if deadline != nil { call.note(.expire) }
    }

    static func setExpiring(_ call: Call, _ format: TimeFormat) throws {
        try call.store(call[3], expiresAt: call.deadline(2, format))
        call.note(.expire)
        call.reply.ok()
    }

    static func getAndSet(_ call: Call) throws {
        try get(call)
        try call.store(call[2], expiresAt: nil)
    }

    static func getAndDelete(_ call: Call) throws {
        guard let old = try call.string() else { return call.reply.null() }
        call.delete(call.key)
        call.reply.bulk(old.value)
    }

    /// Deletes a string that equals `value`, or one that differs from it.
    static func delete(_ call: Call, comparingWith value: Bytes, ifEqual: Bool = true) throws {
        guard try call.string()?.value.equals(value) == ifEqual else { return call.reply.integer(0) }
        call.delete(call.key)
        call.reply.integer(1)
    }

    /// DELEX of Redis 8.4, without its conditions on digests.
    static func deleteOnCondition(_ call: Call) throws {
        if call.count == 2 { return KeyCommands.delete(call) }
        guard call.count == 4 else { throw call.arityError }
        guard call[2].spells("ifeq") || call[2].spells("ifne") else {
            let code = call[2].spells("ifdeq") || call[2].spells("ifdne") ? "LIMIT" : "ERR"
            throw CommandError("\(code) Invalid condition. ShardKV supports only IFEQ and IFNE")
        }
        try delete(call, comparingWith: call[3], ifEqual: call[2].spells("ifeq"))
    }

    static func getAndExpire(_ call: Call) throws {
        let options = try Options(call, of: .getex, from: 2)
        guard let old = try call.string() else { return call.reply.null() }
        if let deadline = try options.deadline(for: call) {
            KeyCommands.expireKey(of: call, at: deadline, allowsSlack: options.expiry?.format.isRelative == true)
        }
        if options.persist, old.expiresAt != 0 { KeyCommands.persistKey(of: call) }
        call.reply.bulk(old.value)
    }

    static func getMany(_ call: Call) throws {
        call.reply.array(call.count - 1)
        for key in call.arguments.dropFirst() {
            let value = call.find(key).map { ValueType.split($0.value) }
            try call.replyWithinLimit(value?.type == .string ? value?.content : nil)
        }
    }

    static func setMany(_ call: Call, overwriting: Bool) throws {
        guard call.count % 2 == 1 else { throw call.arityError }
        let keys = stride(from: 1, to: call.count, by: 2)
        if !overwriting, keys.contains(where: { call.find(call[$0]) != nil }) { return call.reply.integer(0) }
        for index in keys { try call.checkSize(of: call[index + 1]) }
        for index in keys { try call.store(call[index + 1], at: call[index], expiresAt: nil) }
        overwriting ? call.reply.ok() : call.reply.integer(1)
    }

    static func setManyExpiring(_ call: Call) throws {
        guard let count = call[1].integer, (1...Int(Int32.max)).contains(count) else {
            throw CommandError("ERR invalid numkeys value or out of range")
        }
        guard 2 + 2 * count <= call.count else { throw CommandError.syntax }
        let options = try Options(call, of: .msetex, from: 2 + 2 * count)
        let deadline = try options.deadline(for: call)
        let keys = call.info.keyIndices(in: call.arguments)
        if options.nx || options.xx, keys.contains(where: { (call.find(call[$0]) != nil) == options.nx }) {
            return call.reply.integer(0)
        }
        for index in keys { try call.checkSize(of: call[index + 1]) }
        for index in keys {
            let key = call[index]
            if let deadline, deadline <= call.now {
                if call.find(key) != nil { call.delete(key) }
                continue
            }
            try call.store(call[index + 1], at: key, expiresAt: options.keepTTL ? call.find(key)?.expiresAt : deadline)
            if deadline != nil { call.keyspace.note(.expire, of: key) }
        }
        call.reply.integer(1)
    }

    static func increment(_ call: Call, by amount: Int) throws {
        let old = try call.string()
        guard let number = old == nil ? 0 : old?.value.integer else { throw CommandError.notInteger }
        guard case (let sum, false) = number.addingReportingOverflow(amount) else { throw CommandError.overflow }
        try sum.withDecimal { try call.store($0, expiresAt: old?.expiresAt, as: .incrby) }
        call.reply.integer(sum)
    }

    static func decrement(_ call: Call) throws {
        let amount = try call.integer(2)
        guard amount != .min else { throw CommandError("ERR decrement would overflow") }
        try increment(call, by: -amount)
    }

    static func incrementByFloat(_ call: Call) throws {
        let old = try call.string()
        guard let number = FloatText(longDouble: old?.value ?? Bytes(literal: "0")),
            let amount = FloatText(longDouble: call[2])
        else { throw CommandError.notFloat }
        let sum = try number.adding(amount, within: call.budget)
        try sum.withUnsafeBytes { try call.store($0, expiresAt: old?.expiresAt, as: .incrbyfloat) }
        call.reply.bulk(sum)
    }

    static func getRange(_ call: Call) throws {
        let start = try call.integer(2)
        let stop = try call.integer(3)
        let value = try call.string()?.value ?? .empty
        // Unlike LRANGE, GETRANGE clamps a `stop` index that lies before the start of the string to 0.
        func position(_ index: Int) -> Int { index < 0 ? max(value.count + index, 0) : index }
        let first = position(start)
        let last = min(position(stop), value.count - 1)
        let isEmpty = first > last || (start < 0 && stop < start)
        call.reply.bulk(isEmpty ? Bytes.empty : value.part(first..<last + 1))
    }

    static func append(_ call: Call) throws {
        let old = try call.string()
        try overwrite(old, from: old?.value.count ?? 0, with: call[2], as: .append, call)
    }

    static func setRange(_ call: Call) throws {
        let offset = try call.integer(2)
        guard offset >= 0 else { throw CommandError("ERR offset is out of range") }
        if call[3].isEmpty { return try length(call) }
        try overwrite(call.string(), from: offset, with: call[3], as: .setrange, call)
    }

    private static func overwrite(
        _ old: KeyspaceRecord?,
        from offset: Int,
        with patch: Bytes,
        as event: KeyEvent,
        _ call: Call
    ) throws {
        // Redis has this limit too, so it fails only the command.
        guard offset <= (512 << 20) - patch.count else {
            throw CommandError("ERR string exceeds maximum allowed size (proto-max-bulk-len)")
        }
        guard offset <= call.keyspace.maxValueBytes - patch.count else { throw call.longString }
        let size = max(old?.value.count ?? 0, offset + patch.count)
        try call.budget.spend(size / 16)
        try withUnsafeTemporaryAllocation(byteCount: size, alignment: 1) { value in
            value.initializeMemory(as: UInt8.self, repeating: 0)
            value.copyMemory(from: old?.value ?? .empty)
            UnsafeMutableRawBufferPointer(rebasing: value[offset...]).copyMemory(from: patch)
            try call.store(Bytes(value), expiresAt: old?.expiresAt, as: event)
        }
        call.reply.integer(size)
    }
}

extension Call {
    fileprivate var longString: ExceededLimit { ExceededLimit(.value, keyspace.maxValueBytes) }

    /// The string at the command's key.
    fileprivate func string() throws -> KeyspaceRecord? {
        guard var record = find(key) else { return nil }
        guard case (.string, let content) = ValueType.split(record.value) else { throw CommandError.wrongType }
        record.value = content
        return record
    }

    fileprivate func deadline(_ index: Int, _ format: TimeFormat) throws -> Int64 {
        let amount = try integer(index)
        guard amount > 0 else { throw invalidExpiry }
        return try format.deadline(amount, for: self)
    }

    fileprivate func checkSize(of string: Bytes) throws {
        let size = string.count + (ValueType.hasMagic(string) ? ValueType.headerBytes : 0)
        guard size <= keyspace.maxValueBytes else { throw longString }
    }

    fileprivate func store(_ string: Bytes, at otherKey: Bytes? = nil, expiresAt: Int64?, as event: KeyEvent = .set)
        throws
    {
        try checkSize(of: string)
        func set(_ value: Bytes) {
            keyspace.set(otherKey ?? key, in: .key, to: value, expiresAt: expiresAt ?? 0)
            keyspace.note(event, of: otherKey ?? key)
        }
        guard ValueType.hasMagic(string) else { return set(string) }
        ValueType.string.withValue(contentBytes: string.count, fill: { $0.write(string) }, set)
    }
}
