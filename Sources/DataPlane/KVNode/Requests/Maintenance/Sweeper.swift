import KVCore
import KVReplica
import KVStorage

/// Paces one thread's sweep, which repeatedly passes over the stores to remove expired records and old tombstones.
///
/// A pass is split into short slices, and is paced to take about two seconds regardless of the data size. Slices run
/// back to back until they are well ahead of schedule, and only then pause, because waking a thread costs as much as a
/// small slice. With a backlog, there are no pauses within a pass.
///
/// A pass takes only a tenth of a second while tombstones crowd the memory, because writes may soon need their room.
/// So it does after more values have expired than a primary could delete at once, because the sweep has skipped some.
struct Sweeper {
    /// The shard at which the next slice starts.
    private var shard = 1
    private var slices = 0
    private var slicesOfLastPass = 1
    private var passStartedAt = MonotonicTime.zero
    /// Whether the last slice found many records to expire, remove or move.
    private var hasBacklog = false
    /// Whether the last slice went at the faster pace.
    private(set) var isHurrying = false
    /// Until then, expired values that a saturated slice has skipped may still wait.
    private var behindUntil = MonotonicTime.zero
    /// The estimated work of a slice, in nanoseconds. The estimate is low if the records are not in a cache.
    private let budget: Int

    /// How long a pass should take.
    private var passMilliseconds: Int { isHurrying ? 100 : Self.usualPassMilliseconds }
    private static let usualPassMilliseconds = 2000
    /// Within a pass, pauses shorter than this are skipped.
    private static let pauseMilliseconds = 20
    /// How long, in addition to one pass, an expired record may stay in memory unless there is a backlog. A longer lag
    /// is cheaper when a few records expire all the time.
    private static let maxExpiryLag: UInt64 = 6000
    /// A slice with this many changes indicates a backlog. Then due records are removed without a lag.
    private static let manyChanges = 64

    init(_ slices: SliceSizes = SliceSizes()) { budget = slices.scanBudget(50_000) }

    /// Runs one slice, and returns the milliseconds until the next one is due, or 0 to continue at once.
    /// - Parameters:
    ///   - isCrowded: `MemoryBudget.hasCrowdedTombstones`.
    ///   - pool: the pool whose compaction to plan at the start of each pass, or nil if another thread does that.
    ///   - slice: sweeps a shard, as `ShardStore.sweep` does. It returns nil if this thread has no work there.
    mutating func sweep(
        shardCount: Int,
        now: MonotonicTime,
        isCrowded: Bool,
        planning pool: MemoryPool?,
        slice: (_ shard: Int, _ lag: UInt64, _ budget: Int) -> SweepResult?
    ) -> Int {
        if slices == 0 {
            passStartedAt = now
            pool?.planCompaction()
        }
        slices += 1
        isHurrying = isCrowded || now < behindUntil
        let elapsed = Int(clamping: now.milliseconds(since: passStartedAt))
        var cost = 0
        var changes = 0
        let lag = hasBacklog ? 0 : Self.maxExpiryLag
        defer { hasBacklog = changes >= Self.manyChanges }
        while shard <= shardCount {
            if cost >= budget {
                return changes >= Self.manyChanges ? 0 : pauseWithinPass(elapsed: elapsed)
            }
            guard let result = slice(shard, lag, budget - cost) else {
                shard += 1
                continue
            }
            if result.isSaturated { (isHurrying, behindUntil) = (true, now + UInt64(Self.usualPassMilliseconds)) }
            cost += result.cost
            changes += result.expired + result.dropped + result.moved
            if result.finishedPass { shard += 1 }
        }
        return finishPass(elapsed: elapsed)
    }

    /// Returns how far the pass is ahead of its schedule, or 0 if that is too little for a pause.
    private func pauseWithinPass(elapsed: Int) -> Int {
        let pace = min(passMilliseconds, passMilliseconds * slices / slicesOfLastPass)
        let pause = pace - elapsed
        return pause < Self.pauseMilliseconds ? 0 : pause
    }

    /// Resets the state for the next pass, and returns the pause before it, in milliseconds.
    private mutating func finishPass(elapsed: Int) -> Int {
        let pause = max(1, passMilliseconds - elapsed)
        slicesOfLastPass = slices
        shard = 1
        slices = 0
        return pause
    }
}
