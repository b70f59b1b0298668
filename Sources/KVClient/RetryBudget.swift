/// Limits a client's retries and hedged reads to a tenth of its callers' requests, but allows at least ten a second.
///
/// Retries and hedges share one bucket, so they cannot multiply the load of a failing cluster. Savings are a loan: once
/// they are used up, they must be earned back first. So a long outage gets only a tenth of its own requests. Times are
/// in microseconds of one clock.
package struct RetryBudget {
    package static let share = 0.1
    package static let floorPerSecond = 10.0
    /// What may be saved up for a moment at which many calls fail at once.
    package static let maxSaved = 100.0
    /// The minimum applies to clients that send few requests in this whole window.
    private static let windowMicroseconds: UInt64 = 1_000_000

    /// Below 0 = what is to be earned back.
    private var balance = maxSaved
    /// The most that there was since it was used up.
    private var lent = maxSaved
    private var windowRequests: UInt64 = 0
    private var windowBegin: UInt64
    private var earnedInWindow = 0.0

    package init(now: UInt64) { windowBegin = now }

    package var saved: Double { max(0, balance) }

    /// Takes one, if there is one.
    /// - Parameter requests: how many the callers have asked for, ever.
    package mutating func take(requests: UInt64, now: UInt64) -> Bool {
        earn(requests: requests, now: now)
        guard balance >= 1 else { return false }
        balance -= 1
        if balance < 1 {
            balance -= lent - 1
            lent = 0
        }
        return true
    }

    package mutating func earn(requests: UInt64, now: UInt64) {
        let byShare = Double(requests - min(requests, windowRequests)) * Self.share
        let elapsed = now - min(now, windowBegin)
        let earned = max(byShare, Double(elapsed) / 1_000_000 * Self.floorPerSecond, earnedInWindow)
        balance = min(Self.maxSaved, balance + earned - earnedInWindow)
        lent = max(lent, balance, 1)
        earnedInWindow = earned
        guard elapsed >= Self.windowMicroseconds else { return }
        windowBegin = now
        windowRequests = max(windowRequests, requests)
        earnedInWindow = 0
    }
}
