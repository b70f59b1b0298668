import KVRedisCommands
import KVRedisKeys
import KVWire

/// An interpreter with a keyspace in memory and a clock that the test sets.
final class Database: Keyspace {
    let interpreter: Interpreter
    var now: Int64 = 1_000_000
    var maxValueBytes = 1 << 20
    var isFull = false
    let version: UInt64 = 7
    private(set) var writes = 0
    /// How often a root or a page was looked up.
    private(set) var treeReads = 0
    private(set) var records: [[UInt8]: KeyspaceRecord] = [:]
    private var memory: [UnsafeMutableRawBufferPointer] = []

    init(scripts: (any ScriptRunner)? = nil, shape: TreeShape = .standard, clocks: RunClocks = .stopped) {
        interpreter = Interpreter(scripts: scripts, shape: shape, clocks: clocks)
    }
    deinit { for block in memory { block.deallocate() } }

    func obstacle(to key: Bytes, writing: Bool) -> KeyObstacle? { key.text == "secret" ? .denied : nil }
    func find(_ name: Bytes, in space: RecordSpace) -> KeyspaceRecord? {
        if space == .tree { treeReads += 1 }
        return records[[space.rawValue] + name].flatMap { $0.expiresAt == 0 || $0.expiresAt > now ? $0 : nil }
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

    /// The names of all roots and pages, in order.
    var treeRecords: [[UInt8]] {
        records.keys.filter { $0[0] == RecordSpace.tree.rawValue }.map { Array($0.dropFirst()) }
            .sorted { $0.lexicographicallyPrecedes($1) }
    }

    /// Gives each large collection one step of the collector, and returns whether any needs another.
    @discardableResult
    func collectOnce() -> Bool {
        var needsMore = false
        for name in treeRecords {
            guard let id = name.withUnsafeBytes(TreeID.init(recordName:)), id.rootName == name else { continue }
            let isUnfinished = TreeCollector.step(id, shape: interpreter.shape, maxValueBytes: maxValueBytes) {
                find($0, in: $1)?.value
            } write: { name, value in
                if let value { set(name, in: .tree, to: value, expiresAt: 0) } else { delete(name, in: .tree) }
            }
            needsMore = needsMore || isUnfinished
        }
        return needsMore
    }

    func collect() { while collectOnce() {} }

    /// Runs commands whose words are separated by spaces. A Run that fails writes nothing, as at a node.
    private func execute(_ commands: [String], atomic: Bool, transactionSizes: [Int] = []) throws -> (
        output: OutputBuffer, remaining: Int
    ) {
        let (output, before) = (OutputBuffer(capacity: 256), (records, writes))
        do {
            let remaining = try commands.flatMap(encoded).withUnsafeBytes {
                try interpreter.run(
                    $0,
                    atomic: atomic,
                    transactionSizes: transactionSizes,
                    maxReplyBytes: 4 << 20,
                    in: self,
                    reply: .init(output, resp3: false)
                )
            }
            return (output, remaining)
        } catch {
            (records, writes) = before
            throw error
        }
    }

    /// The strings, numbers and errors in the replies of a transaction, without their nesting.
    @discardableResult
    func words(_ commands: String...) throws -> [String] {
        let output = try execute(commands, atomic: true).output
        defer { extendLifetime(output) }
        var (reader, words) = (ReplyReader(output.bytes), [String]())
        while let element = reader.next() {
            switch element {
            case .bulk(let text), .status(let text), .error(let text): words.append(text.text)
            case .integer(let number): words.append("\(number)")
            case .null: words.append("nil")
            default: break
            }
        }
        return words
    }

    /// Runs commands whose words are separated by spaces. In the replies, spaces replace the line ends.
    func run(_ commands: [String], atomic: Bool = false, transactionSizes: [Int] = []) throws -> (
        replies: [String], remaining: Int
    ) {
        let (output, remaining) = try execute(commands, atomic: atomic, transactionSizes: transactionSizes)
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
