internal import Glibc
internal import KVCore

/// A reading of the clock for a loop's timers. Unlike `MonotonicTime`, it stands still while the machine sleeps.
struct LoopTime: Instant {
    let milliseconds: UInt64

    /// Reads the exact clock. The coarse one stands still for several milliseconds, and slices of maintenance are one
    /// millisecond apart.
    static var now: LoopTime { LoopTime(milliseconds: SteadyClock.read(CLOCK_MONOTONIC)) }
}

/// A reading of a clock that stands still while its loop is idle and connections wait. So the time that a connection
/// waits for a slow client does not count as load.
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
