import KVCore
import KVDiskLog
import KVMembership
import KVMetadata
import KVRedisKeys
import KVReplica
import KVShardMap
import KVStorage
import KVWire
import Synchronization

/// The shard data on this node. For each shard it has a replica, a copy that it has kept from an earlier replica, or
/// nothing.
///
/// Only `MembershipDriver` creates, changes and drops replicas, and requests continue meanwhile. Event loops reach the
/// replicas through their `LoopContext`; other threads use `withReplica` and `withStores`. Rules such as R15 are those
/// of docs/internals/replication.md.
final class LocalReplicas: Sendable {
    let table: ShardTable
    let directory: ShardDirectory
    let inboxes = LoopInboxes()
    let reclamation = EpochReclamation()
    let deadlines: LoadedDeadlines

    private let node: NodeContext
    /// The number of buckets in each store's digests.
    private let bucketCount: Int
    private let kept: KeptCopies
    private let commitMarks: CommitMarks
    /// The read section that keeps stores alive during `withStores`. All threads that are not event loops share it.
    private let readSection: Mutex<EpochReclamation.ReadSection>
    private let housekeepingAt = Atomic(MonotonicTime.zero)
    private let commitMarksAt = Atomic(MonotonicTime.zero)

    /// - Parameter copies: the copies that were recovered from the disk, by shard.
    init(_ node: NodeContext, copies: [Int: KeptCopy], bucketCount: Int) {
        self.node = node
        self.bucketCount = bucketCount
        kept = KeptCopies(copies)
        commitMarks = CommitMarks(shardCount: node.shardCount, log: node.log)
        deadlines = LoadedDeadlines(node, copies: copies)
        directory = ShardDirectory(node: node.name, shardCount: node.shardCount)
        readSection = Mutex(reclamation.makeReadSection())
        let settings = ReplicaSettings(
            pool: node.pool,
            budget: node.budget,
            log: node.log,
            ablations: node.ablations,
            seed: node.secretNumber(for: "call tables"),
            routing: node.cluster.routing,
            cluster: node.settings,
            clock: node.clock,
            slices: node.slices,
            runBeganAt: node.lineage == nil ? nil : node.environment.now,
            observer: node.environment.replicaObserver
        )
        table = ShardTable(shardCount: node.shardCount, settings: settings)
    }

    deinit { table.deallocate() }

    /// Runs `body` under the shard's lock, and then wakes the event loops that wait for its changes.
    func withReplica<Result>(_ shard: Int, _ body: (inout ShardReplica) -> Result) -> Result {
        let (result, loops) = table.withReplica(shard, body)
        if loops != 0 { inboxes.tell(loops, of: shard) }
        return result
    }

    /// Runs `body`, which must be short. No store that it finds in `table` is freed before it returns.
    func withStores<Result>(_ body: () -> Result) -> Result {
        readSection.withLock { readSection in
            readSection.begin()
            defer { readSection.end() }
            return body()
        }
    }

    /// A number that changes whenever the shard's replica is created or dropped. Long-running work compares it to
    /// detect such a change.
    func replicaID(of shard: Int) -> UInt64 { withReplica(shard) { $0.replicaID } }

    func makeStore() -> ShardStore {
        ShardStore(pool: node.pool, shardCount: node.shardCount, bucketCount: bucketCount)
    }

    // MARK: The life of a replica

    /// Creates a replica of the shard, from the kept copy if there is one, and otherwise empty.
    func host(_ shard: Int) {
        deadlines.update(in: self, isNeeded: true)
        let copy = kept[shard]
        let records = copy?.records ?? ShardRecords(makeStore())
        let old = withReplica(shard) { $0.replace(with: records, from: copy) }
        precondition(old == nil, "a shard has one replica")
        kept.set(nil, of: shard)
    }

    /// Applies a new view and role to the shard. After this returns, no request uses the old ones.
    func publish(_ shard: Int, _ replicaState: ReplicaState) {
        directory.set(replicaState, of: shard, now: node.environment.stopwatch)
        let now = node.environment.now
        let store = withReplica(shard) { replica in
            if replica.records != nil { replica.adoptView(replicaState, now: now) }
            return replica.records
        }
        store?.fence()
    }

    /// Drops the shard's replica, and keeps its records as a copy (R15).
    func drop(_ shard: Int) {
        table.setLease(of: shard, until: .zero)
        commitMarks.raise(shard, to: withReplica(shard) { $0.commit })
        guard let copy = withReplica(shard, { $0.replace(with: nil) }) else { return }
        // Wait for the reads that hold one of the store's locks. Later reads check under that lock whether the store is
        // still in the table.
        copy.records.fence()
        kept.noteLogged(shard, in: node.log)
        kept.set(copy, of: shard)
    }

    // MARK: Kept copies

