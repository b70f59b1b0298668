import KVCore
import KVMembership
import Synchronization

/// Detects stalls that are long enough for the other nodes to drop this one (rule S11 of
/// docs/internals/replication.md).
///
/// It watches the node's timer, because an idle event loop cannot distinguish a short stall from its own sleep. Any
/// thread may read it.
final class StallDetector: Sendable {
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

    private let thresholdMilliseconds: UInt64
    /// When the timer last ran, or `.max` before its first run.
    private let tickedAt = Atomic(MonotonicTime.max)
    private let end = Atomic(MonotonicTime.zero)
    private let settledAt = Atomic(MonotonicTime.zero)

    init(times: ReplicationTimes) {
        // The network's delay adds to a stall, so one that is slightly shorter than `accusation` can cause a drop.
        thresholdMilliseconds = max(times.accusation - times.heartbeat / 2, 4 * ReplicationTimes.tick)
    }

    func tick(now: MonotonicTime) {
        let stall = lastStall(now: now)
        end.store(stall.end, ordering: .relaxed)
        settledAt.store(stall.settledAt, ordering: .relaxed)
        tickedAt.store(now, ordering: .releasing)
    }

    /// Returns the latest stall, even if the timer has not run since. Its times are zero if there was none.
    func lastStall(now: MonotonicTime) -> Stall {
        let start = tickedAt.load(ordering: .acquiring)
        let recorded = Stall(end: end.load(ordering: .relaxed), settledAt: settledAt.load(ordering: .relaxed))
        guard now.milliseconds(since: start) >= thresholdMilliseconds else { return recorded }
        return recorded.merged(with: .between(start, and: now))
    }
}
