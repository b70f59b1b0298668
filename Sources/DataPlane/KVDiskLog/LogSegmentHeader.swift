import CLinux

/// The owner of the data in a directory.
package struct LogIdentity: Sendable, Hashable {
    package var cluster: String
    package var node: String

    /// Creates an identity. Each name must be a single line of at most 1,024 bytes.
    package init(cluster: String, node: String) {
        self.cluster = cluster
        self.node = node
    }

    var isValid: Bool { [cluster, node].allSatisfy { $0.utf8.count <= 1024 && !$0.utf8.contains(UInt8(ascii: "\n")) } }
}

/// The kinds of files that hold records. Both use the same format.
enum SegmentKind: UInt32 {
    /// One part of the write-ahead log.
    case log = 0
    /// One part of a snapshot of the tables.
    case checkpoint = 1

    var name: String { self == .log ? "log" : "checkpoint" }
}

/// The first 4 KiB of a segment, which is a log or checkpoint file.
struct LogSegmentHeader: Hashable {
    var kind: SegmentKind
    var number: UInt64
    /// A random number that seeds the checksum of each frame header. It keeps leftovers in a recycled file, and user
    /// values that look like frames, from being mistaken for this file's frames.
    var id: UInt64
    var identity: LogIdentity

    static let size = 4096
    /// Where the header's last sector begins. It is rewritten while the file grows, and holds a `LogFrameHeader` that
    /// says how much is flushed. Damage to the file's end cannot erase that.
    static let flushMarkOffset = size - 512
    private static let checksumOffset = flushMarkOffset - 4
    /// The `DataFormat` that introduced this layout of a file.
    static let format: UInt32 = 5
    private static let magic: UInt64 = 0x0a56_4b64_7261_6853  // "ShardKV\n"

    var bytes: [UInt8] {
        var bytes = [UInt8](repeating: 0, count: Self.size)
        let cluster = Array(identity.cluster.utf8)
        let node = Array(identity.node.utf8)
        bytes.withUnsafeMutableBytes { buffer in
            let start = buffer.baseAddress!
            start.set(Self.magic, at: 0)
            start.set(Self.format, at: 8)
            start.set(kind.rawValue, at: 12)
            start.set(number, at: 16)
            start.set(id, at: 24)
            start.set(UInt32(cluster.count), at: 32)
            start.set(UInt32(node.count), at: 36)
            UnsafeMutableRawBufferPointer(rebasing: buffer[40...]).copyBytes(from: cluster + node)
            start.set(linux_crc32c(0, start, Self.checksumOffset), at: Self.checksumOffset)
        }
        return bytes
    }

    /// Parses a header. Returns nil if the bytes are not a header or are damaged.
    init?(_ bytes: UnsafeRawBufferPointer) {
        guard bytes.count >= Self.size, let start = bytes.baseAddress, start.word(at: 0) == Self.magic,
            start.half(at: 8) == Self.format,
            start.half(at: Self.checksumOffset) == linux_crc32c(0, start, Self.checksumOffset),
            let kind = SegmentKind(rawValue: start.half(at: 12))
        else { return nil }
        let cluster = Int(start.half(at: 32))
        let node = Int(start.half(at: 36))
        guard cluster + node <= Self.checksumOffset - 40 else { return nil }
        self.kind = kind
        number = start.word(at: 16)
        id = start.word(at: 24)
        identity = LogIdentity(
            cluster: String(decoding: bytes[40..<(40 + cluster)], as: UTF8.self),
            node: String(decoding: bytes[(40 + cluster)..<(40 + cluster + node)], as: UTF8.self)
        )
    }

    init(kind: SegmentKind, number: UInt64, id: UInt64, identity: LogIdentity) {
        self.kind = kind
        self.number = number
        self.id = id
        self.identity = identity
    }
}
