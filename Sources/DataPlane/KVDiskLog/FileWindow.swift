/// A buffered reader for a file. It returns unreadable pages as zeros, and remembers them.
struct FileWindow: ~Copyable {
    private let file: any DiskFile
    /// The size of the file, in bytes.
    let size: Int
    private var buffer: UnsafeMutableRawBufferPointer
    /// The part of the file that is in the buffer.
    private var present = 0..<0
    /// The errors of the pages that could not be read, by page number.
    private var errors: [Int: DiskError] = [:]

    /// More unreadable pages than this are the fault of the device or its connection, and not of a few sectors.
    private static let maxBadPages = 16
    /// A page that is given up costs its records, so a device that fails only some reads must get through.
    private static let attempts = 10
    static let usualBytes = 1 << 20
    static let pageBytes = 4096

    init(_ file: any DiskFile, bytes: Int = usualBytes) throws(DiskError) {
        self.file = file
        size = try file.size()
        buffer = .allocate(byteCount: bytes, alignment: Self.pageBytes)
    }

    deinit { buffer.deallocate() }

    /// Returns a range of the file, or nil if it extends past the end. The bytes are valid until the next call.
    mutating func bytes(at position: Int, count: Int) -> UnsafeRawBufferPointer? {
        guard position <= size, count <= size - position else { return nil }
        if position < present.lowerBound || position + count > present.upperBound { read(position, count) }
        let start = position - present.lowerBound
        return UnsafeRawBufferPointer(rebasing: buffer[start..<(start + count)])
    }

    /// Whether a read of a part of this range has failed.
    func hasFailed(in range: Range<Int>) -> Bool {
        errors.keys.contains { range.overlaps($0 * Self.pageBytes..<($0 + 1) * Self.pageBytes) }
    }

    /// A read error that bad sectors do not explain: many pages have failed, or no later page could be read.
    var outage: DiskError? {
        errors.count > Self.maxBadPages ? errors.values.first : errors[(size - 1) / Self.pageBytes]
    }

    private mutating func read(_ position: Int, _ count: Int) {
        let start = position & ~(Self.pageBytes - 1)
        if position + count - start > buffer.count {
            buffer.deallocate()
            buffer = .allocate(byteCount: position + count - start, alignment: Self.pageBytes)
        }
        present = start..<min(size, start + buffer.count)
        let target = UnsafeMutableRawBufferPointer(rebasing: buffer[..<present.count])
        if errors.isEmpty, (try? file.read(into: target, at: start)) == present.count { return }
        for offset in stride(from: 0, to: present.count, by: Self.pageBytes) {
            let page = UnsafeMutableRawBufferPointer(
                rebasing: target[offset..<min(offset + Self.pageBytes, present.count)]
            )
            // A page that has failed stays unreadable, so that all passes over the file see the same bytes.
            let number = (start + offset) / Self.pageBytes
            if errors[number] == nil { errors[number] = fill(page, at: start + offset) }
            if errors[number] != nil { page.initializeMemory(as: UInt8.self, repeating: 0) }
        }
    }

    /// Reads one page, and returns the error if no attempt succeeds.
    private func fill(_ page: UnsafeMutableRawBufferPointer, at position: Int) -> DiskError? {
        var failure = DiskError("read a file", "the file was truncated")
        for _ in 0..<Self.attempts {
            do { if try file.read(into: page, at: position) == page.count { return nil } } catch { failure = error }
        }
        return failure
    }
}
