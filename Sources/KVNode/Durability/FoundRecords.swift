package import KVCore
package import KVDiskLog
package import KVSharding
package import KVStorage

/// The records that a node finds on its disk at its start, by shard. The views decide whether they are used (R10).
package struct FoundRecords: Sendable {
    private let stores: [Int: ShardStore]
    /// As the node registers it.
    package let disk: NodeRegistration.Disk
    /// For each shard, the newest version of its records.
    private let newestVersions: [Version]
    /// For each shard, `NodeNote.streamStarts`.
    private let streamStarts: [UInt64]

    var copies: [Int: KeptCopy] {
        Dictionary(
            uniqueKeysWithValues: stores.map { shard, store in
                let mark = CopyMark(version: newestVersions[shard - 1], hasDiskDeadlines: true)
                return (shard, KeptCopy(store: store, mark: mark, isByWallClock: true))
            }
        )
    }

    var origins: [Int: CopyOrigin] {
        Dictionary(
            uniqueKeysWithValues: stores.keys.map { shard in
                let streamStart = shard <= streamStarts.count ? streamStarts[shard - 1] : 0
                return (shard, CopyOrigin(streamStart: streamStart, newestView: newestVersions[shard - 1].view))
            }
        )
    }

    /// Live records by shard.
    package var liveCounts: [Int: Int] { stores.mapValues { $0.statistics.liveCount } }

    /// Reads all that the disk holds; the greatest version of each key stays.
    /// - Parameters:
    ///   - pool: the node's.
    ///   - bucketCount: as the node's.
    ///   - now: the steady clock.
    package init(
        _ recovery: Recovery,
        pool: MemoryPool,
        routing: KeyRouting,
        bucketCount: Int? = nil,
        now: MonotonicTime
    )
        throws(LogError)
    {
        let shardCount = routing.shardCount
        let bucketCount = bucketCount ?? BucketLayout.bucketCount(shardCount: shardCount)
        let stores = (1...shardCount).map { _ in
            ShardStore(pool: pool, shardCount: shardCount, bucketCount: bucketCount)
        }
        for (store, count) in zip(stores, NodeNote.numbers(recovery.hint(NodeNote.recordCounts) ?? [])) {
            store.expect(min(Int(clamping: count), recovery.bytes / 8))
        }
        var newestVersions = [Version](repeating: .none, count: shardCount)
        // Their first reader has exclusive access to the records, or compares them first.
        var loader = BulkLoader(stores: stores, pool: pool, now: now.milliseconds)
        while loader.isComplete, !loader.isOverLimit,
            recovery.loadNext({ record in
                let index = routing.shard(of: record.key) - 1
                newestVersions[index] = max(newestVersions[index], record.version)
                loader.add(
                    to: index,
                    key: record.key,
                    value: record.value,
                    version: record.version,
                    expiresAt: record.deadline,
                    kind: record.kind
                )
            })
        {}
        if loader.isOverLimit { throw .overLimit(bytes: pool.limitBytes) }
        loader.finish()
        guard loader.isComplete else { throw .noMemory }
        self.newestVersions = newestVersions
        let notes = recovery.notes
        for (store, horizon) in zip(stores, NodeNote.numbers(notes[NodeNote.horizons] ?? [])) {
            store.raiseHorizon(to: Version(rawValue: horizon))
        }
        streamStarts = NodeNote.numbers(notes[NodeNote.streamStarts] ?? [])
        let faults = recovery.report.faults
        disk = NodeRegistration.Disk(
            incarnations: NodeNote.numbers(notes[NodeNote.incarnation] ?? []),
            state: faults.isEmpty ? .whole : faults == [.incomplete] ? .incomplete : .damaged
        )
        self.stores = Dictionary(uniqueKeysWithValues: stores.enumerated().map { ($0.offset + 1, $0.element) })
            .filter { $0.value.statistics != ShardStatistics() || !$0.value.horizon.isNone }
    }
}

extension RecordLog {
    /// How often a node may restart while a shard waits for another node. After that, its disk counts as outdated.
    private static let keptIncarnations = 256

    /// Writes the new incarnation to the log. Other nodes may rely on this disk only after that.
    /// - Returns: false = the disk fails.
    package func begin(incarnation: UInt64, now: MonotonicTime) -> Bool {
        let earlier = NodeNote.numbers(note(NodeNote.incarnation) ?? []).prefix(Self.keptIncarnations)
        setNote(NodeNote.incarnation, to: NodeNote.bytes([incarnation] + earlier))
        return flush(now: now.milliseconds)
    }
}
