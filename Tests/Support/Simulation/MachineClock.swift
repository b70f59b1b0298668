internal import KVMetadata

/// How wrong the clocks of one simulated machine are.
package struct MachineClock: Sendable, Hashable {
    /// Milliseconds that its steady clock counts in 1,000 real ones: 970 to 1,030.
    package var pace: UInt64 = 1000
    /// How far the wall clock is ahead, in milliseconds.
    package var offset: Int64 = 0

    package init(pace: UInt64 = 1000, offset: Int64 = 0) {
        self.pace = pace
        self.offset = offset
    }

    func wall(_ now: UInt64) -> UInt64 { UInt64(max(0, Int64(now) + offset)) }
}

/// The steady clock of one process: it begins with the wall clock's time, and is never set.
struct ProcessClock: Sendable {
    private let startedAt: UInt64
    private let start: UInt64
    private let pace: UInt64

    init(_ clock: MachineClock, now: UInt64) {
        startedAt = now
        start = min(clock.wall(now), SteadyClock.latestStart)
        pace = clock.pace
    }

    func steady(_ now: UInt64) -> UInt64 { start + (now - startedAt) * pace / 1000 }
}
