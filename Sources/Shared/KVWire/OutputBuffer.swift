#if canImport(Glibc)
    internal import Glibc
#else
    internal import Darwin
#endif

/// A growable buffer of outgoing bytes that encoders write into directly.
///
/// Call `reserve` with the maximum size, write the bytes, and then `commit` the actual size. Only one thread may use
/// it.
public final class OutputBuffer {
    /// The state is kept in raw memory, because Swift's run-time exclusivity checks on class properties would slow down
    /// every response.
    @usableFromInline
    struct State {
        @usableFromInline var base: UnsafeMutableRawPointer
        @usableFromInline var capacity: Int
        @usableFromInline var count = 0

        @usableFromInline
        init(capacity: Int) {
            self.capacity = capacity
            guard let memory = malloc(capacity) else { fatalError("out of memory for \(capacity) bytes") }
            base = memory
        }
    }

    @usableFromInline let state: UnsafeMutablePointer<State>
    @usableFromInline let initialCapacity: Int

    package init(capacity: Int = 256 << 10) {
        initialCapacity = capacity
        state = .allocate(capacity: 1)
        state.initialize(to: State(capacity: capacity))
    }

    deinit {
        free(state.pointee.base)
        state.deallocate()
    }

    /// The number of bytes written so far.
    @inlinable public var count: Int { state.pointee.count }
    /// The size of the allocated memory, in bytes.
    @inlinable public var capacity: Int { state.pointee.capacity }
    /// The address of the buffer's first byte.
    @inlinable public var base: UnsafeMutableRawPointer { state.pointee.base }
    @inlinable package var bytes: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: base, count: count) }

    /// Returns space for up to `byteCount` more bytes. The pointer is valid until the next `reserve`.
    @inlinable
    package func reserve(_ byteCount: Int) -> UnsafeMutableRawPointer {
        if capacity - count < byteCount { grow(to: count + byteCount) }
        return base + count
    }

    @inlinable
    package func commit(_ byteCount: Int) {
        state.pointee.count += byteCount
        assert(count <= capacity, "more was committed than reserved")
    }

    @inlinable
    package func append(_ bytes: UnsafeRawBufferPointer) {
        guard let source = bytes.baseAddress else { return }
        reserve(bytes.count).copyMemory(from: source, byteCount: bytes.count)
        commit(bytes.count)
    }

    /// Discards all bytes after the first `count`.
    @inlinable
    package func truncate(to count: Int) {
        assert(count <= self.count)
        state.pointee.count = count
    }

    /// Empties the buffer. It frees only unusually large memory, so that a series of Gets of large values does not
    /// allocate each time.
    @inlinable
    public func clear() {
        state.pointee.count = 0
        if capacity > 8 * initialCapacity { shrink() }
    }

    /// Hands the buffer's memory to the caller, who must `free` it, and resets the buffer to empty.
    package func takeMemory() -> UnsafeMutableRawBufferPointer {
        defer { state.pointee = State(capacity: initialCapacity) }
        return UnsafeMutableRawBufferPointer(start: base, count: capacity)
    }

    @usableFromInline
    func shrink() { free(takeMemory().baseAddress) }

    @usableFromInline
    func grow(to needed: Int) {
        let newCapacity = max(needed, min(2 * capacity, capacity + (16 << 20)))
        state.pointee.base = LargeBuffers.grow(base, from: capacity, to: newCapacity)
        state.pointee.capacity = newCapacity
    }
}
