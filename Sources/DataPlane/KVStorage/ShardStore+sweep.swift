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
    /// Whether the caller has accepted as many keys as it can for now, so that others must wait for the next pass. The
    /// caller sets it.
    package var isSaturated = false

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
    /// Runs one slice of the background sweep, which reports expired values, drops old tombstones, and moves records
    /// out of the slabs that are being compacted. It changes no value, and skips segments in which nothing is due.
    ///
    /// The slice ends at the end of the store, or after an estimated `budget` nanoseconds. The next call resumes there,
    /// even in the middle of a segment. All other times are in milliseconds.
    ///
    /// - Parameters:
    ///   - removable: only tombstones up to this version are dropped.
    ///   - maxExpiryLagMilliseconds: how long expired records may wait, so that one visit to a segment handles several.
    ///     The wait is shorter in a segment of under 512 records, and four times as long for tombstones.
    ///   - expired: receives the key of each expired value, at least once per pass until a write replaces the value. It
    ///     runs under the stripe's lock, so it must not call this store. It returns whether it accepted the key for
    ///     deletion.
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
