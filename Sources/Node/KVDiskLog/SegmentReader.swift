import CLinux
import KVCore

/// Reads a segment (a log or checkpoint file), which consists of frames: batches of records with a checksum. It
/// distinguishes a torn end, left by an unfinished write, from damage to data that had been flushed.
struct SegmentReader: ~Copyable {
    struct Outcome {
        var records = 0
        var tombstones = 0
        /// The length of the file's valid part, in bytes.
        var end = SegmentHeader.size
        /// The length that had been flushed when the file's last valid frame was written.
        var flushed = SegmentHeader.size
        /// The byte ranges that were once flushed, but can no longer be read.
        var damaged: [Range<Int>] = []
        var notes: [String: LogNotes.Note] = [:]
    }

    private var window: FileWindow
    private let entry: Manifest.File
    private let ignoresFlushedMarks: Bool
    /// The entries of the frame that is being read.
    private var entries: [LogEntry] = []

    init(_ file: any DiskFile, _ entry: Manifest.File, ablations: LogAblations = []) throws(DiskError) {
        window = try FileWindow(file)
        self.entry = entry
        ignoresFlushedMarks = ablations.contains(.flushedMark)
    }

    /// Returns the file's header, or nil if it is damaged.
    mutating func header() -> SegmentHeader? {
        window.bytes(at: 0, count: SegmentHeader.size).flatMap { SegmentHeader($0) }
    }

    /// The notes of the segment's first frame.
    mutating func firstNotes() -> [String: LogNotes.Note] {
        var outcome = Outcome()
        _ = readFrame(&outcome) { _ in }
        return outcome.notes
    }

    mutating func read(_ body: (LogEntry) -> Void) -> Outcome {
        var outcome = Outcome()
        // The end of the flushed data. If it is unknown, it is determined at the first bad frame.
        var flushedEnd = entry.end
        while outcome.end < entry.end ?? window.size {
            if readFrame(&outcome, body) { continue }
            if ignoresFlushedMarks { break }
            let known = flushedEnd ?? greatestFlushedMark(from: outcome.end)
            flushedEnd = known
            // No later frame says that this one was flushed, so it is a torn write from a power cut.
            if outcome.end >= known { break }
            let next = nextFrame(from: outcome.end + 8, before: known) ?? known
            outcome.damaged.append(outcome.end..<next)
            outcome.end = next
        }
        return outcome
    }

    /// Reads the frame at `outcome.end`. Returns false if there is no complete, valid frame.
    private mutating func readFrame(_ outcome: inout Outcome, _ body: (LogEntry) -> Void) -> Bool {
        let position = outcome.end
        guard let frame = frame(at: position),
            var payload = window.bytes(at: position + FrameHeader.size, count: frame.payloadBytes),
            linux_crc32c(0, payload.baseAddress, payload.count) == frame.payloadChecksum
        else { return false }
        entries.removeAll(keepingCapacity: true)
        var (records, tombstones) = (0, 0)
        var previous = RecordHeader()
        while !payload.isEmpty {
            guard let header = RecordHeader(taking: &payload, after: previous) else { return false }
            previous = header
            let (key, value) = (payload.take(header.keyBytes), payload.take(header.valueBytes))
            if let entry = LogEntry(header, key: key, value: value) {
                entries.append(entry)
                if header.kind != .control { records += 1 }
                if header.kind == .deleted { tombstones += 1 }
            } else {
                guard header.kind == .note else { return false }
                let note = LogNotes.Note(number: header.version.rawValue, bytes: Array(value))
                outcome.notes.keepNewest(String(decoding: key, as: UTF8.self), note)
            }
        }
        if position >= entry.start {
            for entry in entries { body(entry) }
            outcome.records += records
            outcome.tombstones += tombstones
        }
        outcome.flushed = min(position, frame.flushed)
        outcome.end += frame.frameBytes
        return true
    }

    private mutating func frame(at position: Int) -> FrameHeader? {
        guard let bytes = window.bytes(at: position, count: FrameHeader.size) else { return nil }
        return FrameHeader(bytes.baseAddress!, at: position, in: entry.id)
    }

    /// Returns the offset of the next valid frame header, if any. Frames begin at multiples of 8.
    private mutating func nextFrame(from position: Int, before end: Int) -> Int? {
        var position = position
        while position < min(end, window.size) {
            if frame(at: position) != nil { return position }
            position += 8
        }
        return nil
    }

    /// The greatest flushed position that a frame from `position` on has recorded.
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
