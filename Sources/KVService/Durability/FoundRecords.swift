import KVCore
package import KVLog
package import KVSharding
package import KVStorage

/// What a node finds on its disk at its start, by shard. Whether it is of use is for the shards' views to say (R10).
package struct FoundRecords: Sendable {
    let stores: [Int: ShardStore]
    /// As the node registers it.
    package let disk: NodeRegistration.Disk
    /// The greatest `Version.time` of all records.
    let time: UInt64

    /// Live records by shard.
    package var liveCounts: [Int: Int] { stores.mapValues { $0.statistics.liveCount } }

    /// Reads all that the disk holds; the greatest version of each key stays.
    /// - Parameters:
    ///   - pool: the node's.
    ///   - bucketCount: as the node's.
    ///   - now: the steady clock.
    package init(_ recovery: Recovery, pool: MemoryPool, shardCount: Int, bucketCount: Int? = nil, now: UInt64) {
        let bucketCount = bucketCount ?? BucketLayout.bucketCount(shardCount: shardCount)
        let stores = (1...shardCount).map { _ in
            ShardStore(pool: pool, shardCount: shardCount, bucketCount: bucketCount)
        }
        var time: UInt64 = 0
        while recovery.loadNextInBatches({ records in
            time = records.reduce(time) { max($0, $1.version.time) }
            for first in stride(from: 0, to: records.count, by: Self.prefetchCount) {
                Self.merge(records[first...].prefix(Self.prefetchCount), into: stores, pool, now: now)
            }
        }) {}
        self.time = time
        let notes = recovery.notes
        for (store, time) in zip(stores, NodeNote.numbers(notes[NodeNote.droppedTimes] ?? [])) {
            store.raiseDroppedTime(to: time)
        }
        let faults = recovery.report.faults
        disk = NodeRegistration.Disk(
            incarnations: NodeNote.numbers(notes[NodeNote.incarnation] ?? []),
            state: faults.isEmpty ? .whole : faults == [.incomplete] ? .incomplete : .damaged
        )
        self.stores = Dictionary(uniqueKeysWithValues: stores.enumerated().map { ($0.offset + 1, $0.element) })
            .filter { $0.value.statistics != ShardStatistics() || $0.value.droppedTime > 0 }
    }

    /// The cache misses of so many records overlap.
    private static let prefetchCount = 32

    /// Takes no locks: no other thread knows the stores yet.
    private static func merge(
        _ records: ArraySlice<LogRecord>,
        into stores: [ShardStore],
        _ pool: MemoryPool,
        now: UInt64
    ) {
        let targets = records.map { record in
            let (fingerprint, hash) = (RoutingHash.fingerprint(record.key), pool.hash(record.key))
            let stripe = stores[Int(UInt32(truncatingIfNeeded: fingerprint)) % stores.count].stripe(hash)
            stripe.prefetchSlot(hash)
            stripe.prefetchSegment(hash)
            stripe.prefetchDigest(fingerprint, deadline: record.deadline)
            return (stripe: stripe, hash: hash, fingerprint: fingerprint)
        }
        for target in targets { target.stripe.prefetchRecord(target.hash) }
        for (record, target) in zip(records, targets) {
            // Their first reader is alone with them, or compares them before.
            _ = target.stripe.merge(
                key: record.key,
                hash: target.hash,
                fingerprint: target.fingerprint,
                value: record.value,
                version: record.version,
                expiresAt: record.deadline,
                kind: record.kind,
                ignoresLimit: true,
                now: now
            )
        }
    }
}

extension RecordLog {
    /// So often a node may start while a shard waits for another node. After that its disk counts as an older one.
    private static let keptIncarnations = 256

    /// Whose records the log has from now on. Only then may others count on them.
    /// - Returns: false = the disk fails.
    package func begin(incarnation: UInt64, now: UInt64) -> Bool {
        let earlier = NodeNote.numbers(note(NodeNote.incarnation) ?? []).prefix(Self.keptIncarnations)
        setNote(NodeNote.incarnation, to: NodeNote.bytes([incarnation] + earlier))
        return flush(now: now)
    }
}
