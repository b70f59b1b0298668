internal import Glibc
internal import KVCluster
internal import KVCore

/// A reading of the clock for a loop's timers. Unlike `MonotonicTime`, it stands still while the machine sleeps.
struct LoopTime: Instant {
    let milliseconds: UInt64

    /// Reads the precise system clock. The cheaper coarse clock advances only every few milliseconds, which is too
    /// rarely for maintenance that runs every millisecond.
    static var now: LoopTime { LoopTime(SteadyClock.stopwatch) }
}

extension LoopTime {
    /// Converts a reading of `SteadyClock.stopwatch`, which is the same clock in finer units.
    init(_ time: StopwatchTime) { milliseconds = time.nanoseconds(since: .zero) / 1_000_000 }
}

/// The clocks of a loop.
struct LoopClock {
    /// When the loop last got events from epoll.
    private(set) var polledAt = SteadyClock.stopwatch
    /// The same time, as the start of the current iteration (pass) of the event loop.
    private(set) var passStart = LoopTime.now
    private let steady = SteadyClock()

    mutating func beginPass() {
        polledAt = SteadyClock.stopwatch
        passStart = LoopTime(polledAt)
    }

    /// The server's monotonic clock at this moment.
    var now: MonotonicTime { steady.now }
}
