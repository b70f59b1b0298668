/// Limits a client's retries and hedged reads to a tenth of its callers' requests, but allows at least ten a second.
///
/// Retries and hedges share one bucket, so they cannot multiply the load of a failing cluster. A burst may spend the
/// saved tokens, but only as a loan: if it empties the bucket, all of them must be earned back before the next retry.
/// So during a long outage, retries stay at a tenth of the requests. Times are in microseconds of one clock.
package struct RetryBudget {
    package static let share = 0.1
    package static let floorPerSecond = 10.0
    /// The bucket's capacity, which allows a burst of retries when many calls fail at once.
    package static let maxSaved = 100.0
    /// The accounting window. Each window earns `share` of its requests, or `floorPerSecond` if that is more.
    private static let windowMicroseconds: UInt64 = 1_000_000

    /// The number of available retries. A negative balance is a debt that must be earned back.
    private var balance = maxSaved
    /// The highest balance since the bucket was last empty. It becomes the debt when the bucket next runs empty.
    private var lent = maxSaved
    private var windowRequests: UInt64 = 0
    private var windowBegin: UInt64
    private var earnedInWindow = 0.0

    package init(now: UInt64) { windowBegin = now }

    package var saved: Double { max(0, balance) }

    /// Takes one retry from the budget. Returns false if none is available.
    /// - Parameter requests: the total number of calls that the client's callers have made.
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

    /// Like `take`, but leaves half of the bucket. No call fails for want of a hedge, and the hedges of the reads that
    /// wait for a failover must not use up the retries that it needs.
    package mutating func takeForHedge(requests: UInt64, now: UInt64) -> Bool {
        earn(requests: requests, now: now)
        return balance > Self.maxSaved / 2 && take(requests: requests, now: now)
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