    /// The records that remain of a shard while this node has no replica of it.
    func keptCopy(of shard: Int) -> KeptCopy? { kept[shard] }

    /// How up to date the shard's replica or kept copy is, or nil if the node has neither.
    func copyState(of shard: Int) -> CopyState? {
        guard var state = kept[shard]?.state ?? withReplica(shard, { $0.copyState }) else { return nil }
        state.commitMark = max(state.commit, commitMarks[shard])
        let isOnDisk = state.hasDiskCopy || !state.position.isInconsistent && !state.position.version.isNone
        state.isOldCopyFlushed = isOnDisk && kept.isFlushed(shard, in: node.log)
        return state
    }

    /// Erases a kept copy. `LoopMaintenance` frees its records later, in slices.
    func eraseCopy(_ shard: Int) {
        guard let copy = kept[shard] else { return }
        kept.set(nil, of: shard)
        reclamation.retire(copy.records)
        withReplica(shard) { $0.logErasure() }
    }

    /// Frees the records of a kept copy or a joining replica. Unless the disk can keep the old copy, that erases it
    /// (R13).
    func evictCopy(_ shard: Int) {
        guard let copy = kept[shard] else {
            let empty = makeStore()
            if let store = withReplica(shard, { $0.evict(to: empty) }) { reclamation.retire(store) }
            return
        }
        guard let rest = copy.evicted(to: makeStore(), table.settings) else { return eraseCopy(shard) }
        kept.set(rest, of: shard)
        reclamation.retire(copy.records)
        withReplica(shard) { $0.logEviction(at: copy.position.version) }
    }

    /// Replaces an evicted copy with the disk's consistent one, whose records the write-ahead log has got again (R9).
    func keep(_ store: ShardStore, of shard: Int, at version: Version) {
        guard let evicted = kept[shard] else { return reclamation.retire(ShardRecords(store)) }
        let catchUp = CatchUp(version: version, hasDiskDeadlines: true)
        let position = CopyPosition(version: version)
        kept.set(KeptCopy(store: store, position: position, newest: version, catchUp: catchUp), of: shard)
        reclamation.retire(evicted.records)
        withReplica(shard) { $0.logReloaded(.shard(shard, .isAt(version))) }
        kept.noteLogged(shard, in: node.log)
    }

    /// Records that the disk has no consistent copy behind the kept one after all.
    func forgetDiskCopy(of shard: Int) {
        var copy = kept[shard]
        copy?.diskCopy = nil
        kept.set(copy, of: shard)
    }

    // MARK: Timers

    /// Notes in the write-ahead log how far the replicas know their shards to be committed (R16).
    func saveCommitMarks() {
        guard node.log != nil else { return }
        for shard in 1...node.shardCount where table.hasReplica(shard) {
            commitMarks.raise(shard, to: withReplica(shard) { $0.commit })
        }
        commitMarks.save()
    }

    func saveCommitMarksIfDue() {
        let now = node.environment.now
        guard now >= commitMarksAt.load(ordering: .relaxed) else { return }
        commitMarksAt.store(now + CommitMarks.period, ordering: .relaxed)
        saveCommitMarks()
    }

    /// Runs the timers of all replicas, and calls `step` when a shard needs a new view.
    func tick(notifying step: (ReplicationInput) -> Void) {
        let now = node.environment.now
        guard beginHousekeeping(now: now) else { return }
        table.settings.watchIndex.forgetUnused(now: now)
        for shard in 1...node.shardCount where table.hasReplica(shard) {
            let usedUpView = withReplica(shard) { replica in
                replica.runHousekeeping(now: now)
                return replica.needsNewView ? replica.view : nil
            }
            if let usedUpView { step(.raiseView(shard: shard, above: usedUpView)) }
        }
    }

    /// Returns true once in each `RetentionHistory.period`.
    private func beginHousekeeping(now: MonotonicTime) -> Bool {
        guard now >= housekeepingAt.load(ordering: .relaxed) else { return false }
        housekeepingAt.store(now + RetentionHistory.period, ordering: .relaxed)
        return true
    }
}

extension ShardStore {
    /// Chooses enough lock stripes to make contention rare, but few enough to keep thousands of empty shards small.
    /// The store counts the keys and the memory of each Redis database.
    convenience init(pool: MemoryPool, shardCount: Int, bucketCount: Int) {
        var stripeCount = min(8, pool.shape.maxStripeCount)
        while stripeCount < pool.shape.maxStripeCount && stripeCount * shardCount < 512 { stripeCount *= 2 }
        let databases = KeyGroups(counted: RecordGroup.keyGroupCount) { RecordGroup(ofRecord: $0)?.number }
        self.init(pool: pool, stripeCount: stripeCount, bucketCount: bucketCount, counting: databases)
    }

}
