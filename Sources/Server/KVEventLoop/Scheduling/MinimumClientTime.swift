import KVCore

/// The least time for which callers take turns, so that other nodes' work cannot crowd them out.
///
/// On a starved host, heartbeats and replication may take 50 ms of each pass of the event loop. With one turn in a pass
/// the callers would get a few of them in a second, and no TLS handshake would end before its client gave up. So after
/// a long wait, their round lasts for half of that wait.
struct MinimumClientTime {
    /// Heartbeats wait for the round's end, so it is bounded.
    private static let maxNanoseconds: UInt64 = 50_000_000

    /// The length of the present round, at least. It is 0 unless the callers have waited for long.
    private(set) var nanoseconds: UInt64 = 0
    private(set) var end = StopwatchTime.zero
    /// When the last round ended, if it has left a caller waiting.
    private var waitingSince: StopwatchTime?

    /// - Parameter polledAt: when the loop has learned of the callers' latest work.
    @inline(__always)
    mutating func begin(now: StopwatchTime, polledAt: StopwatchTime) {
        let wait = now.nanoseconds(since: waitingSince ?? polledAt)
        nanoseconds = wait > Scheduler.roundNanoseconds ? min(wait / 2, Self.maxNanoseconds) : 0
        end = now.later(byNanoseconds: nanoseconds)
    }

    mutating func finish(now: StopwatchTime, leavesCallers: Bool) { waitingSince = leavesCallers ? now : nil }
}
