/// A buffered reader for a file. Unreadable pages are returned as zeros, so that they fail their checksums.
struct FileWindow: ~Copyable {
    private let file: any DiskFile
    /// The size of the file, in bytes.
    let size: Int
    private var buffer: UnsafeMutableRawBufferPointer
    /// The part of the file that is in the buffer.
    private var present = 0..<0

    private static let usualBytes = 1 << 20
    private static let pageBytes = 4096

    init(_ file: any DiskFile) throws(DiskError) {
        self.file = file
        size = try file.size()
        buffer = .allocate(byteCount: Self.usualBytes, alignment: Self.pageBytes)
    }

    deinit { buffer.deallocate() }

    /// Returns a range of the file, or nil if it extends past the end. The bytes are valid until the next call.
    mutating func bytes(at position: Int, count: Int) -> UnsafeRawBufferPointer? {
        guard position <= size, count <= size - position else { return nil }
        if position < present.lowerBound || position + count > present.upperBound { read(position, count) }
        let start = position - present.lowerBound
        return UnsafeRawBufferPointer(rebasing: buffer[start..<(start + count)])
    }

    private mutating func read(_ position: Int, _ count: Int) {
        let start = position & ~(Self.pageBytes - 1)
        if position + count - start > buffer.count {
            buffer.deallocate()
            buffer = .allocate(byteCount: position + count - start, alignment: Self.pageBytes)
        }
        present = start..<min(size, start + buffer.count)
        let target = UnsafeMutableRawBufferPointer(rebasing: buffer[..<present.count])
        if (try? file.read(into: target, at: start)) == present.count { return }
        for offset in stride(from: 0, to: present.count, by: Self.pageBytes) {
            let page = UnsafeMutableRawBufferPointer(
                rebasing: target[offset..<min(offset + Self.pageBytes, present.count)]
            )
            if (try? file.read(into: page, at: start + offset)) != page.count {
                page.initializeMemory(as: UInt8.self, repeating: 0)
            }
        }
    }
}
