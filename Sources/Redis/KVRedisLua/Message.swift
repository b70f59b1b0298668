import KVRedisCommands
import KVWire

/// The kinds of messages between a server and a script worker. A message consists of its length, its kind, and the
/// fields listed here.
enum MessageKind: Int {
    /// Asks the worker to compile a script. Field: the source.
    case compile
    /// Asks the worker to run a script. Fields: the SHA-1, flags for RESP3, read-only and key events, the script's
    /// start time, the keyspace's time and version, the size limit of values, the sizes of `TreeShape`, KEYS, ARGV, and
    /// the fields of `record` for some of the keys.
    case run
    /// The server's answer to `needSource`. Field: the script's source.
    case source
    /// The server's answer to `needRecord`. Fields: the key, whether it is writable, whether it exists, and if so its
    /// value, expiry and version.
    case record
    /// The server's refusal of `needRecord`. Field: the reason, a `KeyObstacle`.
    case obstacle
    /// The server's answer to `needTreeRecord`. Fields: whether it exists, and if so its value, expiry and version.
    /// It is followed by the names and records of other pages that the worker will probably need.
    case treeRecord

    /// The worker's first message. Fields: its private memory in bytes, and why it could not enter its sandbox, which
    /// is empty on success.
    case started
    case needSource
    /// Asks the server for a record. Fields: the key, and whether the script wants to write it.
    case needRecord
    /// Asks the server for the root or a page of a large collection. Fields: the record's name, and those of any
    /// other pages of that collection which the worker expects to need.
    case needTreeRecord
    /// The worker's result. Fields: the reply in RESP, and then any number of `Change`s.
    case result
    /// Replaces `result` if a command of the script has exceeded a limit. Fields: the limit's kind and its value.
    case limit

    /// Asks the server whether the script may publish on a channel, and who listens. Field: the channel.
    case needSubscribers
    /// The server's answer to `needSubscribers`, unless it is `obstacle`. Field: their number.
    case subscribers
}

/// Why an exchange of messages ended without a result.
enum ExchangeFailure: Error {
    /// The other process had exited before it got the message.
    case absent
    case exited
    case timedOut
    case tooLarge
    /// A message is malformed, or asks for something that its sender may not do.
    case violation
}

/// One write of a script.
struct Change {
    enum Kind: Int { case set, expire, delete, publish, setTreeRecord, deleteTreeRecord, event }

    var kind: Kind
    /// A key, a channel, or a name in `RecordSpace.tree`.
    var key: Bytes
    /// A record's value, a message, or the name of a `KeyEvent`.
    var value = Bytes.empty
    var expiresAt: Int64 = 0
}

/// Appends fields to a message. A number takes eight bytes, and a string or a list follows its length.
struct MessageWriter {
    let output: OutputBuffer

    func add(_ number: Int) {
        output.reserve(8).storeBytes(of: number, as: Int.self)
        output.commit(8)
    }

    func add(_ flag: Bool) { add(flag ? 1 : 0) }

    func add(_ bytes: Bytes) {
        add(bytes.count)
        output.append(bytes)
    }

    func add(_ list: Arguments) {
        add(list.count)
        for item in list { add(item) }
    }

    func add(_ record: KeyspaceRecord?) {
        add(record != nil)
        guard let record else { return }
        add(record.value)
        add(Int(record.expiresAt))
        add(Int(truncatingIfNeeded: record.version))
    }

    func add(_ change: Change) {
        add(change.kind.rawValue)
        add(change.key)
        add(change.value)
        add(Int(change.expiresAt))
    }
}

/// Reads the fields of a message without copying them. All reads are bounds-checked, so the bytes may be untrusted.
struct MessageReader {
    private var rest: Bytes

    init(_ fields: Bytes) { rest = fields }

    var isAtEnd: Bool { rest.isEmpty }

    mutating func number() throws(ExchangeFailure) -> Int { try take(8).loadUnaligned(as: Int.self) }
    mutating func flag() throws(ExchangeFailure) -> Bool { try number() != 0 }
    mutating func bytes() throws(ExchangeFailure) -> Bytes { try take(number()) }

    mutating func kind() throws(ExchangeFailure) -> MessageKind {
        guard let kind = MessageKind(rawValue: try number()) else { throw .violation }
        return kind
    }

    mutating func record() throws(ExchangeFailure) -> KeyspaceRecord? {
        guard try flag() else { return nil }
        return try KeyspaceRecord(
            value: bytes(),
            expiresAt: Int64(number()),
            version: UInt64(truncatingIfNeeded: number())
        )
    }

    mutating func change() throws(ExchangeFailure) -> Change {
        guard let kind = Change.Kind(rawValue: try number()) else { throw .violation }
        return try Change(kind: kind, key: bytes(), value: bytes(), expiresAt: Int64(number()))
    }

    private mutating func take(_ count: Int) throws(ExchangeFailure) -> Bytes {
        guard count >= 0, count <= rest.count else { throw .violation }
        defer { rest = rest.part(count..<rest.count) }
        return rest.part(0..<count)
    }
}
