import CLinux

/// Reads the records of a segment, and tells a torn end from damage.
struct SegmentReader: ~Copyable {
    struct Outcome {
        var records = 0
        var tombstones = 0
        /// What counts of the file, in bytes.
        var end = SegmentHeader.size
        /// How much of that had been flushed when its last frame was written.
        var flushed = SegmentHeader.size
        /// What was on the disk and cannot be read any more.
        var damaged: [Range<Int>] = []
    }

    private var window: FileWindow
    private let entry: Manifest.File
    private let ignoresFlushedMarks: Bool

    init(_ file: any DiskFile, _ entry: Manifest.File, ablations: Set<LogAblation> = []) throws(DiskError) {
        window = try FileWindow(file)
        self.entry = entry
        ignoresFlushedMarks = ablations.contains(.flushedMark)
    }

    /// Nil = damaged.
    mutating func header() -> SegmentHeader? {
        window.bytes(at: 0, count: SegmentHeader.size).flatMap { SegmentHeader($0) }
    }

    mutating func read(_ body: (RecordHeader, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) -> Void)
        -> Outcome
    {
        var outcome = Outcome()
        // Up to where all was on the disk; found out at the first bad frame.
        var flushedEnd = entry.end
        while outcome.end < entry.end ?? window.size {
            if readFrame(&outcome, body) { continue }
            if ignoresFlushedMarks { break }
            let known = flushedEnd ?? greatestFlushedMark(from: outcome.end)
            flushedEnd = known
            // Nothing behind it says that it was ever on the disk: a power cut tore it.
            if outcome.end >= known { break }
            let next = nextFrame(from: outcome.end + 8, before: known) ?? known
            outcome.damaged.append(outcome.end..<next)
            outcome.end = next
        }
        return outcome
    }

    /// The frame at the outcome's end. False = there is no whole one.
    private mutating func readFrame(
        _ outcome: inout Outcome,
        _ body: (RecordHeader, UnsafeRawBufferPointer, UnsafeRawBufferPointer) -> Void
    ) -> Bool {
        let position = outcome.end
        guard let frame = frame(at: position),
            let payload = window.bytes(at: position + FrameHeader.size, count: frame.payloadBytes),
            linux_crc32c(0, payload.baseAddress, payload.count) == frame.payloadChecksum
        else { return false }
        var next = 0
        while next < payload.count {
            guard payload.count - next >= RecordHeader.size else { return false }
            let header = RecordHeader(payload.baseAddress! + next)
            guard payload.count - next >= header.recordBytes else { return false }
            if header.kind == .note || position >= entry.start {
                let key = next + RecordHeader.size
                let value = key + header.keyBytes
                body(
                    header,
                    UnsafeRawBufferPointer(rebasing: payload[key..<value]),
                    UnsafeRawBufferPointer(rebasing: payload[value..<(value + header.valueBytes)])
                )
                if header.kind != .note { outcome.records += 1 }
                if header.kind == .deleted || header.kind == .expired { outcome.tombstones += 1 }
            }
            next += header.recordBytes
        }
        outcome.flushed = min(position, frame.flushed)
        outcome.end += frame.frameBytes
        return true
    }

    private mutating func frame(at position: Int) -> FrameHeader? {
        guard let bytes = window.bytes(at: position, count: FrameHeader.size) else { return nil }
        return FrameHeader(bytes.baseAddress!, at: position, in: entry.id)
    }

    /// Frames begin at multiples of 8.
    private mutating func nextFrame(from position: Int, before end: Int) -> Int? {
        var position = position
        while position < min(end, window.size) {
            if frame(at: position) != nil { return position }
            position += 8
        }
        return nil
    }

    /// What frames from here on say of how much was on the disk when they were written.
    private mutating func greatestFlushedMark(from position: Int) -> Int {
        var greatest = 0
        var position = position
        while let next = nextFrame(from: position, before: window.size) {
            greatest = max(greatest, min(next, frame(at: next)!.flushed))
            position = next + 8
        }
        return greatest
    }
}
