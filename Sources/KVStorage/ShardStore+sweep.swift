package import KVCore
import Synchronization

/// The counts of the work done by one call of `ShardStore.sweep`.
package struct SweepResult: Hashable, Sendable {
    /// The work done, in estimated nanoseconds; see `MaintenanceCost`.
    package var cost = 0
    /// The number of expired values whose keys the `expired` callback accepted.
    package var expired = 0
    /// Tombstones that were dropped.
    package var dropped = 0
    /// Records that compaction moved.
    package var moved = 0
    /// Whether the sweep reached the end of the store. If so, the next call starts from the beginning.
    package var finishedPass = false

    package init() {}
}

/// The progress of a store's sweep, kept between calls.
struct SweepPosition {
    var cursor = ScanCursor.start
    /// Whether every record of the current segment must be read, because the slots' timestamps cannot tell which are
    /// due.
    var looksAtAll = false
    /// The number of segments that had due records but were postponed.
    var waitingCount = 0
}

extension ShardStore {
    /// Continues the repeated pass that reports values past their deadline, and drops tombstones that are older than
    /// the retention. It changes no value. It moves records out of slabs that compaction empties. It skips segments
    /// in which nothing is due.
    ///
    /// A call ends at the end of a pass, or once it did `budget` nanoseconds of work by estimate, and holds a stripe's
    /// lock for no more than that: the next call goes on in the middle of a segment. Times are in milliseconds.
    ///
    /// - Parameters:
    ///   - removable: tombstones of a greater version stay.
    ///   - maxExpiryLagMilliseconds: how long due records in a segment of 512 records or more may wait to be batched;
    ///     in a smaller one, less; tombstones that are due wait four times as long. Looking through a segment
    ///     costs the same for one record that is due as for some.
    ///   - expired: gets the key of each value past its deadline, once or more in each pass, until a write replaces the
    ///     value. It runs under the stripe's lock, so it must not call this store. It returns whether it took the key.
    package func sweep(
        now: UInt64,
        tombstoneRetentionMilliseconds: UInt64,
        removable: Version,
        maxExpiryLagMilliseconds: UInt64 = 0,
        budget: Int,
        expired: (_ key: UnsafeRawBufferPointer) -> Bool
    ) -> SweepResult {
        withoutActuallyEscaping(expired) { expired in
            sweepPosition.withLock { position in
                var sweep = SegmentSweep(
                    now: now,
                    dropBefore: removable.isNone ? 0 : now - min(now, tombstoneRetentionMilliseconds),
                    removable: removable,
                    maxExpiryLagMilliseconds: maxExpiryLagMilliseconds,
                    budget: budget,
                    expired: expired,
                    position: position
                )
                while !sweep.isOver && !sweep.result.finishedPass { sweep.step(self) }
                position = sweep.position
                return sweep.result
            }
        }
    }
}
