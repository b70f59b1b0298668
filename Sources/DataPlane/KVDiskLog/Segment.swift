/// A log or checkpoint file that is being written. It has a 4 KiB header, followed by frames (batches of records).
struct Segment: Sendable {
    let header: SegmentHeader
    let file: any DiskFile
    /// The file's preallocated size, in bytes.
    let room: Int
    /// The number of bytes that are flushed to disk, which is also the offset of the next frame.
    private(set) var end = SegmentHeader.size
    /// Whether there are records beyond the flush mark in the file's header.
    private(set) var hasUnconfirmedRecords = false
    /// Whether the next write also updates the flush mark in the file's header.
    var updatesFlushMark = false
    private var index = ShardIndex()

    /// Writes the file's header, followed by the frame of metadata notes if there is one.
    init(_ header: SegmentHeader, file: any DiskFile, room: Int, notes: Frame?) throws(DiskError) {
        self.header = header
        self.file = file
        self.room = room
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
    func capacity(for frames: some Sequence<Frame>) -> Int {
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
    mutating func write(_ frames: [Frame], trustsFailures: Bool = false) throws(DiskError) {
        var position = end
        var parts: [UnsafeRawBufferPointer] = []
        func place(_ frame: Frame) {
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
        let frame = Frame(capacity: FrameHeader.size, owner: nil)
        let offset = SegmentHeader.flushMarkOffset
        defer { withExtendedLifetime(frame) {} }
        try file.write([frame.placed(at: offset, flushed: end, in: header.id)], at: offset)
    }
}

extension Segment {
    /// Releases the unused preallocated space of a finished file.
    func giveBackRoom() { try? file.truncate(to: end) }
}
