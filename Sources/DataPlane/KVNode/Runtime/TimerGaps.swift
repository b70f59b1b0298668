import KVCore
import KVMembership
import Synchronization

/// The record of the times in which the node's timer did not run. Any thread may read it.
///
/// It watches the timer, because an idle event loop cannot distinguish a short stall from its own sleep. Each reader
/// has its own threshold: diagnostics subtract every pause, so that they do not blame the disk for it; requests react
/// to a `Stall`; and `StallReporter` tells the operator about the longest gaps.
final class TimerGaps: Sendable {
    /// A gap that is long enough for the other nodes to drop this one (rule S11 of docs/internals/replication.md).
    struct Stall {
        var end = MonotonicTime.zero
        /// Bytes that were sent during this stall or an earlier one can arrive until this time.
        var settledAt = MonotonicTime.zero

        static func between(_ start: MonotonicTime, and end: MonotonicTime) -> Stall {
            Stall(end: end, settledAt: OutageHistory.settledAt(start: start, end: end))
        }

        func merged(with other: Stall) -> Stall {
            Stall(end: max(end, other.end), settledAt: max(settledAt, other.settledAt))
        }
    }

    /// A pause shows only once a tick is overdue, so up to this much of it goes unnoticed.
    private static let resolutionMilliseconds = 2 * ReplicationTimes.tick

    private let stallMilliseconds: UInt64
    private let clock: Mutex<RunningClock>
    // Requests read the following without a lock.
    /// When the timer last ran, or `.max` before its first run.
    private let tickedAt = Atomic(MonotonicTime.max)
    private let stallEnd = Atomic(MonotonicTime.zero)
    private let stallSettledAt = Atomic(MonotonicTime.zero)

    init(times: ReplicationTimes, now: MonotonicTime) {
        // The network's delay adds to a stall, so one that is slightly shorter than `accusation` can cause a drop.
        stallMilliseconds = max(times.accusation - times.heartbeat / 2, 4 * ReplicationTimes.tick)
        clock = Mutex(RunningClock(retention: 10_000, now: now))
    }

    /// Records a run of the timer, and returns the milliseconds since the previous run, or 0 for the first.
    @discardableResult
    func tick(now: MonotonicTime) -> UInt64 {
        clock.withLock { clock in
            clock.advance(to: now)
            clock.tick()
        }
        let gapMilliseconds = millisecondsSinceTick(now: now)
        let stall = lastStall(now: now)
        stallEnd.store(stall.end, ordering: .relaxed)
        stallSettledAt.store(stall.settledAt, ordering: .relaxed)
        tickedAt.store(now, ordering: .releasing)
        return gapMilliseconds
    }

    /// Returns the length of the present gap, or 0 before the timer's first run.
    func millisecondsSinceTick(now: MonotonicTime) -> UInt64 {
        now.milliseconds(since: tickedAt.load(ordering: .acquiring))
    }

    /// Returns the latest stall, even if the timer has not run since. Its times are zero if there was none.
    func lastStall(now: MonotonicTime) -> Stall {
        let start = tickedAt.load(ordering: .acquiring)
        let recorded = Stall(end: stallEnd.load(ordering: .relaxed), settledAt: stallSettledAt.load(ordering: .relaxed))
        guard now.milliseconds(since: start) >= stallMilliseconds else { return recorded }
        return recorded.merged(with: .between(start, and: now))
    }

    /// Returns how many of the last `milliseconds` the process was paused for.
    func pausedMilliseconds(ofLast milliseconds: UInt64, now: MonotonicTime) -> UInt64 {
        clock.withLock { clock in
            clock.advance(to: now)
            return min(milliseconds, clock.paused(since: now.earlier(by: milliseconds)))
        }
    }

    /// Whether pauses account for most of a wait that has just ended.
    func explainsWait(milliseconds: UInt64, now: MonotonicTime) -> Bool {
        guard milliseconds >= ReplicationTimes.tick else { return false }
        let paused = pausedMilliseconds(ofLast: milliseconds, now: now)
        return paused > 0 && 2 * paused + Self.resolutionMilliseconds >= milliseconds
    }
}
