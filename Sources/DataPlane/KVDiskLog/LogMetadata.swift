import KVCore
import Synchronization

/// Small named metadata values that the write-ahead log stores beside the records. The newest value of a name wins.
///
/// Each log file begins with all notes, so that older files can be deleted.
final class LogMetadata: Sendable {
    struct Note {
        /// A sequence number, greater than that of every earlier note.
        var number: UInt64
        var bytes: [UInt8]
    }

    private struct State {
        var notes: [String: Note]
        var lastNumber: UInt64
        var unwritten: Set<String> = []
        /// The notes that were new in the last frame. The next one repeats them, in case that frame gets damaged.
        var writtenOnce: Set<String> = []
    }

    private let state: Mutex<State>

    init(_ notes: [String: Note]) {
        state = Mutex(State(notes: notes, lastNumber: notes.values.map(\.number).max() ?? 0))
    }

    subscript(name: String) -> [UInt8]? { state.withLock { $0.notes[name]?.bytes } }

    func set(_ name: String, to bytes: [UInt8]) {
        state.withLock { state in
            state.lastNumber += 1
            state.notes[name] = Note(number: state.lastNumber, bytes: bytes)
            state.unwritten.insert(name)
        }
    }

    func isUnwritten(_ name: String) -> Bool { state.withLock { $0.unwritten.contains(name) } }

    /// Returns a frame with all notes, or with those that were set lately. Returns nil if there are none.
    func takeFrame(all: Bool) -> LogFrame? {
        state.withLock { state in
            guard all || !state.unwritten.isEmpty else { return nil }
            let names = all ? Set(state.notes.keys) : state.unwritten.union(state.writtenOnce)
            state.writtenOnce = all ? names : state.unwritten
            state.unwritten = []
            if names.isEmpty { return nil }
            let records = names.sorted().map { name in
                let note = state.notes[name]!
                return (Self.header(name, note), name, note)
            }
            let frame = LogFrame(capacity: records.reduce(LogFrameHeader.size) { $0 + $1.0.maxRecordBytes }, owner: nil)
            for (header, name, note) in records {
                Array(name.utf8).withUnsafeBytes { key in
                    note.bytes.withUnsafeBytes { _ = frame.append(header, key: key, value: $0) }
                }
            }
            return frame
        }
    }

    /// Marks all notes as unwritten, after the frame from `takeFrame` could not be written.
    func putBack() { state.withLock { $0.unwritten = Set($0.notes.keys) } }

    private static func header(_ name: String, _ note: Note) -> RecordHeader {
        RecordHeader(
            version: Version(rawValue: note.number),
            deadline: 0,
            kind: .note,
            keyBytes: name.utf8.count,
            valueBytes: note.bytes.count
        )
    }
}
