#if canImport(Glibc)
    internal import Glibc
#elseif canImport(Musl)
    internal import Musl
#else
    internal import Darwin
#endif
internal import KVClient

/// This machine's clocks.
package struct SystemTime: ClientTime {
    package init() {}

    package var monotonicMicroseconds: UInt64 { Self.read(CLOCK_MONOTONIC) / 1000 }
    package var wallMilliseconds: UInt64 { Self.read(CLOCK_REALTIME) / 1_000_000 }

    package func after(milliseconds: UInt64, _ body: @escaping @Sendable () -> Void) -> @Sendable () -> Void {
        let timer = Task {
            do { try await Task.sleep(for: .milliseconds(Int64(clamping: milliseconds))) } catch { return }
            body()
        }
        return { timer.cancel() }
    }

    /// Returns a clock's time in nanoseconds.
    private static func read(_ clock: clockid_t) -> UInt64 {
        var time = timespec()
        clock_gettime(clock, &time)
        return UInt64(max(0, time.tv_sec)) * 1_000_000_000 + UInt64(time.tv_nsec)
    }
}

extension Duration {
    /// The duration in milliseconds, rounded up, or 0 if it is negative.
    var milliseconds: UInt64 { UInt64(max(0, signedMilliseconds)) }

    /// The duration in milliseconds, clamped to `Int64`. It is rounded away from zero, so that only zero becomes 0.
    var signedMilliseconds: Int64 {
        let (seconds, attoseconds) = components
        let (whole, overflow) = seconds.multipliedReportingOverflow(by: 1000)
        if overflow { return seconds < 0 ? .min : .max }
        let perMillisecond: Int64 = 1_000_000_000_000_000
        var part = attoseconds / perMillisecond
        if attoseconds % perMillisecond != 0 { part += attoseconds.signum() }
        let (sum, sumOverflow) = whole.addingReportingOverflow(part)
        return sumOverflow ? (whole < 0 ? .min : .max) : sum
    }
}
