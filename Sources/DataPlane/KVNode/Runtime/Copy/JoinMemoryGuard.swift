import KVCore
import KVMembership
import KVReplica
import KVStorage
import Synchronization

/// Keeps a node from filling up while it joins shards, so that it makes none of them refuse a write (rule R13 of
/// docs/internals/replication.md).
///
/// Suppose that a node returns with sessions that fill 70 % of its memory, and that others have replaced all of them.
/// A catch-up learns only at its end which old records are dead. So when the records come close to their limit, the
/// node evicts its old copies, and the pages wait until that memory is free.
///
/// Close means within a thirty-second of the limit, or 2 MiB on small nodes. A joining replica then goes on with an
/// empty store, and copies all records once the entries that it had are replicated. That needs no new view. A copy
/// whose members are about as full as this node, or have used 95% of their own limit, is mostly right, so it is evicted
/// only beyond the limit.
final class JoinMemoryGuard: Sendable {
    /// When a record of a page may be stored.
    enum Admission { case now, later, never }

    /// For how long after an eviction the compaction may still be freeing memory: three passes of the sweep.
    private static let compactionMilliseconds: UInt64 = 6000

    private let node: NodeContext
    private let reclamation: EpochReclamation
    /// Until when compaction is worth waiting for.
    private let freesUntil = Atomic(MonotonicTime.zero)
    /// Until when a shortage is put down to joining.
    private let joinsUntil = Atomic(MonotonicTime.zero)

    init(_ node: NodeContext, reclamation: EpochReclamation) {
        self.node = node
        self.reclamation = reclamation
    }

    /// Whether the records leave no more room than the writes need that arrive during an eviction.
    private var isShort: Bool { node.budget.spareRecordBytes == 0 }

    private var isOverLimit: Bool { node.pool.allocatedBytes > node.pool.limitBytes }

    private var livePercent: Int {
        100 * (node.pool.allocatedBytes - node.pool.tombstoneBytes) / max(1, node.pool.limitBytes)
    }

    /// Whether the node tells the primaries that it can store more. The records of a join do not count against that,
    /// because they either fit or are freed again.
    var hasRoom: Bool {
        let limit = node.pool.limitBytes
        return node.hasRoom
            || node.environment.now < joinsUntil.load(ordering: .relaxed)
                && node.pool.allocatedBytes < limit + limit / 16
    }

    /// Evicts old copies if memory is short. Call it on every tick.
    /// - Returns: whether memory is being freed.
    @discardableResult
    func makeRoom(_ membership: MembershipDriver) -> Bool {
        guard isShort, !node.ablations.contains(.makingRoom) else { return false }
        let now = node.environment.now
        membership.step(.memoryIsShort(isOverLimit: isOverLimit, livePercent: livePercent))
        guard reclamation.hasWork || membership.read({ $0.isJoining }) else { return false }
        joinsUntil.store(now + Self.compactionMilliseconds, ordering: .relaxed)
        if reclamation.hasWork {
            freesUntil.store(now + Self.compactionMilliseconds, ordering: .relaxed)
            return true
        }
        guard now < freesUntil.load(ordering: .relaxed) else { return false }
        node.pool.planCompaction()
        return node.pool.isCompacting
    }

    /// Decides about the next record of a shard's copy. The copy ends before the node is full, unless
    /// `MembershipStatus.mayFillMemory` allows more. Then it may exceed the limit by an eighth: the source may be
    /// slightly over its own limit, and a full shard could otherwise never be copied.
    func admission(to shard: Int, _ membership: MembershipDriver) -> Admission {
        guard isShort else { return .now }
        if makeRoom(membership) { return .later }
        // The sweep is about to remove crowded tombstones.
        if node.hasRoom || !isOverLimit && livePercent < 97 { return .now }
        let mayFill = membership.read { $0.mayFillMemory(with: shard) } || node.ablations.contains(.makingRoom)
        let limit = node.pool.limitBytes
        return mayFill && node.pool.allocatedBytes < limit + limit / 8 ? .now : .never
    }
}
