import KVLog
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
    /// Those of more than a millisecond.
    package private(set) var slowCount = 0
    package private(set) var longestNanoseconds: UInt64 = 0

    mutating func note(nanoseconds: UInt64) {
        count += 1
        if nanoseconds > 1_000_000 { slowCount += 1 }
        longestNanoseconds = max(longestNanoseconds, nanoseconds)
    }
}

extension Node {
    package var checkpointSlices: CheckpointSlices { log?.slices.withLock { $0 } ?? CheckpointSlices() }

    private static let sliceBytes = 64 << 10
    private static let sliceBudget = 50_000

    /// One step of a checkpoint, which is begun if it is worth it; the calling thread waits for the disk.
    /// - Parameter isWanted: it is worth it, whatever the log has.
    /// - Returns: whether there is more to do now.
    package func advanceCheckpoint(isWanted: Bool = false) -> Bool {
        guard let log else { return false }
        return log.checkpoint.withLock { run in
            if run == nil {
                run = beginCheckpoint(log, isWanted: isWanted)
                return run != nil
            }
            do throws(DiskError) {
                if try !advance(&run!, log) { return true }
                log.records.setNote(NodeNote.droppedTimes, to: NodeNote.bytes(droppedTimes(log)))
                try run!.files.finish()
                log.checkpointEnded(run!.number, isComplete: true)
            } catch {
                run!.files.cancel()
                log.checkpointEnded(run!.number, isComplete: false)
            }
            run = nil
            return false
        }
    }

    private func beginCheckpoint(_ log: NodeLog, isWanted: Bool) -> CheckpointRun? {
        // A complete one says that nothing is missing: not before other disks have told what was.
        if log.hasFoundLess, log.hasFound || replication.withLock(\.isMergingDisks) { return nil }
        let isWorthIt = log.records.wantsCheckpoint(liveBytes: pool.allocatedBytes)
        guard isWanted || isWorthIt || log.needsCheckpoint else { return nil }
        let number = log.checkpointBegins(now: surroundings.now)
        do throws(DiskError) {
            let files = try log.records.beginCheckpoint(bytes: checkpointBytes(log))
            return CheckpointRun(number: number, files: files, appender: files.makeAppender())
        } catch {
            log.checkpointEnded(number, isComplete: false)
            return nil
        }
    }

    /// About what the records take on the disk. The keys of tombstones are not counted anywhere, so they are guessed.
    private func checkpointBytes(_ log: NodeLog) -> Int {
        var bytes = 0
        for shard in 1...shardCount {
            withStores {
                for case let store? in [log.found(shard), table[shard].store?.takeUnretainedValue()] {
                    let counts = store.statistics
                    bytes += counts.liveBytes + 24 * counts.liveCount + 48 * counts.tombstoneCount
                }
            }
        }
        return bytes
    }

    /// - Returns: whether all shards are written.
    private func advance(_ run: inout CheckpointRun, _ log: NodeLog) throws(DiskError) -> Bool {
        if !run.files.hasRoom { try run.files.write() }
        let next = withStores { () -> ScanCursor? in
            let store = run.isOfTable ? table[run.shard].store?.takeUnretainedValue() : log.found(run.shard)
            if run.cursor == .start { run.store = store }
            // What has come into another store since is in the log behind the checkpoint's beginning.
            guard let store, store === run.store else { return nil }
            let start = surroundings.nanoseconds
            defer { log.slices.withLock { $0.note(nanoseconds: surroundings.nanoseconds - start) } }
            return store.scan(from: run.cursor, maxBytes: Self.sliceBytes, budget: Self.sliceBudget) {
                run.appender.append(
                    key: $0.key,
                    value: $0.value,
                    version: $0.version,
                    expiresAt: onDisk($0.expiresAt),
                    kind: $0.kind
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

    /// By shard, of the tombstones that the checkpoint lacks (R11).
    private func droppedTimes(_ log: NodeLog) -> [UInt64] {
        withStores {
            (1...shardCount).map { shard in
                max(log.found(shard)?.droppedTime ?? 0, table[shard].store?.takeUnretainedValue().droppedTime ?? 0)
            }
        }
    }
}

/// Small facts that the log keeps beside the records.
enum NodeNote {
    /// The last one that wrote to the disk.
    static let incarnation = "incarnation"
    /// The greatest time of all tombstones that went, for each shard.
    static let droppedTimes = "dropped-times"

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
