import KVCore
import KVMembership
import KVShard
import KVStorage
import KVWire
import Synchronization

/// Updates a returning replica's old copy of a shard in place, from a member (an in-sync replica). A record is removed
/// only when the member shows it to be wrong, so no correct record is lost (rule R9 of docs/replication.md). Until the
/// update is complete, the copy is inconsistent: it matches no single version of the shard.
///
/// 1. Copy the records that are newer than the catch-up point, the version up to which the old copy is trusted.
/// 2. Find the suspects: the old records that may be wrong. An exact catch-up point lists these records, unless the
///    member has removed a tombstone newer than the catch-up point. Otherwise the suspects are the records of all
///    buckets whose digests differ.
/// 3. Copy the buckets of the suspects. The member's record replaces a suspect, whatever its version.
/// 4. Remove the suspects that the member lacks. The write-ahead log gets a tombstone for each.
/// 5. Copy the member's older tombstones, unless the replica has them. A node keeps none when it loads its disk, but a
///    watcher that is a few seconds behind needs them.
///
/// The catch-up starts once the replica's no-op entry is replicated, the first entry of a view (replica list) that
/// includes it. The source is a member of that view, so it already has the correct record for every suspect's key.
final class CatchUp: Sendable {
    private let copier: ShardCopier
    private let catchUpPoint: CatchUpPoint
    /// The view of the no-op entry.
    private let view: UInt64
    /// The suspects' keys and versions.
    private let suspects: ShardStore
    /// The buckets (groups of keys by hash, each with one digest) to copy from the member.
    private let buckets = Mutex(BucketSet(bits: []))
    /// The version of the newest tombstone that the member has removed. The replica may lack tombstones up to this
    /// version.
    private let purgeVersion = Mutex(Version.none)
    /// Whether the expiry times from the disk may be late, so that the member's replace them.
    private let hasWrongDeadlines: Bool

    private var node: NodeContext { copier.handle.node }

    init(_ copier: ShardCopier, _ catchUpPoint: CatchUpPoint, view: UInt64) {
        self.copier = copier
        self.catchUpPoint = catchUpPoint
        self.view = view
        hasWrongDeadlines = catchUpPoint.hasDiskDeadlines && copier.handle.replicas.deadlines.areUncertain
        suspects = ShardStore(pool: copier.handle.node.pool, stripeCount: 1, bucketCount: 16)
    }

    /// Runs the catch-up. After a failure, another attempt can start from the same catch-up point.
    func run(_ completion: @escaping ShardCopier.Completion) {
        for (key, version) in catchUpPoint.suspects where !node.ablations.contains(.tailSuspects) {
            suspect(key, version)
        }
        let steps: [ShardCopier.Step] = [
            { [self] in
                copier.copy(ShardCopy(part: .records, view: view, since: catchUpPoint.version), visit: settle, $0)
            },
            { [self] in findSuspects($0) },
            { [self] in forEachSlice(of: ShardRecords(suspects), addBucket, $0) },
            { [self] next in
                let buckets = buckets.withLock { $0 }
                if buckets.isEmpty { return next(.success(())) }
                copier.copy(ShardCopy(part: .records, view: view, buckets: buckets.bits), visit: settle, next)
            },
            { [self] in forEachSlice(of: ShardRecords(suspects), discard, $0) },
            { [self] in copyTombstones($0) },
        ]
        ShardCopier.run(steps[...]) { [self] result in
            copier.handle.replicas.reclamation.retire(ShardRecords(suspects))
            completion(result)
        }
    }

    // MARK: Suspects

    private func findSuspects(_ completion: @escaping ShardCopier.Completion) {
        let hasAllTombstones =
            purgeVersion.withLock { $0 <= catchUpPoint.version } || node.ablations.contains(.catchUpPurge)
        if catchUpPoint.isExact && hasAllTombstones { return completion(.success(())) }
        RareBranch.digestsCompared.reach()
        if catchUpPoint.isExact { RareBranch.catchUpPointIsPurged.reach() }
        if hasWrongDeadlines { RareBranch.uncertainDeadlines.reach() }
        copier.copy(ShardCopy(part: .digests, view: view), visit: { self.compare($0) }) {
            [self] result in
            let buckets = buckets.withLock { $0 }
            guard case .success = result, !buckets.isEmpty || hasWrongDeadlines else { return completion(result) }
            guard let store = copier.handle.withStore({ $0 }) else { return completion(.failure(.replicaEnded)) }
            forEachSlice(
                of: store,
                where: { [copier, hasWrongDeadlines] record in
                    record.version.view < copier.view
                        && (hasWrongDeadlines && record.expiresAt != 0 || store.isInBuckets(record.key, buckets))
                },
                { [self] key, version, _ in suspect(key, version) },
                completion
            )
        }
    }

    private func compare(_ page: GetShardContentsResponse) {
        guard let differences = copier.handle.withStore({ $0.differences(from: page.digests) }) else { return }
        buckets.withLock { $0 = differences }
    }

