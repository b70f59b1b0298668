import KVCore
import KVDiskLog
import KVSharding
import KVStorage
import Synchronization

/// A checkpoint under way: shard by shard, in slices between which requests go on.
struct CheckpointRun {
    let number: Int
    let files: Checkpoint
    let appender: LogAppender
    /// The shard that is being written; 0 = none yet.
    var shard = 0
    /// Its stores that are not written yet, and the position in the first one. What comes into another store is in the
    /// log behind the checkpoint's beginning.
    var stores: [ShardStore] = []
    var cursor = ScanCursor.start
}

/// How long the slices of all checkpoints took. A slice locks one stripe at a time, and requests for it wait meanwhile.
package struct CheckpointSlices: Sendable {
    package private(set) var count = 0
    /// How many slices took more than a millisecond.
    package private(set) var slowCount = 0
    package private(set) var longestNanoseconds: UInt64 = 0
    /// The most CPU time of one. It leaves out the waits for a core.
    package private(set) var mostWorkNanoseconds: UInt64 = 0

    mutating func note(nanoseconds: UInt64, work: UInt64) {
        mostWorkNanoseconds = max(mostWorkNanoseconds, work)
        count += 1
        if nanoseconds > 1_000_000 { slowCount += 1 }
        longestNanoseconds = max(longestNanoseconds, nanoseconds)
    }
}

extension Node {
    package var checkpointSlices: CheckpointSlices { log?.slices.withLock { $0 } ?? CheckpointSlices() }

    private static let sliceBytes = 64 << 10
    private static let sliceBudget = 50_000
    /// The pause after a checkpoint that did not fit.
    private static let retryMilliseconds: UInt64 = 5000

    /// One step of a checkpoint, which is begun if it is worth it; the calling thread waits for the disk.
    /// - Parameter isWanted: it is worth it, whatever the log has.
    /// - Returns: whether there is more to do now.
    package func advanceCheckpoint(isWanted: Bool = false) -> Bool {
        guard let log else { return false }
        if advanceSettingAside(log) { return true }
        return log.checkpoint.withLock { run in
            noteRecordCounts(log)
            if run == nil {
                run = beginCheckpoint(log, isWanted: isWanted)
                return run != nil
            }
            do throws(DiskError) {
                if try !advance(&run!, log) { return true }
                noteHorizons(log)
                // An entry of which the checkpoint has a part is whole in the log once its shard's lock is free.
                for shard in 1...shardCount { withStream(shard) { _ in } }
                try run!.files.finish()
                log.checkpointEnded(run!.number, isComplete: true)
            } catch {
                run!.files.cancel()
                failed(run!.number, error, log)
            }
            run = nil
            return false
        }
    }

    private func beginCheckpoint(_ log: NodeLog, isWanted: Bool) -> CheckpointRun? {
        // A complete checkpoint claims that no record is missing. So wait until other disks have supplied the missing
        // ones.
        if log.hasFoundLess, replication.withLock(\.isDiskAwaited) { return nil }
        let isWorthIt = log.records.wantsCheckpoint(liveBytes: pool.allocatedBytes)
        if let shortage = log.shortage.withLock({ $0 }), environment.now < shortage.retryAt { return nil }
        guard isWanted || isWorthIt || log.needsCheckpoint || hasGivenShardsAway(log) else {
            log.shortage.withLock { $0 = nil }
            return nil
        }
        let number = log.checkpointBegins(now: environment.now)
        do throws(DiskError) {
            let files = try log.records.beginCheckpoint(bytes: checkpointBytes)
            log.shortage.withLock { $0 = nil }
            return CheckpointRun(number: number, files: files, appender: files.makeAppender())
        } catch {
            failed(number, error, log)
            return nil
        }
    }

    private func failed(_ number: Int, _ error: DiskError, _ log: NodeLog) {
        log.checkpointEnded(number, isComplete: false)
        guard error.isFull else { return }
        let bytes = checkpointBytes
        log.shortage.withLock { $0 = (bytes, environment.now + Self.retryMilliseconds) }
    }

    /// Whether all planned moves are over and the disk still has records of shards that left. A restore from it would
    /// bring back keys that their new nodes have deleted.
    private func hasGivenShardsAway(_ log: NodeLog) -> Bool {
        let outdated = log.outdatedShards
        guard !outdated.isEmpty, let map = replication.withLock({ $0.map }) else { return false }
        let isForeign = { (shard: Int) in !map.members(of: shard).contains(self.name) }
        return outdated.contains(where: isForeign)
            && !(1...shardCount).contains { table.store($0) != nil && isForeign($0) }
    }

    /// About what the records take on the disk. The keys of tombstones are not counted anywhere, so they are guessed.
    private var checkpointBytes: Int {
        sums { $0.liveBytes + 24 * $0.liveCount + 48 * $0.tombstoneCount }.reduce(0, +)
    }

