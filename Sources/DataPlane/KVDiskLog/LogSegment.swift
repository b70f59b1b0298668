/// A log or checkpoint file that is being written. It has a 4 KiB header, followed by frames (batches of records).
struct LogSegment: Sendable {
    let header: LogSegmentHeader
    let file: any DiskFile
    /// The file's preallocated size, in bytes.
    let room: Int
    /// The number of bytes that are flushed to disk, which is also the offset of the next frame.
    private(set) var end = LogSegmentHeader.size
    /// Whether there are records beyond the flush mark in the file's header.
    private(set) var hasUnconfirmedRecords = false
    /// Whether the next write also updates the flush mark in the file's header.
    var updatesFlushMark = false
    private var index = ShardIndex()

    /// Writes the file's header, followed by the frame of metadata notes if there is one.
    init(_ header: LogSegmentHeader, file: any DiskFile, room: Int, notes: LogFrame?) throws(DiskError) {
        self.header = header
        self.file = file
        self.room = room
        // A failed flush in an earlier process may have lost the file's size, which no later flush would store unless a
        // write depends on it. After a power cut, the file would then count as truncated.
        try file.write([UInt8(0)], at: room - 1)
        try file.write(header.bytes, at: 0)
        if let notes { try write([notes]) } else { try file.flush() }
    }

    /// Returns the file's entry for the manifest.
    /// - Parameter isSealed: whether nothing will be added.
    func entry(isSealed: Bool) -> Manifest.File {
        Manifest.File(kind: header.kind, number: header.number, id: header.id, end: isSealed ? end : nil, room: room)
    }

    var name: String { Self.name(header.kind, header.number) }

    static func name(_ kind: SegmentKind, _ number: UInt64) -> String { "\(kind.name)-\(number)" }

    /// Returns how many of the leading frames fit into the file's remaining space.
    func capacity(for frames: some Sequence<LogFrame>) -> Int {
        var size = end
        var count = 0
        for frame in frames {
            size += frame.size
            if size > room { break }
            count += 1
        }
        return count
    }

    /// Appends the frames and flushes them. After an error the segment must not be written to any more.
    /// - Parameter trustsFailures: unsafely retries a failed flush, for the mutation test `LogAblation.newSegment`.
    mutating func write(_ frames: [LogFrame], trustsFailures: Bool = false) throws(DiskError) {
        var position = end
        var parts: [UnsafeRawBufferPointer] = []
        func place(_ frame: LogFrame) {
            parts.append(frame.placed(at: position, flushed: end, in: header.id))
            index.add(position..<position + frame.size, frame.shards)
            position += frame.size
        }
        for frame in frames { place(frame) }
        let indexFrame = index.takeFrame(at: position)
        defer { withExtendedLifetime(indexFrame) {} }
        if let indexFrame, position + indexFrame.size <= room { place(indexFrame) }
        precondition(position <= room, "frames stay within the preallocated space")
        try file.write(parts, at: end)
        if updatesFlushMark { try writeFlushMark() }
        do { try file.flush() } catch { if trustsFailures { try file.flush() } else { throw error } }
        end = position
        if exchange(&updatesFlushMark, with: false) { hasUnconfirmedRecords = false }
        hasUnconfirmedRecords = hasUnconfirmedRecords || frames.contains { $0.shards != .empty }
    }

    private func writeFlushMark() throws(DiskError) {
        let frame = LogFrame(capacity: LogFrameHeader.size, owner: nil)
        let offset = LogSegmentHeader.flushMarkOffset
        defer { withExtendedLifetime(frame) {} }
        try file.write([frame.placed(at: offset, flushed: end, in: header.id)], at: offset)
    }
}

extension LogSegment {
    /// Releases the unused preallocated space of a finished file.
    func giveBackRoom() { try? file.truncate(to: end) }
}
