import KVCore
import KVMembership
import KVMetadata
import KVReplica
import KVServerProtocol
import KVStorage
import KVWire

/// One event loop's share of the background work. It frees erased shards, removes old tombstones, and expires the
/// values of the shards whose primary is on this node. There it also frees the pages of large Redis collections.
final class LoopMaintenance {
    /// The estimated work of freeing erased shards in one slice, in nanoseconds.
    private static let releaseBudget = 100_000
    /// How often a half full node looks whether tombstones have begun to crowd its memory, in milliseconds.
    private static let crowdingCheckInterval = 250
    /// The estimated work of the sweep for a write that lacks memory, in nanoseconds.
    private static let reclaimBudget = 1_000_000
    /// For how many milliseconds such a sweep is not repeated if it has freed nothing.
    private static let reclaimPause: UInt64 = 100

    private let loop: LoopContext
    private let node: Node
    private let gate: CommitGate
    private let trees: TreeSweeper
    private var sweeper: Sweeper
    private var sweepDueAt = MonotonicTime.zero
    private var trimAt = MonotonicTime.zero
    private var reclaimAt = MonotonicTime.zero
    private var reclaimShard = 1

    init(_ loop: LoopContext, gate: CommitGate) {
        self.gate = gate
        self.loop = loop
        node = loop.node
        trees = TreeSweeper(loop)
        sweeper = Sweeper(loop.node.context.slices)
    }

    /// Does one slice of work, and returns the milliseconds until the next one is due.
    func maintain(now: MonotonicTime) -> Int {
        let isReleased = node.replicas.reclamation.release(budget: Self.releaseBudget)
        if now >= trimAt {
            gate.trim()
            trimAt = now + RetentionHistory.period
        }
        var pause = min(sweepIfDue(now: now), trees.slice(now: now) ?? .max)
        if node.budget.isHalfFull { pause = min(pause, Self.crowdingCheckInterval) }
        // The sweep runs after the event loop has sent this iteration's writes. Wake the loop again to replicate the
        // tombstones of expired values.
        if loop.hasDueShards { loop.wake() }
        return isReleased ? pause : min(pause, 1)
    }

    /// Removes tombstones and compacts slabs at once, for a write that lacks memory because its burst has outrun the
    /// sweep (R11). Returns whether it has freed any. The caller must be inside a batch, and hold no shard's lock.
    func reclaimMemory(now: MonotonicTime) -> Bool {
        guard now >= reclaimAt else { return false }
        let pool = loop.pool
        let allocatedBytes = pool.allocatedBytes
        // A short sweep finds tombstones only if there are many.
        let hasManyTombstones = pool.tombstoneBytes > pool.limitBytes / 64
        var budget = Self.reclaimBudget
        var droppedCount = 0
        // The first turn completes each shard's current pass, and the last one compacts what the second has freed.
        turns: for _ in 0..<3 {
            pool.planCompaction()
            for _ in 0..<node.shardCount {
                let hasWork = pool.isCompacting || hasManyTombstones && node.budget.hasCrowdedTombstones
                guard hasWork, budget > 0 else { break turns }
                let shard = exchange(&reclaimShard, with: reclaimShard % node.shardCount + 1)
                guard loop.table.hasReplica(shard) else { continue }
                let result = loop.withReplica(shard) { [budget] in $0.sweep(lag: 0, budget: budget, now: now) }
                budget -= result?.cost ?? 0
                droppedCount += result?.dropped ?? 0
            }
        }
        let hasFreedMemory = droppedCount > 0 || pool.allocatedBytes < allocatedBytes
        let hasSwept = budget < Self.reclaimBudget
        if !hasFreedMemory { reclaimAt = now + (hasSwept ? Self.reclaimPause : 1) }
        return hasFreedMemory
    }

    /// Like `reclaimMemory`, but only if the node is full. Call it before a decision that is not attempted again.
    func reclaimMemoryIfFull(now: MonotonicTime) {
        if !node.budget.hasRoomForRecords { _ = reclaimMemory(now: now) }
    }

    private func sweepIfDue(now: MonotonicTime) -> Int {
        let isCrowded = node.budget.hasCrowdedTombstones
        if now < sweepDueAt, sweeper.isHurrying || !isCrowded { return Int(sweepDueAt.milliseconds(since: now)) }
        let loopCount = node.replicas.inboxes.loopCount
        let pool = loop.index == 0 ? loop.pool : nil
        let pause = loop.withStores {
            sweeper.sweep(shardCount: node.shardCount, now: now, isCrowded: isCrowded, planning: pool) {
                shard,
                lag,
                budget in
                guard shard % loopCount == loop.index, loop.table.hasReplica(shard) else { return nil }
                return sweep(shard, lag: lag, budget: budget, now: now)
            }
        }
        sweepDueAt = now + UInt64(pause)
        return pause
    }

    /// Sweeps a part of a shard.
    private func sweep(_ shard: Int, lag: UInt64, budget: Int, now: MonotonicTime) -> SweepResult? {
        loop.withReplica(shard) { replica in
            let result = replica.sweep(lag: lag, budget: budget, now: now)
            if result?.finishedPass == true { trees.notice(replica, now: now) }
            return result
        }
    }
}
