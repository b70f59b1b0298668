/// A directory on a disk, as the log uses it: a few files, no folders below. Tests put a simulated one in its place.
///
/// All functions may be called by several threads. None ends the process, whatever the disk does.
package protocol Disk: Sendable {
    /// The names of all files, in any order.
    func names() throws(DiskError) -> [String]

    /// Opens a file.
    /// - Parameter room: nil = for reading; the file must exist. Otherwise for writing too: it is created if it is
    ///   missing, and the disk
    ///   keeps at least so many bytes for it from then on.
    func open(_ name: String, room: Int?) throws(DiskError) -> any DiskFile

    /// Replaces the file that has the new name, if there is one.
    func rename(_ name: String, to newName: String) throws(DiskError)

    /// Succeeds if there is no such file.
    func remove(_ name: String) throws(DiskError)

    /// Returns once a power cut cannot undo what was done to names before.
    func flushNames() throws(DiskError)
}

/// An open file. It stays the same file when it is renamed or removed.
package protocol DiskFile: Sendable {
    func size() throws(DiskError) -> Int

    /// Reads until the buffer is full or the file ends, and returns the number of bytes.
    func read(into buffer: UnsafeMutableRawBufferPointer, at position: Int) throws(DiskError) -> Int

    /// Writes the parts one behind the other.
    func write(_ parts: [UnsafeRawBufferPointer], at position: Int) throws(DiskError)

    /// Cuts the file's end off.
    func truncate(to size: Int) throws(DiskError)

    /// Returns once a power cut cannot undo what was written before. After an error, what was written since the last
    /// flush may never reach the disk, even if a later flush succeeds.
    func flush() throws(DiskError)
}

extension DiskFile {
    func write(_ bytes: [UInt8], at position: Int) throws(DiskError) {
        try bytes.span.bytes.withUnsafeBytes { (buffer) throws(DiskError) in try write([buffer], at: position) }
    }

    /// Brings bytes that can be read to the disk. A flush alone skips those whose earlier flush has failed.
    func writeAgain(_ range: Range<Int>) throws(DiskError) {
        let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: range.count, alignment: 1)
        defer { buffer.deallocate() }
        if !range.isEmpty {
            let count = try read(into: buffer, at: range.lowerBound)
            try write([UnsafeRawBufferPointer(rebasing: buffer[..<count])], at: range.lowerBound)
        }
        try flush()
    }
}

/// What a disk refused to do.
package struct DiskError: Error, Hashable, CustomStringConvertible {
    /// What was tried, with the file's name: `write log-7`.
    package var action: String
    /// The system's error message.
    package var reason: String
    /// There is no room, or a limit is reached. Otherwise the disk fails.
    package var isFull: Bool

    package init(_ action: String, _ reason: String, isFull: Bool = false) {
        self.action = action
        self.reason = reason
        self.isFull = isFull
    }

    package var description: String { "cannot \(action): \(reason)" }
}
