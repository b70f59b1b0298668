internal import KVCore

/// Detects that a client's calls use up their timeouts in the client's own queue, while they wait for a free stream.
///
/// Such a client sends its oldest calls first, each with only a few milliseconds left, and they time out while the node
/// executes them. Refusing them is much cheaper, so the client reaches the calls that can still succeed.
struct StaleCallFilter {
    private static var staleMilliseconds: UInt32 { 100 }
    /// The filter is active for one period after this many calls have timed out within a period.
    private static var minTimeouts: Int { 32 }
    private static var periodMilliseconds: UInt64 { 1000 }
    /// Refused calls close at once, so a connection counts as crowded for this much longer than it is.
    private static var crowdedMilliseconds: UInt64 { 100 }

    /// Calls that arrive with a shorter timeout are refused. It is 0 while the filter is inactive.
    private(set) var minTimeoutMilliseconds: UInt32 = 0
    private var timeoutCount = 0
    private var countsUntil = MonotonicTime.zero
    private var activeUntil = MonotonicTime.zero
    private var crowdedUntil = MonotonicTime.zero
    private var longPolls = (count: 0, validUntil: MonotonicTime.zero)

    mutating func noteTimeout() { timeoutCount += 1 }

    /// Updates `minTimeoutMilliseconds` for the calls of a read.
    mutating func beginRead(now: MonotonicTime) {
        if timeoutCount >= Self.minTimeouts, now < countsUntil { activeUntil = now + Self.periodMilliseconds }
        if timeoutCount >= Self.minTimeouts || now >= countsUntil {
            timeoutCount = 0
            countsUntil = now + Self.periodMilliseconds
        }
        minTimeoutMilliseconds = now < min(activeUntil, crowdedUntil) ? Self.staleMilliseconds : 0
    }

    /// Notes after a read how many calls are open.
    /// - Parameter excessCalls: the open calls beyond half of the stream limit.
    /// - Parameter countLongPolls: counts the open calls that wait by design, such as watches, and are no flood.
    ///   It is called at most once in a period.
    mutating func endRead(excessCalls: Int, now: MonotonicTime, countLongPolls: () -> Int) {
        guard excessCalls > 0, now < activeUntil else { return }
        if now >= longPolls.validUntil { longPolls = (countLongPolls(), now + Self.periodMilliseconds) }
        if excessCalls > longPolls.count { crowdedUntil = now + Self.crowdedMilliseconds }
    }
}
