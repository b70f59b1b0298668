package import Glibc
package import KVCore

/// The clock for a server's deadlines, leases and ages.
///
/// It starts at the wall clock's time, in milliseconds since 1970, and is never adjusted. It also runs while the
/// machine sleeps. So a correction of the wall clock makes nothing happen early or late.
package struct SteadyClock: Sendable {
    /// The latest time at which the clock starts: the year 2100. Deadlines end at `TimeToLive.latest`, so a later start
    /// would let a wrong wall clock shorten times to live.
    package static let latestStart: UInt64 = 4_102_444_800_000

    private static let start = min(read(CLOCK_REALTIME), latestStart) &- read(CLOCK_BOOTTIME)
    private let start = Self.start

    package init() {}

    package var now: MonotonicTime { MonotonicTime(milliseconds: start &+ Self.read(CLOCK_BOOTTIME)) }

    /// The wall clock, in milliseconds since 1970.
    package static var wall: WallTime { WallTime(milliseconds: read(CLOCK_REALTIME)) }

    /// The wall clock, in microseconds since 1970.
    package static var wallMicroseconds: UInt64 { nanoseconds(of: CLOCK_REALTIME) / 1000 }

    /// Nanoseconds since an arbitrary start, to measure durations.
    package static var stopwatch: StopwatchTime { StopwatchTime(nanoseconds: nanoseconds(of: CLOCK_MONOTONIC)) }

    /// The CPU time of the calling thread.
    package static var workNanoseconds: UInt64 { nanoseconds(of: CLOCK_THREAD_CPUTIME_ID) }

    private static func nanoseconds(of clock: clockid_t) -> UInt64 {
        var time = timespec()
        clock_gettime(clock, &time)
        return UInt64(max(0, time.tv_sec)) * 1_000_000_000 + UInt64(time.tv_nsec)
    }

    package static func read(_ clock: clockid_t) -> UInt64 {
        var time = timespec()
        clock_gettime(clock, &time)
        return UInt64(max(0, time.tv_sec)) * 1000 + UInt64(time.tv_nsec) / 1_000_000
    }
}
