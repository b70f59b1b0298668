import KVCore
package import KVDiskLog
package import KVSharding
import KVStorage
import Synchronization

/// A checkpoint under way: shard by shard, in slices between which requests go on.
struct CheckpointRun {
    let number: Int
    let files: Checkpoint
    let appender: LogAppender
    /// The shard that is being written; 0 = none yet.
    var shard = 0
    /// Its store; nil = it is written. What comes into a later store is in the log behind the checkpoint's beginning.
    var store: ShardStore?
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
                // An entry of which the checkpoint has a part is whole in the log once its shard's lock is free.
                for shard in 1...shardCount { withStream(shard) { _ in } }
                try run!.files.finish()
                log.checkpointIsInstalled(run!.number)
            } catch {
                run!.files.cancel()
                failed(error, log)
            }
            run = nil
            return false
        }
    }

    private func beginCheckpoint(_ log: NodeLog, isWanted: Bool) -> CheckpointRun? {
        let isWorthIt = log.records.wantsCheckpoint(liveBytes: pool.allocatedBytes)
        if let shortage = log.shortage.withLock({ $0 }), environment.now < shortage.retryAt { return nil }
        guard isWanted || isWorthIt || log.needsCheckpoint else {
            log.shortage.withLock { $0 = nil }
            return nil
        }
        let number = log.checkpointBegins()
        do throws(DiskError) {
            let files = try log.records.beginCheckpoint(bytes: checkpointBytes)
            log.shortage.withLock { $0 = nil }
            return CheckpointRun(number: number, files: files, appender: files.makeAppender())
        } catch {
            failed(error, log)
            return nil
        }
    }

    private func failed(_ error: DiskError, _ log: NodeLog) {
        guard error.isFull else { return }
        let bytes = checkpointBytes
        log.shortage.withLock { $0 = (bytes, environment.now + Self.retryMilliseconds) }
    }

    /// About what the records take on the disk. The keys of tombstones are not counted anywhere, so they are guessed.
    private var checkpointBytes: Int {
        statistics.reduce(0) { $0 + $1.liveBytes + 24 * $1.liveCount + 48 * $1.tombstoneCount }
    }

    /// Tells the next start how large its tables will be, whenever the memory has changed by a sixteenth.
    private func noteRecordCounts(_ log: NodeLog) {
        let (bytes, noted) = (pool.allocatedBytes, log.countedAtBytes.load(ordering: .relaxed))
        guard abs(bytes - noted) > noted / 16 else { return }
        log.countedAtBytes.store(bytes, ordering: .relaxed)
        log.records.setNote(NodeNote.recordCounts, to: NodeNote.bytes(statistics.map { UInt64($0.liveCount) }))
    }

    /// For each shard, of its replica or its kept copy.
    private var statistics: [ShardStatistics] {
        (1...shardCount).map { copy(of: $0)?.store.statistics ?? ShardStatistics() }
    }

    /// - Returns: whether all shards are written.
    private func advance(_ run: inout CheckpointRun, _ log: NodeLog) throws(DiskError) -> Bool {
        if !run.files.hasRoom { try run.files.write() }
        if run.store == nil {
            if run.shard == shardCount { return true }
            run.shard += 1
            run.store = copy(of: run.shard)?.store
        }
        guard let store = run.store else { return false }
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
        guard next == nil else { return false }
        run.store = nil
        // Read after the sweep: the horizon covers the tombstones that went before the sweep saw them. The log replays
        // all changes of the position since the checkpoint's beginning.
        if let copy = copy(of: run.shard) {
            run.appender.append(ShardEvent(copy.loggedPosition), of: run.shard)
            run.appender.append(.horizon(copy.store.horizon), of: run.shard)
        }
        return false
    }

    /// Appends the next records of a shard's store. Call it in `withStores`.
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
}

/// Small facts that the log keeps beside the records.
enum NodeNote {
    /// See `DiskLabel`.
    static let label = "label"
    /// See `CleanStop`.
    static let cleanStop = "clean-stop"
    /// See `SavedSet`.
    static let savedSets = "saved-sets"
    /// The number of shards, and whether keys have hash tags.
    static let routing = "routing"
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

extension RecordLog {
    /// Notes how keys belong to shards, so that a reader knows the keys of an erased shard.
    package func note(_ routing: KeyRouting) {
        setNote(NodeNote.routing, to: NodeNote.bytes([UInt64(routing.shardCount), routing.hashTags ? 1 : 0]))
    }
}

extension Recovery {
    /// How the directory's keys belong to its shards; nil = it does not say. Everything must have been loaded.
    package var routing: KeyRouting? {
        let numbers = NodeNote.numbers(notes[NodeNote.routing] ?? [])
        guard numbers.count == 2, numbers[0] > 0 else { return nil }
        return KeyRouting(shardCount: Int(clamping: numbers[0]), hashTags: numbers[1] != 0)
    }
}
