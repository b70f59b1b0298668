import Glibc
import KVOperations

/// A file that holds one whole dump, and nothing else. A server would load the dump at a file's start, and silently
/// ignore what follows.
struct DumpFile {
    /// Finds a dump's end without decoding it: the byte FF, and then the CRC-64 of all bytes so far. A server with
    /// `rdbchecksum no` writes zeros instead.
    private struct EndFinder {
        private let table = (0..<256 as Range<UInt64>).map { byte in
            (0..<8).reduce(byte) { crc, _ in crc >> 1 ^ (crc & 1 == 1 ? 0x95AC_9329_AC4B_C9B5 : 0) }
        }
        private var crc: UInt64 = 0
        private var lastBytes: UInt64 = 0
        private(set) var size = 0
        private var checkedEnd: Int?
        private var lastUncheckedEnd: Int?
        private var endBeforeNextDump: Int?

        /// The first dump's size in bytes, or nil if it has no end.
        var end: Int? { checkedEnd ?? endBeforeNextDump ?? (lastUncheckedEnd == size ? size : nil) }

        mutating func add(_ byte: UInt8) {
            let followsMark = lastBytes >> 56 == 0xFF
            lastBytes = lastBytes << 8 | UInt64(byte)
            crc = table[Int(UInt8(truncatingIfNeeded: crc) ^ byte)] ^ crc >> 8
            size += 1
            // Bytes that are followed by their CRC have the CRC 0.
            if followsMark, crc == 0 { checkedEnd = checkedEnd ?? size }
            if followsMark, lastBytes == 0 { lastUncheckedEnd = size }
            if lastUncheckedEnd == size - 8, DumpFile.beginsDump(withUnsafeBytes(of: lastBytes.bigEndian, Array.init)) {
                endBeforeNextDump = endBeforeNextDump ?? lastUncheckedEnd
            }
        }
    }

    /// The field with which a server marks the base of its append-only file, since Redis 7 and before.
    private static let baseMarks = ["\u{8}aof-base", "\u{c}aof-preamble"].map { [0xFA] + Array($0.utf8) + [0xC0, 1] }

    /// Absolute.
    let path: String

    init(_ given: String) throws {
        var status = stat()
        if stat(given, &status) == 0, status.st_mode & S_IFMT != S_IFREG { throw Self.refusal(given, "is not a file") }
        guard let file = fopen(given, "re"), let absolute = realpath(given, nil) else {
            throw CommandFailure("cannot read \(given): \(Socket.systemFailure().message)")
        }
        defer { fclose(file) }
        path = String(cString: absolute)
        free(absolute)
        var finder = EndFinder()
        var block = [UInt8](repeating: 0, count: 1 << 16)
        while case let count = fread(&block, 1, block.count, file), count > 0 {
            if finder.size == 0 { try Self.check(header: Array(block[..<min(count, 512)]), of: given) }
            for byte in block[..<count] { finder.add(byte) }
        }
        guard let end = finder.end else { throw Self.refusal(given, "is truncated or damaged") }
        guard end == finder.size else {
            throw CommandFailure(
                "\(given) has \(finder.size - end) more bytes after its dump, which would not be imported: give each "
                    + "dump as a file of its own"
            )
        }
    }

    private static func beginsDump(_ bytes: [UInt8]) -> Bool {
        bytes.starts(with: "REDIS0".utf8) || bytes.starts(with: "VALKEY".utf8)
    }

    private static func check(header: [UInt8], of path: String) throws {
        guard beginsDump(header) else { throw refusal(path, "is not an uncompressed RDB file") }
        if baseMarks.contains(where: { header.firstRange(of: $0) != nil }) {
            throw refusal(path, "is the start of an append-only file, whose later writes would not be imported")
        }
    }

    private static func refusal(_ path: String, _ cause: String) -> CommandFailure {
        CommandFailure("\(path) \(cause): make a dump with SAVE or redis-cli --rdb, or import the running server")
    }
}
