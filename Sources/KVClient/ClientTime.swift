/// The time as the client sees it: passed in, so that the same code runs on a simulated clock.
package protocol ClientTime: Sendable {
    /// Microseconds of a clock that never goes back; its zero means nothing. For latencies, deadlines and waits.
    var monotonicMicroseconds: UInt64 { get }
    /// Milliseconds since 1970, as far as this machine knows. For call ids.
    var wallMilliseconds: UInt64 { get }
    /// Calls `body` once, no sooner than after so many milliseconds, and never before this returns.
    /// - Returns: what cancels it; it does nothing once `body` was called.
    func after(milliseconds: UInt64, _ body: @escaping @Sendable () -> Void) -> @Sendable () -> Void
}

extension ClientTime {
    /// Of the same clock as `monotonicMicroseconds`.
    package var monotonicMilliseconds: UInt64 { monotonicMicroseconds / 1000 }
}
