import Glibc
import KVDiskLog
import KVOperations

/// Partitions entries into buckets, so that a caller can process a large data set one bucket at a time.
///
/// An entry is a fixed-size header and some bytes. Entries beyond the memory limit go to a temporary file, which has no
/// name, and therefore disappears when the process exits.
final class SpillBuckets<Header: BitwiseCopyable> {
    private struct Bucket {
        /// The parts of the file that hold the bucket's older entries.
        var extents: [Range<Int>] = []
        var buffer: [UInt8] = []
    }

    private let bufferBytes: Int
    private var buckets: [Bucket]
    private var file: (any DiskFile)?
    private var fileBytes = 0
    private var failure: DiskError?

    /// - Parameter memoryBytes: the approximate limit for the buffers of all buckets together.
    init(count: Int, memoryBytes: Int = 32 << 20) {
        buckets = Array(repeating: Bucket(), count: count)
        bufferBytes = memoryBytes / count
    }

    var count: Int { buckets.count }

    /// Adds an entry. If the file cannot be written, `drain` throws.
    func append(_ header: Header, _ bytes: [UInt8] = [], to index: Int) {
        guard failure == nil else { return }
        withUnsafeBytes(of: header) { buckets[index].buffer.append(contentsOf: $0) }
        withUnsafeBytes(of: bytes.count) { buckets[index].buffer.append(contentsOf: $0) }
        buckets[index].buffer.append(contentsOf: bytes)
        guard buckets[index].buffer.count > bufferBytes else { return }
        do throws(DiskError) { try spill(index) } catch { failure = error }
    }

    /// Passes a bucket's entries to `body` in the order in which they were added, and empties the bucket.
    /// - Throws: if the temporary file could not be written or read.
    func drain(_ index: Int, _ body: (Header, UnsafeRawBufferPointer) -> Void) throws(CommandFailure) {
        let bucket = exchange(&buckets[index], with: Bucket())
        do throws(DiskError) {
            if let failure { throw failure }
            for extent in bucket.extents {
                let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: extent.count, alignment: 1)
                defer { buffer.deallocate() }
                guard try file?.read(into: buffer, at: extent.lowerBound) == extent.count else {
                    throw DiskError("read a temporary file", "it is truncated")
                }
                Self.decode(UnsafeRawBufferPointer(buffer), body)
            }
        } catch {
            throw CommandFailure("\(error); set TMPDIR to a directory with free space for temporary files")
        }
        bucket.buffer.withUnsafeBytes { Self.decode($0, body) }
    }

    private static func decode(_ bytes: UnsafeRawBufferPointer, _ body: (Header, UnsafeRawBufferPointer) -> Void) {
        var offset = 0
        while offset < bytes.count {
            let header = bytes.loadUnaligned(fromByteOffset: offset, as: Header.self)
            offset += MemoryLayout<Header>.size
            let length = bytes.loadUnaligned(fromByteOffset: offset, as: Int.self)
            offset += MemoryLayout<Int>.size
            body(header, UnsafeRawBufferPointer(rebasing: bytes[offset..<offset + length]))
            offset += length
        }
    }

    private func spill(_ index: Int) throws(DiskError) {
        if file == nil { file = try Self.makeFile() }
        let buffer = exchange(&buckets[index].buffer, with: [])
        try buffer.span.bytes.withUnsafeBytes { (bytes) throws(DiskError) -> Void in
            try file?.write([bytes], at: fileBytes)
        }
        buckets[index].extents.append(fileBytes..<fileBytes + buffer.count)
        fileBytes += buffer.count
    }

    /// Prefers /var/tmp, because /tmp is often kept in memory.
    private static func makeFile() throws(DiskError) -> any DiskFile {
        let fallback = access("/var/tmp", W_OK) == 0 ? "/var/tmp" : "/tmp"
        let disk = try FileDisk(reading: getenv("TMPDIR").map { String(cString: $0) } ?? fallback)
        let name = "shardkv-temporary-\(UInt64.random(in: 0 ... .max))"
        let file = try disk.open(name, room: 0)
        try disk.remove(name)
        return file
    }
}
