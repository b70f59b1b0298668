package import KVCore

/// Measures the time for which this process has run, so that its own pauses neither count as another node's silence nor
/// erase it. From one timer tick to the next, it advances by a bounded step. Leases must use real time instead.
package struct RunningClock: Sendable {
    private static let maxStep = 3 * ReplicationTimes.tick / 2

    /// Running times up to this one are exact. A longer one may include pauses.
    private let retention: UInt64
    private(set) var now: MonotonicTime
    private var tickedAt: MonotonicTime
    /// The periods in which a tick was overdue, oldest first.
    private var pauses: [Range<MonotonicTime>] = []

    package init(retention: UInt64, now: MonotonicTime) {
        self.retention = retention
        self.now = now
        tickedAt = now
    }

    package mutating func advance(to time: MonotonicTime) { now = max(now, time) }

    package mutating func tick() {
        if now > tickedAt + Self.maxStep { pauses.append(tickedAt + Self.maxStep..<now) }
        tickedAt = now
        while let oldest = pauses.first, running(since: oldest.upperBound) > retention { pauses.removeFirst() }
    }

    /// The milliseconds for which this process has run since a time of the monotonic clock.
    func running(since start: MonotonicTime) -> UInt64 { now.milliseconds(since: start) - paused(since: start) }

    package func paused(since start: MonotonicTime) -> UInt64 {
        pauses.reduce(now.milliseconds(since: max(start, tickedAt + Self.maxStep))) {
            $0 + $1.upperBound.milliseconds(since: max(start, $1.lowerBound))
        }
    }
}
