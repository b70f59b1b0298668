import CLinux
import KVCore

/// Reads a segment (a log or checkpoint file), which consists of frames: batches of records with a checksum. It
/// distinguishes a torn end, left by an unfinished write, from damage to data that had been flushed.
struct LogSegmentReader: ~Copyable {
    struct Outcome {
        var records = 0
        var tombstones = 0
        /// The length of the file's valid part, in bytes.
        var end = LogSegmentHeader.size
        /// The length that had been flushed when the file's last valid frame was written.
        var flushed = LogSegmentHeader.size
        /// The byte ranges that were once flushed, but can no longer be read.
        var damaged: [Range<Int>] = []
        /// The shards that may have lost entries in those ranges.
        var damagedShards = ShardMask.empty
        /// The read error behind those ranges, if the file may be intact all the same (see `FileWindow.outage`).
        var outage: DiskError?
        var hasValidFrame = false
        /// Whether the replay has taken anything but notes from the file.
        var hasEntries = false
        var notes: [String: LogMetadata.Note] = [:]

        /// The valid frames that may not have been flushed.
        var unconfirmed: [Range<Int>] {
            let holes = damaged.filter { $0.lowerBound >= flushed }
            return zip([flushed] + holes.map(\.upperBound), holes.map(\.lowerBound) + [end]).map { $0..<$1 }
        }
    }

    private var window: FileWindow
    private let entry: Manifest.File
    private let ignoresFlushedMarks: Bool
    /// The entries of the frame that is being read.
    private var entries: [LogEntry] = []
    private var index = ShardIndex()

    /// The unit that a disk writes completely or not at all.
    private static let sectorBytes = 512

    init(
        _ file: any DiskFile,
        _ entry: Manifest.File,
        ablations: LogAblations = [],
        windowBytes: Int = FileWindow.usualBytes
    ) throws(DiskError) {
        window = try FileWindow(file, bytes: windowBytes)
        self.entry = entry
        ignoresFlushedMarks = ablations.contains(.flushedMark)
    }

    /// Returns the file's header, or nil if it is damaged.
    mutating func header() -> LogSegmentHeader? {
        window.bytes(at: 0, count: LogSegmentHeader.size).flatMap { LogSegmentHeader($0) }
    }

    /// The notes of the segment's first frame.
    mutating func firstNotes() -> [String: LogMetadata.Note] {
        var outcome = Outcome()
        _ = readFrame(&outcome) { _ in }
        return outcome.notes
    }

    mutating func read(_ body: (LogEntry) -> Void) -> Outcome {
        var outcome = Outcome()
        // The end of the flushed data. If it is unknown, it is determined at the first bad frame.
        var flushedEnd = entry.end
        var withoutHeader: [Range<Int>] = []
        while outcome.end < entry.end ?? window.size {
            if readFrame(&outcome, body) { continue }
            if ignoresFlushedMarks { break }
            let known = flushedEnd ?? greatestFlushedMark(from: outcome.end)
            flushedEnd = known
            let start = outcome.end
            let header = frame(at: start) ?? correctedFrame(at: start)
            if start >= known, mayBeTorn(at: start, header) { break }
            let limit = start < known ? known : window.size
            outcome.end = header.map { start + $0.frameBytes } ?? nextFrame(from: start + 8, before: limit) ?? limit
            outcome.damaged.append(start..<outcome.end)
            // A checkpoint has replaced the records before `entry.start`.
            guard outcome.end > entry.start else { continue }
            if let header {
                outcome.damagedShards.formUnion(header.shards)
            } else {
                withoutHeader.append(max(start, entry.start)..<outcome.end)
            }
        }
        for range in withoutHeader { outcome.damagedShards.formUnion(index.shards(in: range)) }
        for range in outcome.damaged where window.hasFailed(in: range) { outcome.outage = window.outage }
        return outcome
    }

    /// Whether an unfinished write explains a bad frame. It explains neither a read error nor a single flipped bit,
    /// because it leaves whole sectors as they were.
    private mutating func mayBeTorn(at position: Int, _ header: LogFrameHeader?) -> Bool {
        if window.hasFailed(in: position..<position + (header?.frameBytes ?? LogFrameHeader.size)) { return false }
        guard let header else { return true }
        if frame(at: position) == nil { return false }
        let start = position + LogFrameHeader.size
        guard let payload = window.bytes(at: start, count: header.payloadBytes),
            let byte = header.flippedByte(in: payload)
        else { return true }
        // A sector that was never written differs in one bit if it was to get hardly anything but zeros.
        let sector = (start + byte) & ~(Self.sectorBytes - 1) - start
        return sector >= 0 && payload[sector...].prefix(Self.sectorBytes).allSatisfy { $0 == 0 }
    }

    /// Returns the frame at `position` if both of its checksums are right. The bytes are valid until the next read.
    mutating func intactFrame(at position: Int) -> (header: LogFrameHeader, payload: UnsafeRawBufferPointer)? {
        guard let header = frame(at: position),
            let payload = window.bytes(at: position + LogFrameHeader.size, count: header.payloadBytes),
            linux_crc32c(0, payload.baseAddress, payload.count) == header.payloadChecksum
        else { return nil }
        return (header, payload)
    }

    /// Reads the frame at `outcome.end`. Returns false if there is no complete, valid frame.
    private mutating func readFrame(_ outcome: inout Outcome, _ body: (LogEntry) -> Void) -> Bool {
        let position = outcome.end
        guard case (let frame, var payload)? = intactFrame(at: position) else { return false }
        entries.removeAll(keepingCapacity: true)
        var records = 0
        var tombstones = 0
        var previous = RecordHeader()
        while !payload.isEmpty {
            guard let header = RecordHeader(taking: &payload, after: previous) else { return false }
            previous = header
            let key = payload.take(header.keyBytes)
            let value = payload.take(header.valueBytes)
            if let entry = LogEntry(header, key: key, value: value) {
                entries.append(entry)
                if header.kind != .control { records += 1 }
                if header.kind == .deleted { tombstones += 1 }
            } else if header.kind == .note, key.isEmpty {
                index.load(value)
            } else {
                guard header.kind == .note else { return false }
                let note = LogMetadata.Note(number: header.version.rawValue, bytes: Array(value))
                outcome.notes.keepNewest(String(decoding: key, as: UTF8.self), note)
            }
        }
        if position >= entry.start {
            for entry in entries { body(entry) }
            if !entries.isEmpty { outcome.hasEntries = true }
            outcome.records += records
            outcome.tombstones += tombstones
        }
        outcome.flushed = min(position, frame.flushed)
        outcome.hasValidFrame = true
        outcome.end += frame.frameBytes
        return true
    }

    private mutating func frame(at position: Int) -> LogFrameHeader? {
        guard let bytes = window.bytes(at: position, count: LogFrameHeader.size) else { return nil }
        return LogFrameHeader(bytes.baseAddress!, at: position, in: entry.id)
    }

    private mutating func correctedFrame(at position: Int) -> LogFrameHeader? {
        guard let bytes = window.bytes(at: position, count: LogFrameHeader.size) else { return nil }
        return LogFrameHeader(correcting: bytes, at: position, in: entry.id)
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

    /// The greatest flushed position that the file's header or a frame from `position` on has recorded.
    private mutating func greatestFlushedMark(from position: Int) -> Int {
        var greatest = min(window.size, frame(at: LogSegmentHeader.flushMarkOffset)?.flushed ?? 0)
        var position = position
        while let next = nextFrame(from: position, before: window.size) {
            greatest = max(greatest, min(next, frame(at: next)!.flushed))
            position = next + 8
        }
        return greatest
    }
}
