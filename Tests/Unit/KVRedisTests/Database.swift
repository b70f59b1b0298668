import KVRedis
import KVWire

/// An interpreter with a keyspace in memory and a clock that the test sets.
final class Database: Keyspace {
    let interpreter: Interpreter
    var now: Int64 = 1_000_000
    var maxValueBytes = 1 << 20
    var isFull = false
    let version: UInt64 = 7
    private(set) var writes = 0
    private(set) var records: [[UInt8]: KeyspaceRecord] = [:]
    private var memory: [UnsafeMutableRawBufferPointer] = []

    init(scripts: (any ScriptRunner)? = nil, clocks: RunClocks = .stopped) {
        interpreter = Interpreter(scripts: scripts, maxCollectionBytes: 64 << 10, clocks: clocks)
    }
    deinit { for block in memory { block.deallocate() } }

    func obstacle(to key: Bytes, writing: Bool) -> KeyObstacle? { key.text == "secret" ? .denied : nil }
    func find(_ name: Bytes, in space: RecordSpace) -> KeyspaceRecord? {
        records[[space.rawValue] + name].flatMap { $0.expiresAt == 0 || $0.expiresAt > now ? $0 : nil }
    }

    func set(_ name: Bytes, in space: RecordSpace, to value: Bytes, expiresAt: Int64) {
        precondition(value.count <= maxValueBytes && (expiresAt == 0 || expiresAt > now))
        let copy = UnsafeMutableRawBufferPointer.allocate(byteCount: value.count, alignment: 1)
        copy.copyMemory(from: value)
        memory.append(copy)
        records[[space.rawValue] + name] = KeyspaceRecord(value: Bytes(copy), expiresAt: expiresAt, version: version)
        writes += 1
    }

    func expire(_ name: Bytes, in space: RecordSpace, at expiresAt: Int64) {
        set(name, in: space, to: find(name, in: space)!.value, expiresAt: expiresAt)
    }

    func delete(_ name: Bytes, in space: RecordSpace) {
        records[[space.rawValue] + name] = nil
        writes += 1
    }

    /// The stored bytes of the key `k`, as a native client sees them.
    var stored: [UInt8] {
        get { Array(find(Bytes(literal: "k"), in: .key)?.value ?? .empty) }
        set { newValue.withUnsafeBytes { set(Bytes(literal: "k"), in: .key, to: $0, expiresAt: 0) } }
    }

    /// Runs commands whose words are separated by spaces. In the replies, spaces replace the line ends.
    func run(_ commands: [String], atomic: Bool = false) throws -> (replies: [String], remaining: Int) {
        let output = OutputBuffer(capacity: 256)
        let remaining = try commands.flatMap(encoded).withUnsafeBytes {
            try interpreter.run(
                $0,
                atomic: atomic,
                maxReplyBytes: 4 << 20,
                in: self,
                reply: .init(output, resp3: false)
            )
        }
        var reader = ReplyReader(output.bytes)
        var replies: [String] = []
        while let reply = reader.skip() {
            let lines = reply.prefix(300).split { $0 == 10 || $0 == 13 }
            replies.append(String(decoding: Array(lines.joined(separator: [32])), as: UTF8.self))
        }
        precondition(reader.offset == output.count && replies.count + remaining == commands.count, "\(commands)")
        return (replies, remaining)
    }

    @discardableResult
    func ask(_ command: String) throws -> String { try run([command]).replies[0] }
}

func encoded(_ command: String) -> [UInt8] {
    let words = command.split(separator: " ", omittingEmptySubsequences: false)
    return Array(("*\(words.count)\r\n" + words.map { "$\($0.utf8.count)\r\n\($0)\r\n" }.joined()).utf8)
}

extension [UInt8] {
    /// A copy with one byte replaced, inserted or removed, or with its end cut off.
    func damaged(using random: inout some RandomNumberGenerator) -> [UInt8] {
        let index = Int.random(in: 0...count, using: &random)
        let byte = ([0, 1, 4, 0x7F, 0xFF] + Array("*$%-19\r\n".utf8)).randomElement(using: &random)!
        let removed = [0, 1, 1, 1, count].randomElement(using: &random)!
        var copy = Array(prefix(index))
        if Int.random(in: 0..<4, using: &random) > 0 { copy.append(byte) }
        return copy + dropFirst(index + removed)
    }
}
