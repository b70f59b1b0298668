#if canImport(Glibc)
    internal import Glibc
#else
    internal import Darwin
#endif

/// Bytes on their way out: a growing run of raw memory that encoders write into directly.
///
/// Use: `reserve` room for the most that may come, write, `commit` what was written. Owned by one thread.
public final class OutputBuffer {
    /// Lives in raw memory: properties of a class are guarded by checks at run time, which show in every response.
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

    /// The bytes written so far.
    @inlinable public var count: Int { state.pointee.count }
    /// The memory that it holds, in bytes.
    @inlinable public var capacity: Int { state.pointee.capacity }
    /// Where they begin.
    @inlinable public var base: UnsafeMutableRawPointer { state.pointee.base }
    @inlinable package var bytes: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: base, count: count) }

    /// Where to write up to `byteCount` bytes. The pointer holds until the next `reserve`.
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

    package func append(_ bytes: UnsafeRawBufferPointer) {
        guard let source = bytes.baseAddress else { return }
        reserve(bytes.count).copyMemory(from: source, byteCount: bytes.count)
        commit(bytes.count)
    }

    /// Takes back what was written after `count` was read.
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

    /// Gives its memory away, which is to be ended by `free`, and begins anew.
    package func takeMemory() -> UnsafeMutableRawBufferPointer {
        defer { state.pointee = State(capacity: initialCapacity) }
        return UnsafeMutableRawBufferPointer(start: base, count: capacity)
    }

    @usableFromInline
    func shrink() { free(takeMemory().baseAddress) }

    @usableFromInline
    func grow(to needed: Int) {
        let newCapacity = max(needed, min(2 * capacity, capacity + (16 << 20)))
        // Large memory is moved by the system, without a copy.
        guard let newBase = realloc(base, newCapacity) else { fatalError("out of memory for \(newCapacity) bytes") }
        state.pointee.base = newBase
        state.pointee.capacity = newCapacity
    }
}
