internal import Glibc

/// The clock by which a server judges all that waits: deadlines, leases, ages.
///
/// It shows milliseconds since 1970 as the wall clock did when the process first looked, and is never set: it goes on
/// by itself, also while the machine sleeps. So nothing happens early or late when somebody corrects the wall clock.
package struct SteadyClock: Sendable {
    private static let start = read(CLOCK_REALTIME) &- read(CLOCK_BOOTTIME)
    private let start = Self.start

    package init() {}

    package var milliseconds: UInt64 { start &+ Self.read(CLOCK_BOOTTIME) }

    /// What the wall clock says now, milliseconds since 1970: for stamps, and to tell how wrong it is.
    package static var wallMilliseconds: UInt64 { read(CLOCK_REALTIME) }

    /// Since some start: for how long things take.
    package static var nanoseconds: UInt64 { nanoseconds(of: CLOCK_MONOTONIC) }

    /// The CPU time of the calling thread.
    package static var workNanoseconds: UInt64 { nanoseconds(of: CLOCK_THREAD_CPUTIME_ID) }

    private static func nanoseconds(of clock: clockid_t) -> UInt64 {
        var time = timespec()
        clock_gettime(clock, &time)
        return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
    }

    static func read(_ clock: clockid_t) -> UInt64 {
        var time = timespec()
        clock_gettime(clock, &time)
        return UInt64(max(0, time.tv_sec)) * 1000 + UInt64(time.tv_nsec) / 1_000_000
    }
}
