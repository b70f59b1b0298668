import KVCore
import KVReplica
import KVStorage

/// Paces one thread's sweep, which repeatedly passes over the stores to remove expired records and old tombstones.
///
/// A pass is split into short slices, and is paced to take about two seconds regardless of the data size. Slices run
/// back to back until they are well ahead of schedule, and only then pause, because waking a thread costs as much as a
/// small slice. With a backlog, there are no pauses within a pass.
///
/// A pass speeds up to a tenth of a second in two cases: while tombstones use memory that writes may soon need, and
/// after the sweep has skipped expired values because the primary could not delete them all at once.
///
/// Memory is short (R11) if tombstones take more than the free memory minus a reserve for the writes that arrive during
/// the sweep. A burst of writes can still use all free memory. If tombstones take over 1/64 of the limit, or slabs need
/// compaction, the primary then sweeps for about 1 ms before it refuses a write, and executes the write again. A full
/// node also sweeps before it reports its memory in a heartbeat response, and before it grants a lock to a waiter. If
/// that frees too little, writes are refused until the background sweep has run.
struct Sweeper {
    /// The shard at which the next slice starts.
    private var shard = 1
    private var sliceCount = 0
    private var lastPassSliceCount = 1
    private var passStartedAt = MonotonicTime.zero
    /// Whether the last slice found many records to expire, remove or move.
    private var hasBacklog = false
    /// Whether the last slice went at the faster pace.
    private(set) var isHurrying = false
    /// The sweep keeps the faster pace until this time, to reach the expired values that a slice had to skip.
    private var hurryUntil = MonotonicTime.zero
    /// The estimated work of a slice, in nanoseconds. The estimate is low if the records are not in a cache.
    private let sliceNanoseconds: Int

    /// How long a pass should take.
    private var passMilliseconds: Int { isHurrying ? Self.hurriedPassMilliseconds : Self.usualPassMilliseconds }
    private static let usualPassMilliseconds = 2000
    private static let hurriedPassMilliseconds = 100
    private static let defaultSliceNanoseconds = 50_000
    /// Within a pass, pauses shorter than this are skipped.
    private static let minPauseMilliseconds = 20
    /// How long, in addition to one pass, an expired record may stay in memory unless there is a backlog. A longer lag
    /// is cheaper when a few records expire all the time.
    private static let maxExpiryLagMilliseconds: UInt64 = 6000
    /// A slice with this many changes indicates a backlog. Then due records are removed without a lag.
    private static let backlogChangeCount = 64

    init(_ sizes: SliceSizes = SliceSizes()) { sliceNanoseconds = sizes.scanBudget(Self.defaultSliceNanoseconds) }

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
        slice: (_ shard: Int, _ lagMilliseconds: UInt64, _ budgetNanoseconds: Int) -> SweepResult?
    ) -> Int {
        if sliceCount == 0 {
            passStartedAt = now
            pool?.planCompaction()
        }
        sliceCount += 1
        isHurrying = isCrowded || now < hurryUntil
        let elapsedMilliseconds = Int(clamping: now.milliseconds(since: passStartedAt))
        var spentNanoseconds = 0
        var changeCount = 0
        let lagMilliseconds = hasBacklog ? 0 : Self.maxExpiryLagMilliseconds
        defer { hasBacklog = changeCount >= Self.backlogChangeCount }
        while shard <= shardCount {
            if spentNanoseconds >= sliceNanoseconds {
                if changeCount >= Self.backlogChangeCount { return 0 }
                return pauseWithinPass(elapsedMilliseconds: elapsedMilliseconds)
            }
            guard let result = slice(shard, lagMilliseconds, sliceNanoseconds - spentNanoseconds) else {
                shard += 1
                continue
            }
            if result.isSaturated {
                isHurrying = true
                hurryUntil = now + UInt64(Self.usualPassMilliseconds)
            }
            spentNanoseconds += result.cost
            changeCount += result.expired + result.dropped + result.moved
            if result.finishedPass { shard += 1 }
        }
        return finishPass(elapsedMilliseconds: elapsedMilliseconds)
    }

    /// Returns how far the pass is ahead of its schedule, or 0 if that is too little for a pause.
    private func pauseWithinPass(elapsedMilliseconds: Int) -> Int {
        let scheduledMilliseconds = min(passMilliseconds, passMilliseconds * sliceCount / lastPassSliceCount)
        let pauseMilliseconds = scheduledMilliseconds - elapsedMilliseconds
        return pauseMilliseconds < Self.minPauseMilliseconds ? 0 : pauseMilliseconds
    }

    /// Resets the state for the next pass, and returns the pause before it, in milliseconds.
    private mutating func finishPass(elapsedMilliseconds: Int) -> Int {
        let pauseMilliseconds = max(1, passMilliseconds - elapsedMilliseconds)
        lastPassSliceCount = sliceCount
        shard = 1
        sliceCount = 0
        return pauseMilliseconds
    }
}
