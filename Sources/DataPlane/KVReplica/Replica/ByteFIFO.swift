import Glibc
import KVWire

/// A FIFO queue of bytes in one contiguous buffer. A position is an offset into the sequence of all bytes ever added,
/// so it stays valid when the buffer is compacted or reallocated.
package struct ByteFIFO: ~Copyable {
    private var memory: UnsafeMutableRawPointer?
    package private(set) var capacity = 0
    /// Where the first byte is in `memory`.
    private var offset = 0
    package private(set) var count = 0
    /// The position of the first byte.
    package private(set) var start = 0

    package init() {}

    deinit { free(memory) }

    var end: Int { start + count }
    package var isEmpty: Bool { count == 0 }

    /// Returns the address of the byte at a position. It is valid until the queue changes.
    package func address(of position: Int) -> UnsafeMutableRawPointer {
        precondition(position >= start && position < end, "a position of the queue")
        return memory.unsafelyUnwrapped + offset + (position - start)
    }

    /// Adds bytes, which the caller writes at the returned address.
    @inline(__always)
    package mutating func append(count added: Int) -> UnsafeMutableRawPointer {
        if offset + count + added > capacity { makeRoom(for: added) }
        defer { count += added }
        return memory.unsafelyUnwrapped + offset + count
    }

    package mutating func removeFirst(_ removed: Int) {
        precondition(removed <= count, "no more than the queue has")
        count -= removed
        start += removed
        offset = count == 0 ? 0 : offset + removed
        if capacity > MemoryBudget.leastShardBytes { trim() }
    }

    /// Removes bytes from the end, to undo all or part of the last `append`.
    mutating func removeLast(_ removed: Int) {
        precondition(removed <= count, "no more than the queue has")
        count -= removed
    }

    /// Frees the buffer if the queue is empty.
    package mutating func trim() {
        guard isEmpty else { return }
        free(memory)
        memory = nil
        capacity = 0
    }

    @inline(never)
    private mutating func makeRoom(for added: Int) {
        if let memory, offset > 0 { memmove(memory, memory + offset, count) }
        offset = 0
        // Grow unless the free space is at least half the content. That bounds the moves per byte to two on average.
        guard count + count / 2 + added > capacity else { return }
        let newCapacity = max(1024, 2 * count + added)
        memory = LargeBuffers.grow(memory, from: capacity, to: newCapacity)
        capacity = newCapacity
    }
}

extension [UInt8] {
    /// Appends a value's in-memory representation.
    @inlinable
    package mutating func append(bytesOf value: some BitwiseCopyable) {
        Swift.withUnsafeBytes(of: value) { append(contentsOf: $0) }
    }
}
