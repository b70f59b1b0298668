internal import Glibc

/// The clocks of a loop.
struct LoopClock {
    /// The start of the pass, in milliseconds of the monotonic clock. Timers use it.
    private(set) var monotonic: UInt64 = 0
    /// The total time in which the loop was idle while some connections were waiting.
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

    /// The loop's busy time at the start of the pass, in milliseconds. It leaves out idle time, so a client that reads
    /// slowly does not make the loop look overloaded.
    var busy: UInt64 { monotonic - idle }
    /// `busy` at this moment.
    var busyNow: UInt64 { Self.milliseconds(CLOCK_MONOTONIC) - idle }

    /// The steady clock at this moment.
    var now: UInt64 { steady.milliseconds }

    private static func milliseconds(_ clock: clockid_t) -> UInt64 { SteadyClock.read(clock) }
}
