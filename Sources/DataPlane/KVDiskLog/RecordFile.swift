import KVCore

/// A segment that stands alone, without a manifest, and never changes. Its first frame has one note, with the file's
/// length and a summary for its reader.
package struct RecordFile {
    fileprivate static let noteName = "summary"

    package let identity: LogIdentity
    package let summary: [UInt8]
    private let name: String
    private let file: any DiskFile
    private let entry: Manifest.File

    /// Reads only the beginning of the file.
    /// - Throws: if that is damaged, or the file has a wrong length.
    package init(_ name: String, on disk: any Disk) throws(DiskError) {
        self.name = name
        file = try disk.open(name, room: nil)
        let size = try file.size()
        var window = try FileWindow(file, bytes: LogSegmentHeader.size)
        guard let header = window.bytes(at: 0, count: LogSegmentHeader.size).flatMap({ LogSegmentHeader($0) }) else {
            throw DiskError("read \(name)", "its header is damaged")
        }
        identity = header.identity
        entry = Manifest.File(kind: header.kind, number: header.number, id: header.id, end: size)
        var reader = try LogSegmentReader(file, entry, windowBytes: 16 << 10)
        guard let note = reader.firstNotes()[Self.noteName]?.bytes, note.count >= 8,
            note.withUnsafeBytes({ $0.baseAddress!.word(at: 0) }) == size
        else {
            throw DiskError("read \(name)", "it is truncated or damaged")
        }
        summary = Array(note.dropFirst(8))
    }

    /// Passes all records to `body`, in their order.
    /// - Throws: afterwards, if some were damaged.
    package func read(_ body: (LogRecord) -> Void) throws(DiskError) {
        var reader = try LogSegmentReader(file, entry)
        let outcome = reader.read { if case .record(let record) = $0 { body(record) } }
        guard let range = outcome.damaged.first else { return }
        throw DiskError("read \(name)", "it is damaged from byte \(range.lowerBound) to \(range.upperBound)")
    }
}

/// Writes a `RecordFile`. One thread at a time may use it.
package final class RecordFileWriter {
    private static let frameBytes = 256 << 10

    private let file: any DiskFile
    private let id: UInt64
    private let summaryBytes: Int
    private var frame = LogFrame(capacity: RecordFileWriter.frameBytes, owner: nil)
    private var end: Int

    /// Replaces any file of this name.
    /// - Parameters:
    ///   - id: a random number.
    ///   - summaryBytes: the size of the summary that `finish` will get.
    package init(_ name: String, on disk: any Disk, identity: LogIdentity, id: UInt64, summaryBytes: Int)
        throws(DiskError)
    {
        try disk.remove(name)
        file = try disk.open(name, room: 0)
        self.id = id
        self.summaryBytes = summaryBytes
        end = LogSegmentHeader.size + Self.firstFrame(Array(repeating: 0, count: summaryBytes), length: 0).size
        try file.write(LogSegmentHeader(kind: .log, number: 1, id: id, identity: identity).bytes, at: 0)
    }

    package func append(_ record: LogRecord) throws(DiskError) {
        let header = RecordHeader(record)
        if frame.append(header, key: record.key, value: record.value) { return }
        try writeFrame()
        frame = LogFrame(capacity: max(Self.frameBytes, LogFrameHeader.size + header.maxRecordBytes), owner: nil)
        frame.append(header, key: record.key, value: record.value)
    }

    /// Completes the file, and flushes it.
    package func finish(summary: [UInt8]) throws(DiskError) {
        precondition(summary.count == summaryBytes, "the summary fills the room that was left for it")
        try writeFrame()
        frame = Self.firstFrame(summary, length: end)
        try write(at: LogSegmentHeader.size)
        try file.flush()
    }

    private func writeFrame() throws(DiskError) {
        guard frame.size > LogFrameHeader.size else { return }
        frame.include(nil)
        try write(at: end)
        end += frame.size
    }

    private func write(at position: Int) throws(DiskError) {
        try file.write([frame.placed(at: position, flushed: LogSegmentHeader.size, in: id)], at: position)
    }

    private static func firstFrame(_ summary: [UInt8], length: Int) -> LogFrame {
        let key = Array(RecordFile.noteName.utf8)
        let value = withUnsafeBytes(of: UInt64(length).littleEndian) { Array($0) } + summary
        let header = RecordHeader(
            version: Version(rawValue: 1),
            kind: .note,
            keyBytes: key.count,
            valueBytes: value.count
        )
        let frame = LogFrame(capacity: LogFrameHeader.size + header.maxRecordBytes, owner: nil)
        key.withUnsafeBytes { key in value.withUnsafeBytes { _ = frame.append(header, key: key, value: $0) } }
        return frame
    }
}
