import KVRedisKeys
internal import KVWire

/// The error reply of a command. For a limit that Redis lacks, throw `ExceededLimit` instead.
struct CommandError: Error {
    let text: String

    init(_ text: String) { self.text = text }

    static let syntax = Self("ERR syntax error")
    static let wrongType = Self("WRONGTYPE Operation against a key holding the wrong kind of value")
    static let notInteger = Self("ERR value is not an integer or out of range")
    static let notFloat = Self("ERR value is not a valid float")
    static let overflow = Self("ERR increment or decrement would overflow")
    static let noSuchKey = Self("ERR no such key")
}

/// The execution context of one command, whose arity and keys have been checked.
///
/// A command must not throw after its first write to the keyspace, and only an `ExceededLimit` after it has changed a
/// large collection. It may throw after it has begun its reply, which is then replaced.
struct Call {
    let info: CommandInfo
    let arguments: Arguments
    let keyspace: any Keyspace
    let reply: ReplyWriter
    /// The size that the reply's buffer must not exceed, in bytes.
    let replyLimit: Int
    let interpreter: Interpreter

    var count: Int { arguments.count }
    var key: Bytes { arguments[1] }
    var now: Int { Int(keyspace.now) }
    /// The time that TIME reports. Unlike `now`, it advances during a Run, because rate limiters use it as a request's
    /// unique id.
    var nowMicroseconds: Int {
        let wall = interpreter.clocks.wallMicroseconds()
        return wall == 0 ? now * 1000 : wall
    }
    var budget: WorkBudget { interpreter.budget }
    var arityError: CommandError { CommandError(info.arityError) }
    var invalidExpiry: CommandError { CommandError("ERR invalid expire time in '\(info.name)' command") }

    subscript(index: Int) -> Bytes { arguments[index] }

    func integer(_ index: Int) throws -> Int {
        guard let value = arguments[index].integer else { throw CommandError.notInteger }
        return value
    }

    /// An integer whose sign has a meaning of its own, so that its magnitude must be an `Int` too.
    func negatableInteger(_ index: Int) throws -> Int {
        let value = try integer(index)
        guard value != .min else {
            throw CommandError("ERR value is out of range, value must between \(-Int.max) and \(Int.max)")
        }
        return value
    }

    /// The optional count of LPOP, SPOP and ZPOPMIN.
    func popCount() throws -> Int? {
        guard count > 2 else { return nil }
        guard count == 3 else { throw CommandError.syntax }
        guard let value = arguments[2].integer, value >= 0 else {
            throw CommandError("ERR value is out of range, must be positive")
        }
        return value
    }

    /// The start of an argument, for an error message.
    func excerpt(_ index: Int) -> String { String(decoding: arguments[index].prefix(128), as: UTF8.self) }

    /// Writes a bulk string, or throws if the reply would exceed `replyLimit`. Commands such as MGET need this check,
    /// because they can return the same value many times.
    func replyWithinLimit(_ value: Bytes?) throws {
        guard reply.output.count + (value?.count ?? 0) <= replyLimit else { throw ExceededLimit(.reply) }
        reply.bulk(value)
    }

    func find(_ key: Bytes) -> KeyspaceRecord? {
        let record = keyspace.find(key, in: .key)
        if info.writes { return record }
        if record == nil { interpreter.lookups.misses += 1 } else { interpreter.lookups.hits += 1 }
        return record
    }

    /// Deletes a key that has a value.
    func delete(_ key: Bytes) {
        keyspace.delete(key, in: .key)
        keyspace.note(.del, of: key)
    }

    /// Tells subscribers what the command has done to its key.
    func note(_ event: KeyEvent) { keyspace.note(event, of: key) }

    /// The collection at the command's key, which is empty if the key has no value.
    func collection(_ type: ValueType) throws -> StoredCollection { try collection(type, at: key) }

    func collection(_ type: ValueType, at key: Bytes) throws -> StoredCollection {
        let record = find(key)
        if let record, record.value.count == TreeID.headBytes, let large = try collection(type, at: key, head: record) {
            return StoredCollection(large, key: key, head: record, budget: budget)
        }
        return try StoredCollection(type, key: key, record: record, budget: budget)
    }

    /// Returns nil unless the record is the head of a large collection of this type.
    @inline(never)
    func collection(_ type: ValueType, at key: Bytes, head: KeyspaceRecord) throws -> LargeCollection? {
        guard let id = TreeID(head: head.value), ValueType.split(head.value).type == type else { return nil }
        return try interpreter.pages(in: keyspace).collection(id, of: type, at: key)
    }

    /// Writes a collection back, or deletes its key if it is empty.
    func store(_ collection: StoredCollection) throws { try collection.store(in: keyspace, by: interpreter) }

    /// Stores the collection of the command's key, and tells subscribers how it has changed.
    func store(_ collection: StoredCollection, after event: KeyEvent) throws {
        try store(collection, at: key, after: event)
    }

    func store(_ collection: StoredCollection, at key: Bytes, after event: KeyEvent) throws {
        try store(collection)
        keyspace.note(event, of: key)
        if collection.isEmpty { keyspace.note(.del, of: key) }
    }

    /// Calls `write` for the items with these ranks, or for all. It stops with an error once the reply is too large.
    @inline(__always)
    func list(
        _ collection: StoredCollection,
        _ range: Range<Int>? = nil,
        reversed: Bool = false,
        _ write: (StoredCollection.Item) -> Void
    ) throws {
        let isLarge = collection.large != nil
        try collection.visit(range ?? 0..<collection.count, reversed: reversed) { item in
            write(item)
            guard !isLarge || reply.output.count <= replyLimit else { throw ExceededLimit(.reply) }
            return true
        }
    }
}
