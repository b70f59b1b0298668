import KVCore
import KVDiskLog
import KVMembership
import KVMetadata
import KVReplica
import KVShardMap
import KVStorage
import Synchronization

/// Timing statistics for the slices (short steps) in which checkpoints are written. A slice locks one stripe of a
/// shard's hash table at a time, which delays requests for that stripe.
package struct CheckpointSliceStatistics: Sendable {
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
///
/// The last consistent copy of a shard that is catching up is only in the files that a checkpoint replaces. So the
/// checkpoint first carries those copies over (rule R9 of docs/internals/replication.md).
final class Checkpointer: Sendable {
    /// A checkpoint in progress.
    private struct CheckpointRun {
        let files: Checkpoint
        let appender: LogAppender
        /// The position of each disk copy when the checkpoint began.
        let diskCopies: [Int: Version]
        /// The reader of those copies, until they are carried over.
        var reader: DiskCopyReader?
        /// The shard that is being written, or 0 before the first.
        var shard = 0
        /// That shard's store, or nil once it is written. If the shard gets a new store meanwhile, the checkpoint can
        /// skip that store, because all of its records are in the write-ahead log.
        var store: ShardRecords?
        var cursor = ScanCursor.start
        /// The least memory that the values written so far need, and the most that the node's records have had.
        var valueBytes = 0
        var peakBytes = 0
    }

    private enum State {
        case idle
        /// The checkpoint will begin once the disk copies at these positions are found in the files.
        case surveying(DiskCopyReader, [Int: Version])
        case writing(CheckpointRun)
    }

    /// The pause after a checkpoint that did not fit on the disk, or could not read the old files.
    private static let retryMilliseconds: UInt64 = 5000
    /// The least time between two measurements of the disk's room.
    private static let measureMilliseconds: UInt64 = 100

    private let node: NodeContext
    private let log: NodeLog
    private let replicas: LocalReplicas
    private let membership: MembershipDriver
    private let state = Mutex(State.idle)
    private let sliceTimes = Mutex(CheckpointSliceStatistics())
    /// The records' memory use when `noteRecordCounts` last saved the counts.
    private let countedAtBytes = Atomic(0)
    /// The size of the last checkpoint if it did not fit.
    private let shortage = Mutex<Int?>(nil)
    private let lastRoom = Mutex<DiskPressure?>(nil)
    private let measureAt = Atomic(MonotonicTime.zero)
    private let retryAt = Atomic(MonotonicTime.zero)
    /// The memory of the records, or while there are disk copies the most since before those.
    private let usualBytes = Atomic(0)

    /// Returns nil if the node has no disk.
    init?(_ node: NodeContext, replicas: LocalReplicas, membership: MembershipDriver) {
        guard let log = node.log else { return nil }
        self.node = node
        self.log = log
        self.replicas = replicas
        self.membership = membership
    }

    var slices: CheckpointSliceStatistics { sliceTimes.withLock { $0 } }

    /// The size of the checkpoint that does not fit on the disk, or nil if there is none.
    var blockedBytes: Int? { shortage.withLock { $0 } }

    /// The disk's room at the last measurement, or nil if it is unknown.
    var room: DiskPressure? { lastRoom.withLock { $0 } }

    /// Writes one slice, or starts a checkpoint if one is due. It blocks on the disk.
    /// - Parameter isWanted: start a checkpoint however short the write-ahead log is.
    /// - Returns: whether there is more to do now.
    func advance(isWanted: Bool) -> Bool {
        state.withLock { state in
            noteRecordCounts()
            measureRoom()
            switch exchange(&state, with: .idle) {
            case .idle: state = prepare(isWanted: isWanted)
            case .surveying(let reader, let diskCopies): state = survey(reader, diskCopies)
            case .writing(let run): state = write(run)
            }
            if case .idle = state { return false }
            return true
        }
    }

    /// Abandons the checkpoint in progress, if there is one.
    func cancel() { if case .writing(let run) = state.withLock({ exchange(&$0, with: .idle) }) { run.files.cancel() } }

    private func prepare(isWanted: Bool) -> State {
        guard node.environment.now >= retryAt.load(ordering: .relaxed) else { return .idle }
        // Evictions shrink the records only for a while.
        var bytes = node.pool.allocatedBytes
        let usual = usualBytes.load(ordering: .relaxed)
        if bytes < usual, !diskCopies.isEmpty { bytes = usual }
        usualBytes.store(bytes, ordering: .relaxed)
        let isWanted = isWanted || room?.wantsCheckpoint == true && log.records.state == .healthy
        guard isWanted || log.records.wantsCheckpoint(liveBytes: bytes) || log.clock.needsCheckpoint else {
            shortage.withLock { $0 = nil }
            return .idle
        }
        let diskCopies = diskCopies
        if diskCopies.isEmpty { return begin(nil, diskCopies) }
        guard isWanted || log.records.wantsCheckpoint(liveBytes: bytes, keepsOldRecords: true) else { return .idle }
        let shards = node.ablations.contains(.carriedCopy) ? [] : Array(diskCopies.keys)
        return .surveying(DiskCopyReader(shards: shards, log, routing: node.cluster.routing), diskCopies)
    }

    private func survey(_ reader: DiskCopyReader, _ diskCopies: [Int: Version]) -> State {
        var reader = reader
        do {
            return try reader.surveyNext() ? .surveying(reader, diskCopies) : begin(reader, diskCopies)
        } catch {
            retryAt.store(node.environment.now + Self.retryMilliseconds, ordering: .relaxed)
            return .idle
        }
    }

    private func begin(_ reader: DiskCopyReader?, _ diskCopies: [Int: Version]) -> State {
        var reader = reader
        // Where the room does not suffice, only the copies stay that a recovery may need (R15).
        if let all = reader, blockedBytes != nil || !log.records.hasRoom(forCheckpointOf: all.bytes + checkpointBytes) {
            reader?.keepOnly { shard in membership.read { $0.needsCopy(of: shard) } }
            if reader?.copies.count != all.copies.count { RareBranch.diskCopyGivenUp.reach() }
        }
        let bytes = (reader?.bytes ?? 0) + checkpointBytes
        log.clock.checkpointBegins()
        do throws(DiskError) {
            let files = try log.records.beginCheckpoint(bytes: bytes)
            var run = CheckpointRun(
                files: files,
                appender: files.makeAppender(),
                diskCopies: diskCopies,
                reader: reader
            )
            // A copy that was erased meanwhile must not come back.
            run.reader?.keepOnly { membership.copy(of: $0)?.diskCopy == diskCopies[$0] }
            return .writing(run)
        } catch {
            failed(error, bytes: bytes)
            return .idle
        }
    }

    private func write(_ run: CheckpointRun) -> State {
        var run = run
        do throws(DiskError) {
            if run.reader != nil {
                try carryDiskCopies(&run)
                return .writing(run)
            }
            if try !advance(&run) { return .writing(run) }
            // The checkpoint may contain part of a multi-key write that is still being applied. Taking each shard's
            // lock waits until all of that write is in the write-ahead log.
            for shard in 1...node.shardCount { replicas.withReplica(shard) { _ in } }
            try run.files.finish()
            measureAt.store(.zero, ordering: .relaxed)
            shortage.withLock { $0 = nil }
            // The copies that were carried over have their old deadlines.
            if run.diskCopies.isEmpty { log.clock.checkpointIsInstalled() }
        } catch {
            run.files.cancel()
            failed(error, bytes: checkpointBytes)
        }
        return .idle
    }

    private func failed(_ error: DiskError, bytes: Int) {
        guard error.isFull else { return }
        shortage.withLock { $0 = bytes }
        retryAt.store(node.environment.now + Self.retryMilliseconds, ordering: .relaxed)
    }

    /// The positions of the consistent copies that only the disk has, by shard.
    private var diskCopies: [Int: Version] {
        (1...node.shardCount).reduce(into: [:]) { $0[$1] = membership.copy(of: $1)?.diskCopy }
    }

    /// Carries over the disk copies' records in one of the old files. After the last file it evicts the copies, so that
    /// a replay has freed them before it meets the records from memory.
    private func carryDiskCopies(_ run: inout CheckpointRun) throws(DiskError) {
        var failure: DiskError?
        let hasRead = try run.reader!.readNext { [files = run.files, appender = run.appender] entry, shard in
            guard failure == nil else { return }
            appender.append(entry: entry, of: shard)
            do throws(DiskError) { if !files.hasRoom { try files.write() } } catch { failure = error }
        }
        if let failure { throw failure }
        if hasRead { return }
        for (shard, copy) in run.reader!.copies.sorted(by: { $0.key < $1.key }) {
            RareBranch.diskCopyCarried.reach()
            for event in [.isAt(copy.position)] + ShardEvent.eviction(at: copy.position) {
                run.appender.append(event, of: shard)
            }
        }
        run.appender.endFrame()
        run.reader = nil
    }

    /// The estimated size of a checkpoint. No statistic has the key lengths of tombstones, so those are a guess.
    private var checkpointBytes: Int {
        statistics.reduce(0) { $0 + $1.liveBytes + 24 * $1.liveCount + 48 * $1.tombstoneCount }
    }

    private func measureRoom() {
        let now = node.environment.now
        guard now >= measureAt.load(ordering: .relaxed) else { return }
        measureAt.store(now + Self.measureMilliseconds, ordering: .relaxed)
        // The records' memory is an upper bound. The better estimate visits all shards, so only a close case gets it.
        var room = log.records.room(liveBytes: node.pool.allocatedBytes)
        if let rough = room, rough.isNearlyFull || rough.wantsCheckpoint || rough.missingBytes > 0 {
            room = log.records.room(liveBytes: checkpointBytes)
        }
        lastRoom.withLock { [room] in $0 = room }
    }

    /// Saves each shard's number of records whenever memory use has changed by a sixteenth, so that a restart can
    /// allocate its hash tables at the right size.
    private func noteRecordCounts() {
        let bytes = node.pool.allocatedBytes
        let noted = countedAtBytes.load(ordering: .relaxed)
        guard abs(bytes - noted) > noted / 16 else { return }
        countedAtBytes.store(bytes, ordering: .relaxed)
        log.records.setNote(
            NodeLogMetadata.recordCounts,
            to: NodeLogMetadata.bytes(statistics.map { UInt64($0.liveCount) })
        )
    }

    /// The statistics of each shard's replica or kept copy.
    private var statistics: [ShardStatistics] {
        (1...node.shardCount).map { membership.copy(of: $0)?.records.statistics ?? ShardStatistics() }
    }

    /// Writes one slice, and returns whether all shards are written.
    private func advance(_ run: inout CheckpointRun) throws(DiskError) -> Bool {
        if !run.files.hasRoom { try run.files.write() }
        if run.store == nil {
            if run.shard == node.shardCount { return true }
            run.shard += 1
            run.store = membership.copy(of: run.shard)?.records
        }
        guard let store = run.store else { return false }
        let provisional = replicas.deadlines.provisional(in: run.shard)
        var valueBytes = 0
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
            return run.appender.appendSlice(
                of: store,
                run.shard,
                from: run.cursor,
                log,
                node.slices,
                provisional: provisional
            ) {
                if $0.kind == .live { valueBytes += BulkLoader.leastBytes(of: $0.key.count + $0.value.count) }
                return true
            }
        }
        // One shard may have shrunk after it was written, and another grown before. A restart could not hold both.
        run.valueBytes += valueBytes
        run.peakBytes = max(run.peakBytes, node.pool.allocatedBytes)
        let limit = node.pool.limitBytes
        guard limit == 0 || run.valueBytes <= max(run.peakBytes, limit - limit / 8) else {
            throw DiskError("finish the checkpoint", "its records do not fit into memory together")
        }
        run.cursor = next ?? .start
        guard next == nil else { return false }
        run.store = nil
        // Read the tombstone purge version after the scan, so that it covers removals
        // during the scan. The position (the copy's last version) may be read at any time, because a restart replays
        // every position logged since the checkpoint began.
        if let copy = membership.copy(of: run.shard) {
            guard copy.diskCopy == nil || copy.diskCopy == run.diskCopies[run.shard] else {
                throw DiskError("finish the checkpoint", "shard \(run.shard) has begun to catch up")
            }
            run.appender.append(ShardEvent(copy.loggedPosition), of: run.shard)
            run.appender.append(.purgeVersion(copy.records.purgeVersion), of: run.shard)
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
    /// - Parameter isChosen: selects the records.
    /// - Returns: where the next slice starts, or nil if the store is completely written or was erased.
    func appendSlice(
        of store: ShardRecords,
        _ shard: Int,
        from cursor: ScanCursor,
        _ log: NodeLog,
        _ slices: SliceSizes,
        provisional: LoadedDeadlines.Provisional? = nil,
        where isChosen: (RecordView) -> Bool = { _ in true }
    ) -> ScanCursor? {
        if store.isRetired { return nil }
        return store.scan(from: cursor, maxBytes: Self.sliceBytes, budget: slices.scanBudget(Self.sliceBudget)) {
            guard isChosen($0) else { return false }
            let deadline = provisional?.absoluteDeadline(of: $0) ?? log.clock.convert($0.expiresAt)
            append(
                LogRecord(key: $0.key, value: $0.value, version: $0.version, deadline: deadline, kind: $0.kind),
                of: shard
            )
            return true
        }
    }
}
