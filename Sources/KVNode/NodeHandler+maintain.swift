package import KVCore
import KVMembership
import KVStorage
import KVWire

/// Background work: it frees dropped shards, removes old tombstones, and at a primary ends the values that are due.
extension NodeHandler {
    /// The work of freeing dropped shards in one slice, in nanoseconds by estimate.
    private static let releaseBudget = 100_000
    /// The keys that one slice ends.
    private static let maxExpiredBytes = 1 << 20

    package func maintain(now: MonotonicTime) -> Int {
        let isReleased = node.reclamation.release(budget: Self.releaseBudget)
        observer.maintain(now: now)
        if now >= trimAt {
            held.pointee.trim()
            trimAt = now + Housekeeping.period
        }
        let pause = sweepIfDue(now: now)
        // The pass has ended before, and new entries have to leave.
        if !dueShards.isEmpty { answers.wake() }
        return isReleased ? pause : min(pause, 1)
    }

    private func sweepIfDue(now: MonotonicTime) -> Int {
        if now < sweepDueAt { return Int(sweepDueAt.milliseconds(since: now)) }
        let loopCount = node.inboxes.loopCount
        let pause = withStores {
            sweeper.sweep(shardCount: node.shardCount, now: now, planning: index == 0 ? pool : nil) {
                shard,
                lag,
                budget in
                guard shard % loopCount == index, table.store(shard) != nil else { return nil }
                return sweep(shard, lag: lag, budget: budget, now: now)
            }
        }
        sweepDueAt = now + UInt64(pause)
        return pause
    }

    /// It runs under the shard's lock, because it moves records, and a write borrows them.
    private func sweep(_ shard: Int, lag: UInt64, budget: Int, now: MonotonicTime) -> SweepResult? {
        withStream(shard) { stream in
            let isCrowded = node.budget.hasCrowdedTombstones
            let mayExpire = stream.role.isPrimary && stream.hasRoom
            var (keys, bytes) = ([[UInt8]](), 0)
            let result = stream.store?.sweep(
                now: now.milliseconds,
                tombstoneRetentionMilliseconds: isCrowded ? 0 : Sweeper.tombstoneRetentionMilliseconds,
                removable: stream.removableTombstones,
                maxExpiryLagMilliseconds: isCrowded ? 0 : lag,
                budget: budget
            ) { key in
                guard mayExpire, bytes < Self.maxExpiredBytes else { return false }
                keys.append(Array(key))
                bytes += key.count
                return true
            }
            if !keys.isEmpty { stream.expire(keys, context(now)) }
            return result
        }
    }
}
