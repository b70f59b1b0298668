internal import Glibc

/// The clocks of a loop.
struct LoopClock {
    /// Milliseconds since some start, never set back, when the pass began: for timers.
    private(set) var monotonic: UInt64 = 0
    /// How much of that the loop had nothing to do while connections waited for something.
    private var idle: UInt64 = 0
    private let steady = SteadyClock()

    init() { beginPass() }

    /// Not the coarse clock, which stands still for several milliseconds: slices of maintenance are a millisecond
    /// apart.
    mutating func beginPass() { monotonic = Self.milliseconds(CLOCK_MONOTONIC) }

    /// As `beginPass()`, where connections wait.
    /// - Parameter busy: `busyNow` when the last pass ended.
    mutating func beginPass(after busy: UInt64) {
        beginPass()
        idle = monotonic - busy
    }

    /// Milliseconds in which the loop was busy, when the pass began: those in which a connection that waits for its
    /// client to read does not hurry are not counted.
    var busy: UInt64 { monotonic - idle }
    /// `busy` at this moment.
    var busyNow: UInt64 { Self.milliseconds(CLOCK_MONOTONIC) - idle }

    /// Of the steady clock, at this moment.
    var now: UInt64 { steady.milliseconds }

    private static func milliseconds(_ clock: clockid_t) -> UInt64 { SteadyClock.read(clock) }
}
