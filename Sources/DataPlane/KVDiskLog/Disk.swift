/// The flat directory in which the log keeps its files. Tests substitute a simulated disk.
///
/// All functions may be called by several threads. None terminates the process, whatever the disk does.
package protocol Disk: Sendable {
    /// The names of all files, in any order.
    func names() throws(DiskError) -> [String]

    /// Opens a file.
    /// - Parameter room: the number of bytes to preallocate; the file is opened for writing, and created if it is
    ///   missing. With nil, an existing file is opened for reading only.
    func open(_ name: String, room: Int?) throws(DiskError) -> any DiskFile

    /// Renames a file, replacing any file that already has the new name.
    func rename(_ name: String, to newName: String) throws(DiskError)

    /// Deletes a file. A missing file is not an error.
    func remove(_ name: String) throws(DiskError)

    /// Makes all earlier creations, renames and deletions durable, like an fsync of the directory.
    func flushNames() throws(DiskError)

    /// How many more bytes the files may take, or nil if that is unknown.
    var freeBytes: Int? { get }
}

extension Disk {
    package var freeBytes: Int? { nil }
}

/// An open file. It stays the same file when it is renamed or removed.
package protocol DiskFile: AnyObject, Sendable {
    func size() throws(DiskError) -> Int

    /// Reads until the buffer is full or the file ends, and returns the number of bytes.
    func read(into buffer: UnsafeMutableRawBufferPointer, at position: Int) throws(DiskError) -> Int

    /// Writes the parts consecutively, starting at `position`.
    func write(_ parts: [UnsafeRawBufferPointer], at position: Int) throws(DiskError)

    /// Truncates the file to `size` bytes.
    func truncate(to size: Int) throws(DiskError)

    /// Makes all earlier writes durable, like `fdatasync`. After an error, the data written since the last flush may
    /// never reach the disk, even if a later flush succeeds.
    func flush() throws(DiskError)

    /// Drops a flushed range from the system's cache, so that the next read of it reaches the device.
    func evict(_ range: Range<Int>)
}

extension DiskFile {
    package func evict(_ range: Range<Int>) {}

    func write(_ bytes: [UInt8], at position: Int) throws(DiskError) {
        try bytes.span.bytes.withUnsafeBytes { (buffer) throws(DiskError) in try write([buffer], at: position) }
    }

    /// Reads a range, rewrites it and flushes it. A flush alone would skip pages whose earlier flush failed.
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

/// A failed disk operation.
package struct DiskError: Error, Hashable, CustomStringConvertible {
    /// The operation and its file, such as `write log-7`.
    package var action: String
    /// The system's error message.
    package var reason: String
    /// Whether the cause is a lack of space or a quota, as opposed to a failing disk.
    package var isFull: Bool

    package init(_ action: String, _ reason: String, isFull: Bool = false) {
        self.action = action
        self.reason = reason
        self.isFull = isFull
    }

    package var description: String { "cannot \(action): \(reason)" }
}
