import KVCore

/// How far a wall clock is ahead of this process's monotonic clock, in milliseconds. Unlike a reading of that wall
/// clock, it stays true while time passes.
package typealias ClockOffset = Int64

extension WallTime {
    /// The wall clock's offset, if it showed this time at `now`.
    func offset(at now: MonotonicTime) -> ClockOffset {
        Int64(min(milliseconds, TimeToLive.latest)) - Int64(min(now.milliseconds, TimeToLive.latest))
    }

    /// The time that a wall clock with this offset shows at `now`. It is never zero, which stands for no time.
    @inline(__always)
    init(_ now: MonotonicTime, _ offset: ClockOffset) {
        self.init(milliseconds: UInt64(Swift.max(1, Int64(min(now.milliseconds, TimeToLive.latest)) &+ offset)))
    }
}
