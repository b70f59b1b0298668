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
    var shard = 1
    /// What was found on the disk comes first: from there records move to the replica's own store.
    var isOfTable = false
    var cursor = ScanCursor.start
    /// What is being written.
    var store: ShardStore?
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
        return log.checkpoint.withLock { run in
            noteRecordCounts(log)
            if run == nil {
                run = beginCheckpoint(log, isWanted: isWanted)
                return run != nil
            }
            do throws(DiskError) {
                if try !advance(&run!, log) { return true }
                log.records.setNote(NodeNote.horizons, to: NodeNote.bytes(horizons(log)))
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
        if log.hasFoundLess, log.hasFound || replication.withLock(\.isMergingDisks) { return nil }
        let isWorthIt = log.records.wantsCheckpoint(liveBytes: pool.allocatedBytes)
        if let shortage = log.shortage.withLock({ $0 }), environment.now < shortage.retryAt { return nil }
        guard isWanted || isWorthIt || log.needsCheckpoint || hasGivenShardsAway(log) else {
            log.shortage.withLock { $0 = nil }
            return nil
        }
        let number = log.checkpointBegins(now: environment.now)
        do throws(DiskError) {
            let files = try log.records.beginCheckpoint(bytes: checkpointBytes(log))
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
        let bytes = checkpointBytes(log)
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
    private func checkpointBytes(_ log: NodeLog) -> Int {
        sums(log) { $0.liveBytes + 24 * $0.liveCount + 48 * $0.tombstoneCount }.reduce(0, +)
    }

    /// Tells the next start how large its tables will be, whenever the memory has changed by a sixteenth.
    private func noteRecordCounts(_ log: NodeLog) {
        let (bytes, noted) = (pool.allocatedBytes, log.countedAtBytes.load(ordering: .relaxed))
        guard abs(bytes - noted) > noted / 16 else { return }
        log.countedAtBytes.store(bytes, ordering: .relaxed)
        let counts = sums(log) { $0.liveCount + $0.tombstoneCount }
        log.records.setNote(NodeNote.recordCounts, to: NodeNote.bytes(counts.map { UInt64($0) }))
    }

    /// For each shard, over its replica and what was found of it.
    private func sums(_ log: NodeLog, _ amount: (ShardStatistics) -> Int) -> [Int] {
        (1...shardCount).map { shard in
            withStores {
                [log.found(shard), table.store(shard)?.takeUnretainedValue()]
                    .reduce(0) { sum, store in sum + (store.map { amount($0.statistics) } ?? 0) }
            }
        }
    }

    /// - Returns: whether all shards are written.
    private func advance(_ run: inout CheckpointRun, _ log: NodeLog) throws(DiskError) -> Bool {
        if !run.files.hasRoom { try run.files.write() }
        let next = withStores { () -> ScanCursor? in
            let store = run.isOfTable ? table.store(run.shard)?.takeUnretainedValue() : log.found(run.shard)
            if run.cursor == .start { run.store = store }
            // What has come into another store since is in the log behind the checkpoint's beginning.
            guard let store, store === run.store else { return nil }
            let (start, work) = (environment.stopwatch, environment.workNanoseconds)
            defer {
                log.slices.withLock {
                    $0.note(
                        nanoseconds: environment.stopwatch.nanoseconds(since: start),
                        work: environment.workNanoseconds - work
                    )
                }
            }
            return store.scan(from: run.cursor, maxBytes: Self.sliceBytes, budget: Self.sliceBudget) {
                // What was found has its deadlines by the wall clock already.
                let deadline =
                    run.isOfTable
                    ? log.byWallClock(MonotonicTime(milliseconds: $0.expiresAt)).milliseconds : $0.expiresAt
                run.appender.append(
                    LogRecord(key: $0.key, value: $0.value, version: $0.version, deadline: deadline, kind: $0.kind)
                )
                return true
            }
        }
        run.cursor = next ?? .start
        if next == nil {
            if run.isOfTable { run.shard += 1 }
            run.isOfTable.toggle()
        }
        return run.shard > shardCount
    }

    /// For each shard, the version of the newest tombstone that the checkpoint lacks.
    private func horizons(_ log: NodeLog) -> [UInt64] {
        withStores {
            (1...shardCount).map { shard in
                max(
                    log.found(shard)?.horizon.rawValue ?? 0,
                    table.store(shard)?.takeUnretainedValue().horizon.rawValue ?? 0
                )
            }
        }
    }
}

/// Small facts that the log keeps beside the records.
enum NodeNote {
    /// The last incarnation that wrote to the disk.
    static let incarnation = "incarnation"
    /// The version of each shard's newest removed tombstone.
    static let horizons = "horizons"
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
