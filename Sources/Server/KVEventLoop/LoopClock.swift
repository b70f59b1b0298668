internal import Glibc
internal import KVCore

/// A reading of the clock for a loop's timers. Unlike `MonotonicTime`, it stands still while the machine sleeps.
struct LoopTime: Instant {
    let milliseconds: UInt64

    /// Reads the precise system clock. The cheaper coarse clock advances only every few milliseconds, which is too
    /// rarely for maintenance that runs every millisecond.
    static var now: LoopTime { LoopTime(milliseconds: SteadyClock.read(CLOCK_MONOTONIC)) }
}

/// A reading of the clock that measures queueing delay for load shedding. It stops while the loop is idle with blocked
/// connections, so that time spent waiting for a slow client is not mistaken for overload.
struct BusyTime: Instant {
    let milliseconds: UInt64
}

/// The clocks of a loop.
struct LoopClock {
    /// When the current iteration (pass) of the event loop began.
    private(set) var passStart = LoopTime.now
    /// For how many milliseconds the loop was idle while connections waited.
    private var idle: UInt64 = 0
    private let steady = SteadyClock()

    mutating func beginPass() { passStart = .now }

    /// Begins a pass after a wait that does not count as busy.
    /// - Parameter busy: `busyNow` when the last pass ended.
    mutating func beginPass(after busy: BusyTime) {
        beginPass()
        idle = passStart.milliseconds - busy.milliseconds
    }

    /// The busy time when the pass began.
    var busy: BusyTime { busy(at: passStart) }
    var busyNow: BusyTime { busy(at: .now) }

    /// The server's monotonic clock at this moment.
    var now: MonotonicTime { steady.now }

    private func busy(at time: LoopTime) -> BusyTime { BusyTime(milliseconds: time.milliseconds - idle) }
}
