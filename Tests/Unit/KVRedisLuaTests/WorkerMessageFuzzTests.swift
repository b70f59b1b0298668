import Glibc
import KVRedisCommands
import KVRedisKeys
import KVShardMap
import KVWire
import Testing

@testable import KVRedisLua

/// The names of large collections. The first three belong to the keys "write", "read" and "secret". The fourth is free
/// for this Run, and the last is not.
private let trees: [StaticString] = [
    "00000000000000000001", "00000000000000000002", "00000000000000000003", "00000000000000010000",
    "00000000000000020000",
]
/// The root records of the first three.
private let roots: [StaticString] = [
    "\u{2}\u{5}write\0\0\0\0\0\0\0\0\0\0\0\0", "\u{2}\u{4}read\0\0\0\0\0\0\0\0\0\0\0\0",
    "\u{2}\u{6}secret\0\0\0\0\0\0\0\0\0\0\0\0",
]

/// Allows reading "read" and "write", and writing "write". Any other use is a failure of the test.
private final class GuardedKeyspace: Keyspace {
    let (now, version, maxValueBytes, isFull) = (Int64(1000), UInt64(1), 24, false)
    private(set) var writes = 0
    private(set) var treeWrites = 0

    func obstacle(to key: Bytes, writing: Bool) -> KeyObstacle? {
        key.text == "write" || key.text == "read" && !writing ? nil : .denied
    }

    func find(_ name: Bytes, in space: RecordSpace) -> KeyspaceRecord? {
        if space == .message { return nil }
        if space == .tree {
            guard let index = trees.prefix(3).firstIndex(where: { name.starts(with: Bytes(literal: $0)) }) else {
                return nil
            }
            #expect(index < 2 || name.count == 20, "a page of the secret key was read")
            return KeyspaceRecord(value: Bytes(literal: roots[index]), expiresAt: 0, version: 1)
        }
        #expect(space == .key && obstacle(to: name, writing: false) == nil)
        return KeyspaceRecord(value: Bytes(literal: "value"), expiresAt: 0, version: 1)
    }

    func set(_ name: Bytes, in space: RecordSpace, to value: Bytes, expiresAt: Int64) {
        #expect(value.count <= maxValueBytes)
        if space == .tree, name.count == 20 { #expect(TreeRoot(decoding: value)?.owner == Array("write".utf8)) }
        expire(name, in: space, at: expiresAt)
    }

    func expire(_ name: Bytes, in space: RecordSpace, at expiresAt: Int64) {
        #expect(expiresAt == 0 || expiresAt > now)
        delete(name, in: space)
    }

    func delete(_ name: Bytes, in space: RecordSpace) {
        if space == .tree {
            #expect([trees[0], trees[3]].contains { name.starts(with: Bytes(literal: $0)) })
            treeWrites += 1
        } else {
            #expect(space == .key && name.text == "write" || space == .message && name.text.hasPrefix("write\0"))
        }
        writes += 1
    }
}

/// Plays a worker that a script has taken over.
struct WorkerMessageFuzzTests {
    private var random = SeededRandom(seed: 1)

    @Test mutating func aMessageIsAppliedWholeOrNotAtAllAndWithinThePermissions() throws {
        var (applied, appliedToTrees, refused) = (0, 0, 0)
        for round in 0..<10_000 {
            let (keyspace, replies) = (GuardedKeyspace(), OutputBuffer(capacity: 64))
            let none = Arguments(UnsafeBufferPointer(start: nil, count: 0))
            let call = ScriptCall(
                sha: .empty,
                source: .empty,
                keys: none,
                arguments: none,
                isReadOnly: round % 5 == 0,
                shape: .standard,
                startMicroseconds: 0
            )
            let channel = try Self.channel(delivering: message())
            do {
                let limit = try ScriptExchange(
                    call: call,
                    keyspace: keyspace,
                    reply: ReplyWriter(replies, resp3: true),
                    channel: channel
                ).run()
                if let limit { throw limit }
                var reader = ReplyReader(replies.bytes)
                let isOneReply = reader.skip() != nil && reader.isAtEnd
                #expect(isOneReply && (!call.isReadOnly || keyspace.writes == 0))
                applied += keyspace.writes
                appliedToTrees += keyspace.treeWrites
            } catch {
                #expect(keyspace.writes == 0 && replies.bytes.isEmpty)
                refused += 1
            }
        }
        #expect(applied > 50 && appliedToTrees > 5 && refused > 50)
    }

    private mutating func pick<Element>(_ elements: Element...) -> Element { elements.randomElement(using: &random)! }

    private mutating func treeRecordName() -> [UInt8] {
        Array(Bytes(literal: trees.randomElement(using: &random)!)) + pick("", "", ".1", ".1", "x").utf8
    }

    private mutating func message() -> [UInt8] {
        let message = MessageWriter(output: OutputBuffer(capacity: 256))
        let kind: MessageKind = pick(
            .result,
            .result,
            .result,
            .result,
            .needRecord,
            .needTreeRecord,
            .needSource,
            .needSubscribers,
            .run,
            .limit
        )
        message.add(0)
        message.add(kind.rawValue)
        if kind == .needRecord || kind == .needSubscribers {
            message.add(Bytes(literal: pick("read", "write", "secret")))
            message.add(pick(0, 1, -1))
        } else if kind == .needTreeRecord {
            treeRecordName().withUnsafeBytes { message.add($0) }
        } else if kind == .limit {
            message.add(Bytes(literal: pick("collection", "unknown")))
            message.add(pick(8, -1, Int.max))
        } else {
            message.add(
                Bytes(literal: pick(":1\r\n", "+OK\r\n", "*1\r\n$1\r\na\r\n", "", ":1\r\n:2\r\n", "*2\r\n:1\r\n"))
            )
            for _ in 0..<pick(0, 1, 2, 3) {
                if pick(true, false, false) {
                    let kind: Change.Kind = pick(.setTreeRecord, .setTreeRecord, .deleteTreeRecord)
                    let root = Bytes(literal: pick(roots[0], roots[0], roots[1], roots[2]))
                    treeRecordName().withUnsafeBytes { message.add(Change(kind: kind, key: $0, value: root)) }
                    continue
                }
                var change = Change(kind: pick(.set, .expire, .delete, .publish, .event), key: .empty)
                change.key = Bytes(literal: pick("write", "write", "write", "write", "read", "secret"))
                change.value = Bytes(literal: pick("", "del", "24 bytes are still fine.", "25 bytes are one too many"))
                change.expiresAt = pick(0, 0, 1001, .max, 1000, .min)
                message.add(change)
            }
        }
        let (base, count) = (message.output.base, message.output.count - pick(0, 0, 0, 0, 1, 9))
        base.storeBytes(of: count, as: Int.self)
        if pick(true, false, false) {
            let offset = pick(0, 8, Int.random(in: 0...count - 8, using: &random))
            base.storeBytes(of: pick(-1, 0, 7, 1000, Int.max, Int.min), toByteOffset: offset, as: Int.self)
        }
        return Array(message.output.bytes.prefix(count))
    }

    /// A channel whose other end sends these bytes, and exits.
    private static func channel(delivering bytes: [UInt8]) throws -> Channel {
        var ends: [Int32] = [0, 0]
        try #require(socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue), 0, &ends) == 0)
        write(ends[1], bytes, bytes.count)
        shutdown(ends[1], Int32(SHUT_WR))
        close(ends[1])
        return Channel(input: ends[0], output: open("/dev/null", O_WRONLY), maxMessageBytes: 4096)
    }
}
