/// Which shards have entries in which parts of a file.
///
/// The header of each frame (a batch of records) says that too, but a bad sector destroys the header together with the
/// records. So the writer repeats it further on in the file, as a note without a name.
struct ShardIndex: Sendable {
    /// Consecutive frames that take at least a page together, in the order of the file.
    private var spans: [(bytes: Range<Int>, shards: ShardMask)] = []

    private static let spanBytes = 16 + ShardMask.size
    private static let minSpansPerFrame = 4

    // MARK: Writing

    mutating func add(_ bytes: Range<Int>, _ shards: ShardMask) {
        guard let last = spans.last, last.bytes.count < FileWindow.pageBytes else {
            return spans.append((bytes, shards))
        }
        spans[spans.count - 1].bytes = last.bytes.lowerBound..<bytes.upperBound
        spans[spans.count - 1].shards.formUnion(shards)
    }

    /// Moves the spans that share no page with `position` into a frame. Returns nil while they are too few.
    mutating func takeFrame(at position: Int) -> LogFrame? {
        guard spans.count >= Self.minSpansPerFrame else { return nil }
        let count = spans.count { $0.bytes.upperBound + FileWindow.pageBytes <= position }
        guard count >= Self.minSpansPerFrame else { return nil }
        let header = RecordHeader(kind: .note, valueBytes: count * Self.spanBytes)
        let frame = LogFrame(capacity: LogFrameHeader.size + header.maxRecordBytes, owner: nil)
        var value = [UInt8](repeating: 0, count: header.valueBytes)
        value.withUnsafeMutableBytes { value in
            for (index, span) in spans[..<count].enumerated() {
                let start = value.baseAddress! + index * Self.spanBytes
                start.set(UInt64(span.bytes.lowerBound), at: 0)
                start.set(UInt64(span.bytes.upperBound), at: 8)
                span.shards.write(to: start + 16)
            }
            frame.append(header, key: .init(start: nil, count: 0), value: UnsafeRawBufferPointer(value))
        }
        spans.removeFirst(count)
        return frame
    }

    // MARK: Reading

    mutating func load(_ value: UnsafeRawBufferPointer) {
        for index in 0..<value.count / Self.spanBytes {
            let start = value.baseAddress! + index * Self.spanBytes
            let from = Int(clamping: start.word(at: 0))
            let to = Int(clamping: start.word(at: 8))
            if from < to { spans.append((from..<to, ShardMask(start + 16))) }
        }
    }

    /// The shards that may have entries in a range: all of them, unless the index covers the whole range.
    func shards(in bytes: Range<Int>) -> ShardMask {
        var shards = ShardMask.empty
        var covered = bytes.lowerBound
        for span in spans where span.bytes.contains(covered) && covered < bytes.upperBound {
            shards.formUnion(span.shards)
            covered = span.bytes.upperBound
        }
        return covered < bytes.upperBound ? .all : shards
    }
}
