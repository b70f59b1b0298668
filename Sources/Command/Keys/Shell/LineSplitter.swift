/// Cuts a stream of bytes into lines, without their newline; a carriage return before it is dropped too.
struct LineSplitter {
    enum Line: Equatable {
        case text([UInt8])
        /// A line that exceeded the limit. Its bytes were discarded as they arrived, so memory stays bounded.
        case tooLong
    }

    static let defaultMaxLineBytes = 100 << 20

    private let maxLineBytes: Int
    private var buffer: [UInt8] = []
    /// The offset in `buffer` of the next line to return.
    private var start = 0
    /// The offset up to which `buffer` has been searched for a newline, so that no byte is scanned twice.
    private var scanned = 0
    private var isDiscarding = false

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
    mutating func next() -> Line? {
        if let newline = buffer[scanned...].firstIndex(of: UInt8(ascii: "\n")) {
            defer {
                start = newline + 1
                scanned = newline + 1
                isDiscarding = false
            }
            return line(upTo: newline)
        }
        scanned = buffer.count
        if buffer.count - start > maxLineBytes + 1 {
            isDiscarding = true
            buffer = []
            start = 0
            scanned = 0
        }
        return nil
    }

    /// Returns the unterminated last line at the end of the stream, if there is one.
    mutating func finish() -> Line? {
        guard start < buffer.count || isDiscarding else { return nil }
        defer {
            start = buffer.count
            scanned = buffer.count
            isDiscarding = false
        }
        return line(upTo: buffer.count)
    }

    private func line(upTo end: Int) -> Line {
        var end = end
        if end > start, buffer[end - 1] == UInt8(ascii: "\r") { end -= 1 }
        return isDiscarding || end - start > maxLineBytes ? .tooLong : .text(Array(buffer[start..<end]))
    }
}