    /// Tells the next start how large its tables will be, whenever the memory has changed by a sixteenth.
    private func noteRecordCounts(_ log: NodeLog) {
        let (bytes, noted) = (pool.allocatedBytes, log.countedAtBytes.load(ordering: .relaxed))
        guard abs(bytes - noted) > noted / 16 else { return }
        log.countedAtBytes.store(bytes, ordering: .relaxed)
        let counts = sums { $0.liveCount + $0.tombstoneCount }
        log.records.setNote(NodeNote.recordCounts, to: NodeNote.bytes(counts.map { UInt64($0) }))
    }

    /// For each shard, over its replica and its kept copy.
    private func sums(_ amount: (ShardStatistics) -> Int) -> [Int] {
        (1...shardCount).map { stores(of: $0).reduce(0) { $0 + amount($1.statistics) } }
    }

    /// - Returns: whether all shards are written.
    private func advance(_ run: inout CheckpointRun, _ log: NodeLog) throws(DiskError) -> Bool {
        if !run.files.hasRoom { try run.files.write() }
        if run.stores.isEmpty {
            if run.shard == shardCount { return true }
            run.shard += 1
            run.stores = stores(of: run.shard)
        }
        guard let store = run.stores.first else { return false }
        let next = withStores { () -> ScanCursor? in
            let (start, work) = (environment.stopwatch, environment.workNanoseconds)
            defer {
                log.slices.withLock {
                    $0.note(
                        nanoseconds: environment.stopwatch.nanoseconds(since: start),
                        work: environment.workNanoseconds - work
                    )
                }
            }
            return writeSlice(of: store, run.shard, from: run.cursor, to: run.appender, log)
        }
        run.cursor = next ?? .start
        if next == nil { run.stores.removeFirst() }
        return false
    }

    /// Appends the next records of one of a shard's stores. Call it in `withStores`.
    /// - Returns: where the next slice begins; nil = the store is written, or retired.
    func writeSlice(
        of store: ShardStore,
        _ shard: Int,
        from cursor: ScanCursor,
        to appender: LogAppender,
        _ log: NodeLog
    ) -> ScanCursor? {
        if store.isRetired.load(ordering: .sequentiallyConsistent) { return nil }
        let isByWallClock = isByWallClock(store, of: shard)
        return store.scan(from: cursor, maxBytes: Self.sliceBytes, budget: Self.sliceBudget) {
            let deadline =
                isByWallClock ? $0.expiresAt : log.byWallClock(MonotonicTime(milliseconds: $0.expiresAt)).milliseconds
            appender.append(
                LogRecord(key: $0.key, value: $0.value, version: $0.version, deadline: deadline, kind: $0.kind)
            )
            return true
        }
    }

    /// Notes for each shard the version of the newest tombstone that the checkpoint lacks.
    private func noteHorizons(_ log: NodeLog) {
        replication.withLock { _ in
            let horizons = (1...shardCount).map { shard -> UInt64 in
                let store = withStream(shard) { $0.store }
                return max(store?.horizon.rawValue ?? 0, kept[shard]?.store.horizon.rawValue ?? 0)
            }
            log.records.setNote(NodeNote.horizons, to: NodeNote.bytes(horizons))
        }
    }

    /// R11: a horizon that came with a copy reaches the disk with the copy's records. The coordinator's lock orders the
    /// changes of the note.
    func noteHorizon(_ version: Version, of shard: Int) {
        guard let log else { return }
        replication.withLock { _ in
            var horizons: [UInt64] = NodeNote.numbers(log.records.note(NodeNote.horizons) ?? [])
            if horizons.count != shardCount { horizons = [UInt64](repeating: 0, count: shardCount) }
            guard version.rawValue > horizons[shard - 1] else { return }
            horizons[shard - 1] = version.rawValue
            log.records.setNote(NodeNote.horizons, to: NodeNote.bytes(horizons))
        }
    }
}

/// Small facts that the log keeps beside the records.
enum NodeNote {
    /// The last incarnation that wrote to the disk.
    static let incarnation = "incarnation"
    /// The version of each shard's newest removed tombstone.
    static let horizons = "horizons"
    /// For each shard, the first view of the stream to which the disk's records belong.
    static let streamStarts = "stream-starts"
    /// About how many records each shard has.
    static let recordCounts = "record-counts"

    static func bytes(_ numbers: [UInt64]) -> [UInt8] {
        numbers.flatMap { number in withUnsafeBytes(of: number.littleEndian) { Array($0) } }
    }

    static func numbers(_ bytes: [UInt8]) -> [UInt64] {
        bytes.withUnsafeBytes { bytes in
            stride(from: 0, to: bytes.count / 8 * 8, by: 8).map {
                UInt64(littleEndian: bytes.loadUnaligned(fromByteOffset: $0, as: UInt64.self))
            }
        }
    }
}
