internal import Glibc
internal import KVWire

/// A FIFO buffer for a connection's unhandled input or unsent output. It allocates no memory while it is empty.
package struct ByteQueue: ~Copyable {
    private var base: UnsafeMutableRawPointer?
    private var start = 0
    package private(set) var count = 0
    /// The size of the allocation, in bytes.
    package private(set) var capacity = 0

    package init() {}

    deinit { free(base) }

    package var isEmpty: Bool { count == 0 }
    /// The part of the allocation that has been written to, including bytes that were already consumed.
    var usedBytes: Int { start + count }

    package var bytes: UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(start: base.map { UnsafeRawPointer($0 + start) }, count: count)
    }

    /// The free space after the last byte. Call `commit` after writing to it.
    package var room: UnsafeMutableRawBufferPointer {
        UnsafeMutableRawBufferPointer(start: base.map { $0 + start + count }, count: capacity - start - count)
    }

    package mutating func commit(_ byteCount: Int) {
        count += byteCount
        assert(start + count <= capacity, "more was committed than there is room")
    }

    package mutating func append(_ bytes: UnsafeRawBufferPointer) {
        guard bytes.count > 0 else { return }
        if room.count < bytes.count { reserve(count + bytes.count) }
        room.copyMemory(from: bytes)
        commit(bytes.count)
    }

    /// Replaces the content with a copy of `bytes`, which must not point into this queue.
    mutating func replace(with bytes: UnsafeRawBufferPointer) {
        count = 0
        start = 0
        if capacity < bytes.count || capacity > 2 * bytes.count { clear() }
        append(bytes)
    }

    /// Appends a buffer's contents, except for the first `skipped` bytes. Takes over the buffer's memory if that avoids
    /// a large copy.
    mutating func append(from buffer: OutputBuffer, skipping skipped: Int = 0) {
        let bytes = UnsafeRawBufferPointer(rebasing: buffer.bytes[skipped...])
        guard isEmpty && bytes.count >= Self.worthTakingBytes else { return append(bytes) }
        clear()
        start = skipped
        count = bytes.count
        let memory = buffer.takeMemory()
        base = memory.baseAddress
        capacity = memory.count
    }

    private static let worthTakingBytes = 256 << 10

    /// Grows the allocation to at least `byteCount` bytes, including the content.
    package mutating func reserve(_ byteCount: Int) {
        if start > 0, let base {
            memmove(base, base + start, count)
            start = 0
        }
        guard byteCount > capacity else { return }
        base = LargeBuffers.grow(base, from: capacity, to: byteCount)
        capacity = byteCount
    }

    package mutating func consume(_ byteCount: Int) {
        assert(byteCount <= count, "more was consumed than there is")
        start += byteCount
        count -= byteCount
        if count == 0 { clear() }
    }

    package mutating func clear() {
        free(base)
        base = nil
        start = 0
        count = 0
        capacity = 0
    }
}
