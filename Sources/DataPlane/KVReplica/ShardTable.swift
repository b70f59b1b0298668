package import KVCore
import KVRedisKeys
import KVStorage
package import KVWire
import Synchronization

/// The state of a shard that reads can check without taking the shard's lock.
struct ReadGate: ~Copyable {
    /// The address of the replica's store, or 0 if the node has none. `EpochReclamation` needs its loads and stores to
    /// be sequentially consistent.
    let store = Atomic<UInt>(0)
    /// The end of the replica's lease. Until then it may serve reads without asking the other replicas (rule R7 of
    /// docs/internals/replication.md).
    let readsUntil = Atomic(MonotonicTime.zero)
    /// The raw value of `ShardReplica.readable`.
    let readable = Atomic<UInt64>(0)
}

/// The replication state of all shards, each under its own lock. Owned by a `Node`.
///
/// Lock order: first the replication coordinator's lock, then a shard's, then that of a stripe. `Stripe` says which
/// of them a record needs.
@usableFromInline
package struct ShardTable: @unchecked Sendable {
    @usableFromInline
    struct Slot: ~Copyable {
        let lock = Mutex(())
        @usableFromInline var replica: ShardReplica
    }

    /// The lease end of a shard's only replica, whose lease never expires.
    static let alone = MonotonicTime.max

    package let shardCount: Int
    package let settings: ReplicaSettings
    private let gates: UnsafeMutablePointer<ReadGate>
    private let slots: UnsafeMutablePointer<Slot>

    package init(shardCount: Int, settings: ReplicaSettings) {
        self.shardCount = shardCount
        self.settings = settings
        gates = .allocate(capacity: shardCount)
        slots = .allocate(capacity: shardCount)
        for index in 0..<shardCount {
            (gates + index).initialize(to: ReadGate())
            let replica = ShardReplica(
                shard: index + 1,
                settings: settings,
                gate: gates + index,
                replicaID: 0,
                store: nil
            )
            (slots + index).initialize(to: Slot(replica: replica))
        }
    }

    package func deallocate() {
        slots.deinitialize(count: shardCount).deallocate()
        gates.deinitialize(count: shardCount).deallocate()
    }

    @inline(__always)
    func gate(_ shard: Int) -> UnsafePointer<ReadGate> { UnsafePointer(gates + (shard - 1)) }

    /// Returns the shard's store without retaining it. Call it only where the store cannot be freed (see
    /// `EpochReclamation`).
    @inline(__always)
    func store(_ shard: Int) -> Unmanaged<ShardStore>? {
        let address = gate(shard).pointee.store.load(ordering: .sequentiallyConsistent)
        return UnsafeRawPointer(bitPattern: address).map { Unmanaged.fromOpaque($0) }
    }

    package func hasReplica(_ shard: Int) -> Bool { store(shard) != nil }

    /// The records of the shard's replica, without its lock. Call it only where they cannot be freed.
    package func records(_ shard: Int) -> ShardRecords? { store(shard).map { ShardRecords($0.takeUnretainedValue()) } }

    @inline(__always)
    package func hasLease(_ shard: Int, now: MonotonicTime) -> Bool {
        now < gate(shard).pointee.readsUntil.load(ordering: .relaxed)
    }

    /// The fast path of a Get, which locks only the key's stripe. It applies if the replica has a lease and the record
    /// is committed and not expired, or if the caller allows a stale read.
    /// - Parameter isLayoutChecked: false declines what may be the key of a Redis database.
    /// - Returns: whether it has written the response, which then need not wait.
    package func readCommitted(
        _ get: GetRequest.Borrowed,
        at location: KeyLocation,
        isLayoutChecked: Bool,
        now: MonotonicTime,
        writer: borrowing ResponseWriter
    )
        -> Bool
    {
        if NamedLayout.mayApply(to: get.key), !isLayoutChecked, !get.anyLayout { return false }
        let gate = gate(location.shard)
        location.stripe.lock()
        defer { location.stripe.unlock() }
        let isClear =
            gate.pointee.store.load(ordering: .sequentiallyConsistent) == location.store
            && hasLease(location.shard, now: now)
        let record = location.stripe.find(get.key, hash: location.hashes.hash)
        let readable = gate.pointee.readable.load(ordering: .acquiring)
        let isSettled = record.map { $0.version.rawValue <= readable && !$0.isExpired(at: now) } ?? (readable > 0)
        guard isClear && isSettled || get.staleAllowed else { return false }
        writer.write(record, for: get, now: now)
        return true
    }

    /// Lets the shard's replica answer reads until `end` (rule R7 of docs/internals/replication.md).
    package func setLease(of shard: Int, until end: MonotonicTime) {
        gate(shard).pointee.readsUntil.store(end, ordering: .relaxed)
    }

    /// Prefetches a client's part of the shard's deduplication table. It does nothing if
    /// `client` is 0 or the shard is locked.
    @inline(__always)
    package func prefetchCall(_ part: DeduplicationTable.Prefetch, of client: UInt64, in shard: Int) {
        guard client != 0, case let slot = slots + (shard - 1), slot.pointee.lock._unsafeTryLock() else { return }
        slot.pointee.replica.calls.prefetch(part, of: client)
        slot.pointee.lock._unsafeUnlock()
    }

    /// How many records are prefetched together.
    private static var prefetchedCount: Int { 32 }

    /// Returns whether the AppendEntries request's batches of entries are well formed. Also prefetches the records and
    /// the slots of the deduplication table that they will change.
    package func checkAndPrefetch(_ batches: UnsafeRawBufferPointer) -> Bool {
        let pool = settings.pool
        var isValid = true
        var count = 0
        let capacity = Self.prefetchedCount
        return withUnsafeTemporaryAllocation(of: Found.self, capacity: capacity) { found in
            let isWhole = EntryBatch.forEach(in: batches) { batch, entries in
                guard batch.shard >= 1, batch.shard <= shardCount else {
                    isValid = false
                    return
                }
                let store = batches.count > 4 * ReplicationEntry.headerBytes ? self.store(Int(batch.shard)) : nil
                // Prefetch only for the first entry's client: with many shards, most batches have just one entry.
                var client =
                    entries.count < ReplicationEntry.headerBytes
                    ? 0 : ReplicationEntry(start: entries.baseAddress!).header.call.client
                let isWhole = ReplicationEntry.check(entries) { record in
                    if record.key.count > Limits.largestPayloadBytes { isValid = false }
                    let hash = pool.hash(record.key)
                    guard let stripe = store?._withUnsafeGuaranteedRef({ $0.stripe(hash) }) else { return }
                    stripe.lock()
                    stripe.prefetchSlot(hash)
                    stripe.prefetchHeader(hash)
                    stripe.unlock()
                    prefetchCall(.slot, of: client, in: Int(batch.shard))
                    found.initializeElement(
                        at: count,
                        to: (stripe, hash, Int(batch.shard), exchange(&client, with: 0))
                    )
                    count += 1
                    if count == capacity { prefetchRecords(found, count: exchange(&count, with: 0)) }
                }
                if !isWhole { isValid = false }
            }
            prefetchRecords(found, count: count)
            return isWhole && isValid
        }
    }

    private typealias Found = (stripe: Stripe, hash: UInt64, shard: Int, client: UInt64)

    private func prefetchRecords(_ found: UnsafeMutableBufferPointer<Found>, count: Int) {
        for index in 0..<count {
            found[index].stripe.lock()
            found[index].stripe.prefetchRecord(found[index].hash)
            found[index].stripe.unlock()
            prefetchCall(.outcomes, of: found[index].client, in: found[index].shard)
        }
    }

    /// Runs `body` under the shard's lock.
    /// - Returns: the result of `body`, and a bit mask of the event loops that the caller must notify about the shard.
    @inlinable @inline(__always)
    package func withReplica<Result>(_ shard: Int, _ body: (inout ShardReplica) -> Result) -> (
        result: Result, loops: UInt64
    ) {
        let result = body(&lock(shard).pointee.replica)
        return (result, unlock(shard))
    }

    @usableFromInline
    func lock(_ shard: Int) -> UnsafeMutablePointer<Slot> {
        let slot = slots + (shard - 1)
        slot.pointee.lock._unsafeLock()
        #if DEBUG
            slot.pointee.replica.lockHolder.enter()
        #endif
        return slot
    }

    @usableFromInline
    func unlock(_ shard: Int) -> UInt64 {
        let slot = slots + (shard - 1)
        defer { slot.pointee.lock._unsafeUnlock() }
        #if DEBUG
            slot.pointee.replica.lockHolder.leave()
        #endif
        slot.pointee.replica.countBytes()
        return slot.pointee.replica.takeDueLoops()
    }
}
