/// The client's clocks and timers. They are injected, so that the same code can run on a simulated clock.
package protocol ClientTime: Sendable {
    /// The monotonic time in microseconds, from an arbitrary origin. It is used for latencies, deadlines and waits.
    var monotonicMicroseconds: UInt64 { get }
    /// The wall-clock time in milliseconds since 1970. It is used for the timestamps of call ids.
    var wallMilliseconds: UInt64 { get }
    /// Calls `body` once, after at least the given delay, and never before this method returns.
    /// - Returns: a closure that cancels the timer, unless it has already fired.
    func after(milliseconds: UInt64, _ body: @escaping @Sendable () -> Void) -> @Sendable () -> Void
}

extension ClientTime {
    /// `monotonicMicroseconds`, converted to milliseconds.
    package var monotonicMilliseconds: UInt64 { monotonicMicroseconds / 1000 }
}
