import Glibc
import KVOperations

/// Cuts a stream of bytes into lines, without their newline; a carriage return before it is dropped too.
struct LineSplitter {
    static let defaultMaxLineBytes = 100 << 20

    private let maxLineBytes: Int
    private var buffer: [UInt8] = []
    /// The offset in `buffer` of the next line to return.
    private var start = 0
    /// The offset up to which `buffer` has been searched for a newline, so that no byte is scanned twice.
    private var scanned = 0
    private var lineCount = 0

    init(maxLineBytes: Int = defaultMaxLineBytes) {
        self.maxLineBytes = maxLineBytes
    }

    mutating func append(_ bytes: some Collection<UInt8>) {
        if start == buffer.count {
            buffer.removeAll(keepingCapacity: buffer.capacity <= 1 << 20)
            start = 0
            scanned = 0
        } else if start > 1 << 16, start > buffer.count / 2 {
            buffer.removeFirst(start)
            scanned -= start
            start = 0
        }
        buffer.append(contentsOf: bytes)
    }

    /// The next whole line, or nil if more bytes are needed.
    /// - Throws: as soon as a line exceeds the limit, because it may never end.
    mutating func next() throws(CommandFailure) -> [UInt8]? {
        if let newline { return try takeLine(upTo: newline) }
        scanned = buffer.count
        if buffer.count - start > maxLineBytes + 1 { throw tooLong }
        return nil
    }

    /// Returns the unterminated last line at the end of the stream, if there is one.
    mutating func finish() throws(CommandFailure) -> [UInt8]? {
        start < buffer.count ? try takeLine(upTo: buffer.count) : nil
    }

    /// The offset of the first newline that has not been scanned.
    private var newline: Int? {
        buffer.withUnsafeBytes { bytes in
            guard let base = bytes.baseAddress else { return nil }
            return memchr(base + scanned, 0x0a, bytes.count - scanned).map { UnsafeRawPointer($0) - base }
        }
    }

    private var tooLong: CommandFailure {
        CommandFailure("line \(lineCount + 1) is longer than \(ByteSize(bytes: maxLineBytes).defaultValueDescription)")
    }

    private mutating func takeLine(upTo end: Int) throws(CommandFailure) -> [UInt8] {
        var line = buffer[start..<end]
        if line.last == UInt8(ascii: "\r") { line.removeLast() }
        guard line.count <= maxLineBytes else { throw tooLong }
        start = min(end + 1, buffer.count)
        scanned = start
        lineCount += 1
        return Array(line)
    }
}
