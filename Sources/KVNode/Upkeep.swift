import KVCore
import Synchronization

/// What a node's ticks keep up to date for its background work.
struct Upkeep: ~Copyable, Sendable {
    let nextMemoryReport = Atomic(MonotonicTime.zero)
    private let housekeepingAt = Atomic(MonotonicTime.zero)

    /// Whether the streams are due to forget what is old. Returns true once in a `Housekeeping.period`.
    func beginHousekeeping(now: MonotonicTime) -> Bool {
        guard now >= housekeepingAt.load(ordering: .relaxed) else { return false }
        housekeepingAt.store(now + Housekeeping.period, ordering: .relaxed)
        return true
    }
}
