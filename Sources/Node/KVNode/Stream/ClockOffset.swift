import KVCore
import Synchronization

/// Converts this node's monotonic clock to a wall clock. Any thread may use it.
struct ClockOffset: ~Copyable, Sendable {
    /// How far the wall clock is ahead, in milliseconds, modulo 2^64.
    private let ahead = Atomic<UInt64>(0)

    /// Updates the offset from simultaneous readings of both clocks.
    func set(wall: WallTime, at now: MonotonicTime) {
        ahead.store(wall.milliseconds &- now.milliseconds, ordering: .relaxed)
    }

    func wall(at now: MonotonicTime) -> WallTime {
        WallTime(milliseconds: now.milliseconds &+ ahead.load(ordering: .relaxed))
    }
}
