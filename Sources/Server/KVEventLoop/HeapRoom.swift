internal import CLinux
internal import Glibc
internal import KVCore

/// Keeps memory for the large buffers of one event loop, while such buffers are frequent.
///
/// A large value passes through several buffers, and the page faults of new ones cost as much as the rest of its call.
/// The heap maps a large buffer only if it has no free space for it, and gives free space back only at its end. So the
/// *room* is free space in front of an allocated block. All kinds of buffers reuse its pages, and none can enlarge it.
///
/// Each thread has a heap of its own, so only the loop's thread may use this.
struct HeapRoom: ~Copyable {
    /// Buffers are frequent while so many of them grow large within a period.
    private static var frequentCount: Int { 16 }
    private static var periodMilliseconds: UInt64 { 1000 }
    /// The heap keeps this much without a room.
    private static var leastBytes: Int { 4 << 20 }
    /// Giving the pages back blocks the loop for some milliseconds at this size.
    private static var maxBytes: Int { 128 << 20 }
    private static var trimMilliseconds: UInt64 { 100 }

    /// The size of the room, or 0 while there is none.
    private(set) var bytes = 0
    private var lastBlock: UnsafeMutableRawPointer?
    /// The largest room so far. Small blocks that were allocated in it can keep that space in the heap, where large
    /// buffers then leave their pages.
    private var largestBytes = 0
    private var trimDueAt = LoopTime.zero
    private var period = (end: LoopTime.zero, growthCount: 0)
    private var wasFrequent = false
    private let trim: () -> Void

    /// - Parameter trim: gives the heap's free pages back to the system.
    init(trim: @escaping () -> Void = { linux_trim_heap() }) { self.trim = trim }

    deinit { free(lastBlock) }

    /// Makes the room, or gives it back to the system.
    /// - Parameters:
    ///   - growthCount: the value of `LargeBuffers.growthCount`.
    ///   - unusedBytes: the loop's share of the memory budget that nothing uses. A new room takes a quarter of it, and
    ///     goes back when it is more than half.
    mutating func follow(growthCount: Int, unusedBytes: Int, now: LoopTime) {
        let isFrequent = growthCount - period.growthCount >= Self.frequentCount
        if now >= period.end {
            period = (now + Self.periodMilliseconds, growthCount)
            wasFrequent = isFrequent
        }
        let isWanted = isFrequent || wasFrequent
        if bytes > 0, !isWanted || bytes > unusedBytes / 2 {
            free(lastBlock.take())
            trim()
            bytes = 0
        } else if bytes == 0, isWanted, unusedBytes / 4 >= Self.leastBytes {
            bytes = min(Self.maxBytes, unusedBytes / 4)
            largestBytes = max(largestBytes, bytes)
            lastBlock = linux_make_heap_room(bytes)
        } else if isWanted, largestBytes > unusedBytes / 2, now >= trimDueAt {
            trim()
            trimDueAt = now + Self.trimMilliseconds
        }
    }
}
