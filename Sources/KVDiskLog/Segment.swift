/// A file of records that is being written. Shape: a header of 4 KiB, then frames one behind the other.
struct Segment: Sendable {
    let header: SegmentHeader
    let file: any DiskFile
    /// What the disk keeps for it, in bytes.
    let room: Int
    /// How much of it is safely on the disk, in bytes; the next frame goes there.
    private(set) var end = SegmentHeader.size

    /// Writes the header, and a frame with the notes behind it.
    init(_ header: SegmentHeader, file: any DiskFile, room: Int, notes: Frame?) throws(DiskError) {
        self.header = header
        self.file = file
        self.room = room
        try file.write(header.bytes, at: 0)
        if let notes { try write([notes]) } else { try file.flush() }
    }

    /// As the manifest names it.
    /// - Parameter isSealed: whether nothing will be added.
    func entry(isSealed: Bool) -> Manifest.File {
        Manifest.File(kind: header.kind, number: header.number, id: header.id, end: isSealed ? end : nil, room: room)
    }

    var name: String { Self.name(header.kind, header.number) }

    static func name(_ kind: SegmentKind, _ number: UInt64) -> String { "\(kind.name)-\(number)" }

    /// How many of the frames fit.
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

    /// One write and one flush. After an error the segment must not be written to any more.
    /// - Parameter trustsFailures: `LogAblation.newSegment`
    mutating func write(_ frames: [Frame], trustsFailures: Bool = false) throws(DiskError) {
        var position = end
        var parts: [UnsafeRawBufferPointer] = []
        for frame in frames {
            parts.append(frame.placed(at: position, flushed: end, in: header.id))
            position += frame.size
        }
        try file.write(parts, at: end)
        do { try file.flush() } catch { if trustsFailures { try file.flush() } else { throw error } }
        end = position
    }
}

extension Segment {
    /// Nothing will be added: the room behind the end is for others.
    func giveBackRoom() { try? file.truncate(to: end) }
}