    private func suspect(_ key: [UInt8], _ version: Version) {
        RareBranch.suspectRecord.reach()
        let outcome = withStripe(of: key, in: suspects) { stripe, key, hash in
            stripe.merge(
                key: key,
                hash: hash,
                fingerprint: RoutingHash.fingerprint(key),
                value: UnsafeRawBufferPointer(start: nil, count: 0),
                version: version,
                expiresAt: 0,
                kind: .live,
                ignoresLimit: true,
                now: 0
            )
        }
        precondition(outcome != .outOfMemory, "the system has no memory left")
    }

    @Sendable private func addBucket(_ key: [UInt8], _ version: Version, _ store: ShardRecords) {
        guard store.withRecord(key, \.version) == version else { return }
        key.withUnsafeBytes { key in buckets.withLock { store.addBucket(of: key, to: &$0) } }
    }

    // MARK: Resolving suspects

    /// Resolves the suspects in a page from the member. The page is already merged, so a suspect that is still stored
    /// is either correct, or has prevented the merge of the member's record and must be replaced by it.
    @Sendable private func settle(_ page: GetShardContentsResponse) {
        notePurgeVersion(of: page)
        let now = node.environment.now
        // These will be exact once the time is agreed, which the member's may never be.
        let provisional = copier.handle.replicas.deadlines.provisional(in: copier.handle.shard)
        for value in page.values {
            guard let version = withStripe(of: value.key, in: suspects, { $0.remove($1, hash: $2) }) else { continue }
            _ = copier.handle.change { replica, _ in
                let isRemoved = replica.remove(value.key, version) { own in
                    own.version != value.version || own.kind != value.kind
                        || hasWrongDeadlines && own.expiresAt != 0 && provisional?.contains(own) != true
                }
                guard isRemoved else { return }
                let isStored = replica.put(
                    value,
                    ignoresLimit: true,
                    logs: replica.keeps(.suspects),
                    now: now
                )
                precondition(isStored, "the system has no memory left")
            }
        }
    }

    /// Removes a suspect for whose key the member has no record.
    @Sendable private func discard(_ key: [UInt8], _ version: Version, _: ShardRecords) {
        _ = copier.handle.change { replica, _ in
            guard replica.remove(key, version, if: { _ in true }), replica.keeps(.suspects) else { return }
            replica.logRemoval(of: key, version)
        }
    }

    // MARK: Tombstones

    /// Makes sure that the replica has every tombstone that the member has. Digests do not reveal the missing ones.
    private func copyTombstones(_ completion: @escaping ShardCopier.Completion) {
        guard let own = copier.handle.withStore({ $0.purgeVersion }) else { return completion(.failure(.replicaEnded)) }
        let since = purgeVersion.withLock { $0 }
        guard !catchUpPoint.isExact, own > since || catchUpPoint.mayLackTombstones else {
            return completion(copier.raisePurgeVersion(to: since))
        }
        let part = ShardCopy(part: .records, view: view, since: since, buckets: BucketSet.tombstones.bits)
        copier.copy(part, visit: notePurgeVersion) { [self] result in
            guard case .success = result else { return completion(result) }
            let version = purgeVersion.withLock { $0 }
            let isAdopted: Void? = copier.handle.change { replica, _ in
                replica.raisePurgeVersion(to: version)
                replica.lowerPurgeVersion(to: version)
            }
            completion(isAdopted == nil ? .failure(.replicaEnded) : .success(()))
        }
    }

    @Sendable private func notePurgeVersion(of page: GetShardContentsResponse) {
        purgeVersion.withLock { $0 = max($0, page.purgeVersion) }
    }

    // MARK: Stores

    private func withStripe<Result>(
        of key: [UInt8],
        in store: ShardStore,
        _ body: (Stripe, _ key: UnsafeRawBufferPointer, _ hash: UInt64) -> Result
    ) -> Result {
        key.withUnsafeBytes { key in
            let hash = node.pool.hash(key)
            let stripe = store.stripe(hash)
            stripe.lock()
            defer { stripe.unlock() }
            return body(stripe, key, hash)
        }
    }

    /// Calls `body` for the chosen records of `source`, passing the replica's store. It works in short slices, so that
    /// requests run in between.
    private func forEachSlice(
        of source: ShardRecords,
        from cursor: ScanCursor = .start,
        where isChosen: @escaping @Sendable (RecordView) -> Bool = { _ in true },
        _ body: @escaping @Sendable ([UInt8], Version, ShardRecords) -> Void,
        _ completion: @escaping ShardCopier.Completion
    ) {
        var next: ScanCursor?
        let done: Void? = copier.handle.withStore { store in
            var records: [(key: [UInt8], version: Version)] = []
            let budget = node.slices.scanBudget(ShardCopier.sliceBudget)
            next = source.scan(from: cursor, maxBytes: .max, budget: budget) { record in
                if isChosen(record) { records.append((Array(record.key), record.version)) }
                return false
            }
            for record in records { body(record.key, record.version, store) }
        }
        guard done != nil else { return completion(.failure(.replicaEnded)) }
        guard let next else { return completion(.success(())) }
        node.environment.after(milliseconds: 1) {
            self.forEachSlice(of: source, from: next, where: isChosen, body, completion)
        }
    }
}
