/// Paces requests: `perSecond` on average, up to `burst` at once after a pause. Times in nanoseconds.
struct TokenBucket {
    private let interval: UInt64
    /// The time that the bucket needs to fill up from one token to `burst`.
    private let fill: UInt64
    /// When the next token becomes available.
    private(set) var nextAt: UInt64

    /// - Parameters:
    ///   - perSecond: the average rate, which must be positive.
    ///   - burst: the bucket's capacity, at least 1.
    ///   - now: the current time, at which the bucket has one token.
    init(perSecond: Double, burst: Int, now: UInt64) {
        precondition(perSecond > 0 && burst >= 1, "a rate above 0 and a burst of at least 1")
        interval = UInt64(max(1, min(1e9 / perSecond, 1e18)))
        let (fill, overflow) = interval.multipliedReportingOverflow(by: UInt64(burst - 1))
        self.fill = overflow ? .max : fill
        nextAt = now
    }

    /// Takes a token, if there is one.
    mutating func take(now: UInt64) -> Bool {
        // A full bucket does not fill further.
        nextAt = max(nextAt, now - min(now, fill))
        guard nextAt <= now else { return false }
        nextAt = nextAt.addingSaturated(interval)
        return true
    }
}
