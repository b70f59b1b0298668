import KVCore
import KVDiskLog
import KVStorage
import KVWire
import Synchronization

/// Fills a joining replica with what its node found on its disk, and copies from a member only what differs (R9).
///
/// The replica's own store gets the stream meanwhile, as for every copy. What was found is suspect: it may have been
/// deleted since, or never committed. So it stays beside the store until the member's digests confirm it.
///
/// 1. Copy what is newer than the disk's newest record.
/// 2. Compare digests. Values in buckets that are equal move over.
/// 3. Copy the other buckets.
/// 4. What is left was wrong. The disk forgets it before the replica becomes a member.
final class DifferenceCopy: Sendable {
    private let copier: ShardCopier
    private let log: NodeLog
    private let found: ShardStore
    /// The buckets that differ.
    private let buckets = Mutex(BucketSet(bits: []))
    /// Gives the member's wall clock. The disk has its deadlines by the wall clock, and this node's may be wrong after
    /// a start.
    private let clockOffset = ClockOffset()

    private var node: Node { copier.node }

    init(_ copier: ShardCopier, _ log: NodeLog, _ found: ShardStore) {
        self.copier = copier
        self.log = log
        self.found = found
    }

    /// After a failure another copy goes on from where this one was.
    func run(_ completion: @escaping ShardCopier.Completion) {
        let view = copier.view
        let steps: [@Sendable (@escaping ShardCopier.Completion) -> Void] = [
            { [self] in
                copier.copy(
                    ShardCopy(part: .records, view: view, since: log.newestFound(copier.shard)),
                    visit: forget,
                    $0
                )
            },
            { [self] in copier.copy(ShardCopy(part: .digests, view: view), visit: compare, $0) },
            { [self] in forEachSlice(moveConfirmed, $0) },
            { [self] next in
                let buckets = buckets.withLock { $0 }
                if buckets.isEmpty { return next(.success(())) }
                copier.copy(ShardCopy(part: .records, view: view, buckets: buckets.bits), visit: forget, next)
            },
            { [self] in forEachSlice(discard, $0) },
            { [self] next in
                log.removeFound(copier.shard)
                node.reclamation.retire(found)
                next(.success(()))
            },
        ]
        ShardCopier.run(steps[...], completion)
    }

    /// Forgets the found records of these keys, because the member's records replace them.
    @Sendable private func forget(_ page: GetShardContentsResponse) {
        for value in page.values {
            if let own = remove(value.key), own > value.version { outdateLog() }
        }
    }

    @Sendable private func compare(_ page: GetShardContentsResponse) {
        clockOffset.set(wall: WallTime(milliseconds: page.wallMilliseconds), at: node.environment.now)
        guard let differences = copier.withStore({ $0.differences(with: found, from: page.digests) }) else { return }
        buckets.withLock { $0 = differences }
    }

    /// The log has these values already.
    @Sendable private func moveConfirmed(_ values: [ShardValue], to store: ShardStore) {
        let (buckets, context) = (buckets.withLock { $0 }, StreamContext(now: node.environment.now, appender: nil))
        for value in values where value.kind == .live {
            if value.key.withUnsafeBytes({ found.isInBuckets($0, buckets) }) { continue }
            if copier.put(value, in: store, ignoresLimit: true, context) { _ = remove(value.key) }
        }
    }

    /// The log has these records, and must not bring them back.
    @Sendable private func discard(_ values: [ShardValue], from store: ShardStore) {
        for value in values {
            _ = remove(value.key)
            value.key.withUnsafeBytes { key in
                let hash = node.pool.hash(key)
                let stripe = store.stripe(hash)
                stripe.lock()
                let current = stripe.find(key, hash: hash)?.version
                stripe.unlock()
                if let current {
                    if current < value.version { outdateLog() }
                } else if value.kind == .live {
                    // Every later write of the key has a greater version than this tombstone.
                    let nothing = UnsafeRawBufferPointer(start: nil, count: 0)
                    log.appender.append(
                        LogRecord(key: key, value: nothing, version: value.version, deadline: 0, kind: .deleted)
                    )
                }
            }
        }
    }

    /// The log has a record that was never committed, and that would hide the right one.
    private func outdateLog() {
        if !node.ablations.contains(.suspects) { log.outdate(copier.shard) }
    }

    /// Shows `body` all that is left of the found records, in slices between which requests go on.
    private func forEachSlice(
        from cursor: ScanCursor = .start,
        _ body: @escaping @Sendable ([ShardValue], ShardStore) -> Void,
        _ completion: @escaping ShardCopier.Completion
    ) {
        var values: [ShardValue] = []
        let wall = clockOffset.wall(at: node.environment.now)
        let next = found.scan(from: cursor, maxBytes: 1 << 20, budget: ShardCopier.sliceBudget) { record in
            values.append(ShardValue(record, now: wall))
            return true
        }
        guard copier.withStore({ body(values, $0) }) != nil else { return completion(.failure(.replicaEnded)) }
        guard let next else { return completion(.success(())) }
        node.environment.after(milliseconds: 1) { self.forEachSlice(from: next, body, completion) }
    }

    private func remove(_ key: [UInt8]) -> Version? {
        key.withUnsafeBytes { key in
            let hash = node.pool.hash(key)
            let stripe = found.stripe(hash)
            stripe.lock()
            defer { stripe.unlock() }
            return stripe.remove(key, hash: hash)
        }
    }
}
