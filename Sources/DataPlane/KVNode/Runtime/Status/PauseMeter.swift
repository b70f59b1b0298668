import KVCore
import KVMembership
import Synchronization

/// Measures when the node's timer did not run, so that diagnostics do not blame the disk for a pause of the process.
final class PauseMeter: Sendable {
    /// A pause shows only once a tick is overdue, so up to this much of it goes unnoticed.
    private static let resolutionMilliseconds = 2 * ReplicationTimes.tick

    private let clock: Mutex<RunningClock>

    init(now: MonotonicTime) { clock = Mutex(RunningClock(retention: 10_000, now: now)) }

    func tick(now: MonotonicTime) {
        clock.withLock { clock in
            clock.advance(to: now)
            clock.tick()
        }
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
