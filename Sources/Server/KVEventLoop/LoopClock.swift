internal import Glibc
internal import KVCore
internal import KVMetadata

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
    /// The earliest time at which the bytes that the last poll has newly reported can have arrived.
    private(set) var eventsSince = SteadyClock.stopwatch
    /// The time that the loop has spent outside of polls.
    private(set) var busyNanoseconds: UInt64 = 0
    /// Until when the sockets that the last poll has not reported are known to have been quiet.
    private(set) var quietUntil = SteadyClock.stopwatch
    private var isIdlePass = false
    private let steady = SteadyClock()

    /// After a longer pass the loop does not sleep at once, so that it knows which bytes have arrived during that pass.
    private static var shortPassNanoseconds: UInt64 { 500_000 }
    /// The same for the idle pass that follows, so that a slow machine gets to sleep at all.
    private static var idlePassNanoseconds: UInt64 { 100_000_000 }

    /// Begins a pass. `poll` waits for events, for at most the milliseconds that it gets, and returns their number.
    @inline(__always)
    mutating func beginPass(timeoutMilliseconds: Int, poll: (Int) -> Int) {
        let start = SteadyClock.stopwatch
        let limit = isIdlePass ? Self.idlePassNanoseconds : Self.shortPassNanoseconds
        let timeout = start.nanoseconds(since: quietUntil) > limit ? 0 : timeoutMilliseconds
        busyNanoseconds &+= start.nanoseconds(since: polledAt)
        isIdlePass = poll(timeout) == 0 && timeout < timeoutMilliseconds
        polledAt = SteadyClock.stopwatch
        passStart = LoopTime(polledAt)
        // A poll that has outlasted its timeout has not watched the sockets for that long: the process has stood still.
        let watchedUntil = min(polledAt, start.later(byNanoseconds: UInt64(timeout) * 1_000_000))
        eventsSince = timeout == 0 ? quietUntil : watchedUntil
        quietUntil = watchedUntil
    }

    /// The server's monotonic clock at this moment.
    var now: MonotonicTime { steady.now }
}
