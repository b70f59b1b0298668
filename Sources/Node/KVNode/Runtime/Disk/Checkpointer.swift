import KVCore
import KVDiskLog
import KVShard
import KVSharding
import KVStorage
import Synchronization

/// Timing statistics for the slices (short steps) in which checkpoints are written. A slice locks one stripe of a
/// shard's hash table at a time, which delays requests for that stripe.
package struct CheckpointSlices: Sendable {
    package private(set) var count = 0
    /// How many slices took more than a millisecond.
    package private(set) var slowCount = 0
    package private(set) var longestNanoseconds: UInt64 = 0
    /// The greatest CPU time of a slice, which excludes the time spent waiting for a core.
    package private(set) var mostWorkNanoseconds: UInt64 = 0

    mutating func note(nanoseconds: UInt64, work: UInt64) {
        mostWorkNanoseconds = max(mostWorkNanoseconds, work)
        count += 1
        if nanoseconds > 1_000_000 { slowCount += 1 }
        longestNanoseconds = max(longestNanoseconds, nanoseconds)
    }
}

/// Writes checkpoints: snapshots of all records, after which the older part of the write-ahead log can be deleted. It
/// works shard by shard, in short slices, while requests continue.
final class Checkpointer: Sendable {
    /// A checkpoint in progress.
    private struct CheckpointRun {
        let files: Checkpoint
        let appender: LogAppender
        /// The shard that is being written, or 0 before the first.
        var shard = 0
        /// That shard's store, or nil once it is written. If the shard gets a new store meanwhile, the checkpoint can
        /// skip that store, because all of its records are in the write-ahead log.
        var store: ShardStore?
        var cursor = ScanCursor.start
    }

    /// The pause after a checkpoint that did not fit on the disk.
    private static let retryMilliseconds: UInt64 = 5000

    private let node: NodeContext
    private let log: NodeLog
    private let replicas: LocalReplicas
    private let membership: MembershipDriver
    private let current = Mutex<CheckpointRun?>(nil)
    private let sliceTimes = Mutex(CheckpointSlices())
    /// The records' memory use when `noteRecordCounts` last saved the counts.
    private let countedAtBytes = Atomic(0)
    /// The size of the last checkpoint if it did not fit, and when the next one may start.
    private let shortage = Mutex<(bytes: Int, retryAt: MonotonicTime)?>(nil)

    /// Returns nil if the node has no disk.
    init?(_ node: NodeContext, replicas: LocalReplicas, membership: MembershipDriver) {
        guard let log = node.log else { return nil }
        self.node = node
        self.log = log
        self.replicas = replicas
        self.membership = membership
    }

    var slices: CheckpointSlices { sliceTimes.withLock { $0 } }

    /// The size of the checkpoint that does not fit on the disk, or nil if there is none.
    var blockedBytes: Int? { shortage.withLock { $0?.bytes } }

    /// Writes one slice, or starts a checkpoint if one is due. It blocks on the disk.
    /// - Parameter isWanted: start a checkpoint however short the write-ahead log is.
    /// - Returns: whether there is more to do now.
    func advance(isWanted: Bool) -> Bool {
        current.withLock { run in
            noteRecordCounts()
            if run == nil {
                run = beginCheckpoint(isWanted: isWanted)
                return run != nil
            }
            do throws(DiskError) {
                if try !advance(&run!) { return true }
                // The checkpoint may contain part of a multi-key write that is still being applied. Taking each shard's
                // lock waits until all of that write is in the write-ahead log.
                for shard in 1...node.shardCount { replicas.withReplica(shard) { _ in } }
                try run!.files.finish()
                log.clock.checkpointIsInstalled()
            } catch {
                run!.files.cancel()
                failed(error)
            }
            run = nil
            return false
        }
    }

    private func beginCheckpoint(isWanted: Bool) -> CheckpointRun? {
        let isWorthIt = log.records.wantsCheckpoint(liveBytes: node.pool.allocatedBytes)
        if let shortage = shortage.withLock({ $0 }), node.environment.now < shortage.retryAt { return nil }
        guard isWanted || isWorthIt || log.clock.needsCheckpoint else {
            shortage.withLock { $0 = nil }
            return nil
        }
        log.clock.checkpointBegins()
        do throws(DiskError) {
            let files = try log.records.beginCheckpoint(bytes: checkpointBytes)
            shortage.withLock { $0 = nil }
            return CheckpointRun(files: files, appender: files.makeAppender())
        } catch {
            failed(error)
            return nil
        }
    }

