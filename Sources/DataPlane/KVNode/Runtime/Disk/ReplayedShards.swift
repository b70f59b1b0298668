import KVCore
package import KVDiskLog
package import KVMetadata
package import KVReplica
package import KVShardMap
package import KVStorage
import KVWire

/// The shard data that a node loads from its disk at startup. The membership rules later decide whether it is used.
///
/// A copy is the data of one shard, and its position is the version of the last write that it reflects.
package struct ReplayedShards: Sendable {
    /// The loaded copies, by shard. A copy may have a position and no records.
    let copies: [Int: KeptCopy]
    /// The incarnation (registration number) of the last process that wrote to the disk, or 0 if none has.
    package let incarnation: UInt64
    /// The incarnation since which the node has always shut down cleanly, or nil if the last shutdown was not clean.
    let intactSince: UInt64?
    let registry: RegistryCopy
    /// Whether the write-ahead log was closed cleanly and is undamaged, and so contains every record that the last
    /// process had in memory.
    package let wasClosed: Bool

    /// The position of each shard's copy. A copy that damage can have touched is inconsistent, and has no version.
    package var positions: [Int: CopyPosition] { copies.mapValues(\.position) }

    /// Live records by shard.
    package var liveCounts: [Int: Int] { copies.mapValues { $0.records.statistics.liveCount } }

    /// Rebuilds the shards' stores by replaying the write-ahead log in order.
    /// - Parameters:
    ///   - pool: the node's memory pool.
    ///   - bucketCount: the number of digest buckets per shard, which must match the node's.
    package init(_ logReplay: LogReplay, pool: MemoryPool, routing: KeyRouting, bucketCount: Int? = nil)
        throws(LogError)
    {
        let shardCount = routing.shardCount
        let bucketCount = bucketCount ?? BucketLayout.bucketCount(shardCount: shardCount)
        let counts = NodeLogMetadata.numbers(logReplay.hint(NodeLogMetadata.recordCounts) ?? [])
        func makeStore(at index: Int) -> ShardStore {
            let store = ShardStore(pool: pool, shardCount: shardCount, bucketCount: bucketCount)
            if index < counts.count { store.expect(min(Int(clamping: counts[index]), logReplay.bytes / 8)) }
            return store
        }
        var traces = [ShardReplayTracker](repeating: ShardReplayTracker(), count: shardCount)
        var loader = BulkLoader(stores: (0..<shardCount).map(makeStore), pool: pool)
        var hasMadeRoom = false
        while loader.isComplete, !loader.isOverLimit,
            logReplay.loadNext({ entry in
                let index = routing.shard(of: entry) - 1
                guard traces.indices.contains(index) else { return }
                traces[index].note(entry)
                loader.replay(entry, at: index)
                if loader.isOverLimit, !exchange(&hasMadeRoom, with: true) {
                    loader.makeRoom { logReplay.readAgain(skipping: traces.map(\.count), routing: routing, $0) }
                    loader.replay(entry, at: index)
                }
                if case .shard(_, .isErased) = entry { loader.replaceStore(at: index, with: makeStore(at: index)) }
            })
        {}
        if loader.isOverLimit { throw .overLimit(bytes: pool.limitBytes) }
        loader.finish()
        guard loader.isComplete else { throw .noMemory }
        let report = logReplay.report
        var copies: [Int: KeptCopy] = [:]
        for (index, trace) in traces.enumerated() {
            let isDamaged = report.damagedShards.contains(index + 1)
            guard let position = isDamaged ? CopyPosition(isInconsistent: true) : trace.position else { continue }
            var catchUp = CatchUp(
                version: position.isInconsistent ? trace.newest : position.version,
                hasDiskDeadlines: trace.hasDeadlines
            )
            catchUp.mayLackTombstones = position.isInconsistent
            copies[index + 1] = KeptCopy(
                store: loader.stores[index],
                position: position,
                newest: trace.newest,
                catchUp: catchUp,
                diskCopy: position.isInconsistent && !isDamaged ? trace.consistent?.position : nil
            )
        }
        let stop =
            report.wasClosed && report.damagedShards != .all
            ? CleanStop(logReplay.notes[NodeLogMetadata.cleanStop]) : nil
        for (shard, ceiling) in zip(1..., stop?.callCeilings ?? []) {
            copies[shard]?.catchUp?.callCeiling = ceiling
        }
        self.copies = copies
        incarnation = DiskLabel(logReplay.notes[NodeLogMetadata.label])?.incarnation ?? 0
        registry = RegistryCopy(notes: logReplay.notes)
        intactSince = stop?.intactSince
        wasClosed = report.hasEverything
    }
}

extension ReplayedShards {
    /// The live records of a shard's copy. Their deadlines are still those of the write-ahead log.
    package func observedValues(of shard: Int) -> [ObservedRecord] {
        copies[shard]?.records.observedValues(now: .zero) ?? []
    }
}

extension LogReplay {
    /// Passes `body` the entries and the indices of their shards, without advancing this replay.
    /// - Parameter counts: how many entries of each shard to leave out. Counting by shard keeps damage to one shard
    ///   from affecting the others.
    fileprivate func readAgain(skipping counts: [Int], routing: KeyRouting, _ body: (LogEntry, Int) -> Void) {
        let replay = restarted()
        var counts = counts
        while replay.loadNext({ entry in
            let index = routing.shard(of: entry) - 1
            guard counts.indices.contains(index) else { return }
            if counts[index] > 0 { counts[index] -= 1 } else { body(entry, index) }
        }) {}
    }
}
