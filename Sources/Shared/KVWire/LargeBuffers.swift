internal import Synchronization

#if canImport(Glibc)
    internal import Glibc
#else
    internal import Darwin
#endif

/// Grows the buffers of this process, and counts how often they grow large. A server's threads keep memory for them
/// while that is often.
package enum LargeBuffers {
    private static var leastBytes: Int { 256 << 10 }
    private static let counter = Atomic(0)

    package static var growthCount: Int { counter.load(ordering: .relaxed) }

    /// Like `realloc`, but it traps if the system has no memory.
    package static func grow(_ memory: UnsafeMutableRawPointer?, from oldBytes: Int, to newBytes: Int)
        -> UnsafeMutableRawPointer
    {
        if newBytes >= leastBytes { counter.wrappingAdd(1, ordering: .relaxed) }
        // A small block may come from the heap of another thread. `realloc` would stay there, and miss the memory that
        // this thread keeps.
        let becomesLarge = oldBytes < leastBytes && newBytes >= leastBytes
        guard let grown = becomesLarge ? malloc(newBytes) : realloc(memory, newBytes) else {
            fatalError("out of memory for \(newBytes) bytes")
        }
        if becomesLarge, let memory {
            grown.copyMemory(from: memory, byteCount: oldBytes)
            free(memory)
        }
        return grown
    }
}