    private func failed(_ error: DiskError) {
        guard error.isFull else { return }
        let bytes = checkpointBytes
        shortage.withLock { $0 = (bytes, node.environment.now + Self.retryMilliseconds) }
    }

    /// The estimated size of a checkpoint. No statistic has the key lengths of tombstones, so those are a guess.
    private var checkpointBytes: Int {
        statistics.reduce(0) { $0 + $1.liveBytes + 24 * $1.liveCount + 48 * $1.tombstoneCount }
    }

    /// Saves each shard's number of records whenever memory use has changed by a sixteenth, so that a restart can
    /// allocate its hash tables at the right size.
    private func noteRecordCounts() {
        let bytes = node.pool.allocatedBytes
        let noted = countedAtBytes.load(ordering: .relaxed)
        guard abs(bytes - noted) > noted / 16 else { return }
        countedAtBytes.store(bytes, ordering: .relaxed)
        log.records.setNote(NodeNote.recordCounts, to: NodeNote.bytes(statistics.map { UInt64($0.liveCount) }))
    }

    /// The statistics of each shard's replica or kept copy.
    private var statistics: [ShardStatistics] {
        (1...node.shardCount).map { membership.copy(of: $0)?.store.statistics ?? ShardStatistics() }
    }

    /// Writes one slice, and returns whether all shards are written.
    private func advance(_ run: inout CheckpointRun) throws(DiskError) -> Bool {
        if !run.files.hasRoom { try run.files.write() }
        if run.store == nil {
            if run.shard == node.shardCount { return true }
            run.shard += 1
            run.store = membership.copy(of: run.shard)?.store
        }
        guard let store = run.store else { return false }
        let provisional = replicas.deadlines.provisional(in: run.shard)
        let next = replicas.withStores { () -> ScanCursor? in
            let start = node.environment.stopwatch
            let work = node.environment.workNanoseconds
            defer {
                sliceTimes.withLock {
                    $0.note(
                        nanoseconds: node.environment.stopwatch.nanoseconds(since: start),
                        work: node.environment.workNanoseconds - work
                    )
                }
            }
            return run.appender.appendSlice(of: store, run.shard, from: run.cursor, log, provisional: provisional)
        }
        run.cursor = next ?? .start
        guard next == nil else { return false }
        run.store = nil
        // Read the tombstone purge version after the scan, so that it covers removals
        // during the scan. The position (the copy's last version) may be read at any time, because a restart replays
        // every position logged since the checkpoint began.
        if let copy = membership.copy(of: run.shard) {
            run.appender.append(ShardEvent(copy.loggedPosition), of: run.shard)
            run.appender.append(.purgeVersion(copy.store.purgeVersion), of: run.shard)
            run.appender.endFrame()
        }
        return false
    }
}

extension LogAppender {
    private static let sliceBytes = 64 << 10
    /// The estimated work of one slice, in nanoseconds.
    private static let sliceBudget = 50_000

    /// Appends the next records of a shard's store. Call it inside `LocalReplicas.withStores`.
    /// - Parameter provisional: the deadlines that await their correction, and stay absolute on disk.
    /// - Returns: where the next slice starts, or nil if the store is completely written or was erased.
    func appendSlice(
        of store: ShardStore,
        _ shard: Int,
        from cursor: ScanCursor,
        _ log: NodeLog,
        provisional: LoadedDeadlines.Provisional? = nil
    ) -> ScanCursor? {
        if store.isRetired.load(ordering: .sequentiallyConsistent) { return nil }
        return store.scan(from: cursor, maxBytes: Self.sliceBytes, budget: Self.sliceBudget) {
            let deadline = provisional?.absoluteDeadline(of: $0) ?? log.clock.convert($0.expiresAt)
            append(
                LogRecord(key: $0.key, value: $0.value, version: $0.version, deadline: deadline, kind: $0.kind),
                of: shard
            )
            return true
        }
    }
}
