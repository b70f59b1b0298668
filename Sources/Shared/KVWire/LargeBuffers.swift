internal import Synchronization

/// Counts how often the buffers of this process have grown large. A server keeps memory for them while that is often.
package enum LargeBuffers {
    private static var leastBytes: Int { 256 << 10 }
    private static let counter = Atomic(0)

    package static var growthCount: Int { counter.load(ordering: .relaxed) }

    package static func noteGrowth(to byteCount: Int) {
        if byteCount >= leastBytes { counter.wrappingAdd(1, ordering: .relaxed) }
    }
}
