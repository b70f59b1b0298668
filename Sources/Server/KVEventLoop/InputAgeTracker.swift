internal import CLinux
internal import KVCore
internal import KVMetadata

/// Dates the bytes that wait in a connection's socket, by the last time at which they were not there yet.
struct InputAgeTracker {
    /// The date of the oldest bytes, or nil if none are known to wait.
    private(set) var since: StopwatchTime?
    private var emptyAt = StopwatchTime.zero
    /// For a socket that never runs empty: how many bytes have the date `since`, and when those were counted.
    private var backlog: (bytes: Int, countedAt: StopwatchTime)?

    /// Notes that a poll has found bytes, which cannot be older than `time` unless they were known already.
    @inline(__always)
    mutating func noteEvent(since time: StopwatchTime) { since = since ?? max(time, emptyAt) }

    /// Notes that the last poll has watched the socket, before the loop stops doing so.
    mutating func noteWatched(_ clock: LoopClock) { emptyAt = max(emptyAt, clock.quietUntil) }

    /// Dates the bytes of a new connection. Returns for how many milliseconds that has waited to be accepted.
    mutating func noteAcceptance(of socket: Int32) -> UInt64 {
        let now = SteadyClock.stopwatch.nanoseconds(since: .zero)
        // The kernel counts in ticks of up to 10 ms.
        let age = UInt64(max(10, linux_connection_age_milliseconds(socket)) - 10)
        emptyAt = StopwatchTime(nanoseconds: now - min(now, age * 1_000_000))
        if age > 0 { check(socket) }
        return age
    }

    /// Looks into a socket that no poll has watched for a while.
    mutating func check(_ socket: Int32) {
        guard since == nil else { return }
        let now = SteadyClock.stopwatch
        if linux_unread_bytes(socket) > 0 { since = emptyAt } else { emptyAt = now }
    }

    /// Returns the date of the bytes that are about to be read, and assumes that none will be left.
    @inline(__always)
    mutating func beginRead(_ clock: LoopClock) -> StopwatchTime {
        defer { emptyAt = clock.polledAt }
        return since.take() ?? max(clock.eventsSince, emptyAt)
    }

    /// Records a read of bytes with this date, and returns whether more are left.
    /// - Parameter mayHaveMore: whether the read was cut short.
    @inline(__always)
    mutating func endRead(of count: Int, dated date: StopwatchTime, mayHaveMore: Bool, _ socket: Int32) -> Bool {
        let earlier = backlog.take()
        guard mayHaveMore else { return false }
        let now = SteadyClock.stopwatch
        let unread = Int(linux_unread_bytes(socket))
        guard unread > 0 else { return false }
        if let earlier, earlier.bytes > count {
            since = date
            backlog = (earlier.bytes - count, earlier.countedAt)
        } else {
            since = max(date, earlier?.countedAt ?? date)
            backlog = (unread, now)
        }
        return true
    }
}
