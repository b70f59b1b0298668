import KVCore
import Synchronization

/// An input buffer of the write-ahead log. Each appender has its own lock, and the flushing thread drains them all.
///
/// The disk always holds a prefix of an appender's entries, in order. There is no order between appenders, so all
/// entries of a shard must use the same one.
///
/// Entries are buffered in frames, which are batches that share a checksum. If the disk falls too far behind, the log
/// is interrupted: it drops all entries until a checkpoint (a snapshot of all records) begins.
package final class LogAppender: Sendable {
    private struct Queue {
        /// The frame that is being filled.
        var current: LogFrame?
        var full: [LogFrame] = []
        var spare: [LogFrame] = []
    }

    private let signals: LogSignals
    private let queue = Mutex(Queue())

    init(signals: LogSignals) {
        self.signals = signals
    }

    /// Buffers a copy of a record, or drops it if the log is interrupted. Makes no system call and never waits for the
    /// disk.
    ///
    /// Store the record in its table before appending it. Otherwise a checkpoint that begins between the two steps
    /// could miss the record.
    /// - Parameter shard: the record's shard. Without it, damage to the record counts as damage to all shards.
    package func append(_ record: LogRecord, of shard: Int? = nil) {
        let header = RecordHeader(record)
        queue.withLock { queue in
            guard signals.takesRecords else { return }
            while queue.current?.append(header, key: record.key, value: record.value) != true {
                guard beginFrame(&queue, for: header.maxRecordBytes) else { return }
            }
            queue.current?.include(shard)
        }
    }

    package func append(_ event: ShardEvent, of shard: Int) { append(entry: .shard(shard, event), of: shard) }

    package func append(entry: LogEntry, of shard: Int) { appendTogether(CollectionOfOne(entry), of: shard) }

    /// Copies entries into one frame, so that the disk has all of them or none. In all other respects it behaves like
    /// `append(_:of:)`.
    package func append(together entries: [LogEntry], of shard: Int? = nil) { appendTogether(entries, of: shard) }

    /// This is private, because a caller in another module would run it unspecialized.
    private func appendTogether(_ entries: some Collection<LogEntry>, of shard: Int?) {
        // Allow 8 extra bytes for each record, because a frame includes its padding when it checks for room.
        let bytes = entries.reduce(0) { $0 + $1.withParts { header, _, _ in header.maxRecordBytes + 8 } }
        queue.withLock { queue in
            let room = queue.current.map { $0.capacity - $0.size } ?? 0
            guard signals.takesRecords, bytes <= room || beginFrame(&queue, for: bytes), let frame = queue.current
            else { return }
            for entry in entries { entry.withParts { _ = frame.append($0, key: $1, value: $2) } }
            frame.include(shard)
        }
    }

    /// Makes the next entry begin a new frame, so that damage to the earlier entries does not affect it.
    package func endFrame() { queue.withLock { closeFrame(&$0) } }

    /// The bytes of the full frames that the writing thread has not taken yet.
    var waitingBytes: Int { queue.withLock { $0.full.reduce(0) { $0 + $1.size } } }

    /// Starts a new frame. If too much data is already buffered, it interrupts the log and returns false.
    private func beginFrame(_ queue: inout Queue, for bytes: Int) -> Bool {
        // Check the limit before counting the current frame, because a single record may be larger than the limit.
        if signals.bufferedBytes.load(ordering: .relaxed) > signals.maxBufferedBytes {
            signals.interrupt()
            return false
        }
        closeFrame(&queue)
        let capacity = LogFrameHeader.size + bytes
        if capacity <= signals.frameBytes {
            queue.current = queue.spare.popLast() ?? LogFrame(capacity: signals.frameBytes, owner: self)
        } else {
            queue.current = LogFrame(capacity: capacity, owner: self)
        }
        return true
    }

    private func closeFrame(_ queue: inout Queue) {
        guard let frame = queue.current else { return }
        queue.full.append(frame)
        signals.bufferedBytes.add(frame.size, ordering: .relaxed)
        queue.current = nil
    }

    // MARK: For the thread that writes

    /// Removes and returns all buffered frames, in order.
    func take() -> [LogFrame] {
        queue.withLock { queue in
            closeFrame(&queue)
            defer { queue.full = [] }
            return queue.full
        }
    }

    /// Releases a frame that was written or dropped, and may keep it for reuse.
    func release(_ frame: LogFrame) {
        signals.bufferedBytes.subtract(frame.size, ordering: .relaxed)
        queue.withLock { queue in
            guard frame.capacity == signals.frameBytes, queue.spare.count < signals.maxSpareFrames else { return }
            frame.reset()
            queue.spare.append(frame)
        }
    }
}

/// The state that the appending threads and the writing thread share without a lock.
final class LogSignals: Sendable {
    enum Mode: UInt8, AtomicRepresentable {
        /// No record is missing: the next flush persists all appended records.
        case complete
        /// A record was dropped. All later ones are dropped too, so that the disk holds a prefix of the appended
        /// records.
        case interrupted
        /// A checkpoint has started since the interruption. New records go to files that become valid only with that
        /// checkpoint.
        case provisional
    }

    let mode = Atomic(Mode.complete)
    /// The bytes in frames that are full or being written.
    let bufferedBytes = Atomic(0)
    let limit: Atomic<Int>
    /// The usual size of a frame.
    let frameBytes: Int
    /// How many written frames an appender keeps for its next records.
    let maxSpareFrames: Int
    private let ablations: LogAblations

    init(maxBufferedBytes: Int, frameBytes: Int, maxSpareFrames: Int = 4, ablations: LogAblations = []) {
        self.maxSpareFrames = maxSpareFrames
        limit = Atomic(maxBufferedBytes)
        self.frameBytes = frameBytes
        self.ablations = ablations
    }

    @inline(always)
    var takesRecords: Bool { !isInterrupted || ablations.contains(.noHoles) }

    @inline(always)
    var isInterrupted: Bool { mode.load(ordering: .acquiring).rawValue == Mode.interrupted.rawValue }

    var maxBufferedBytes: Int { limit.load(ordering: .relaxed) }

    var hasGap: Bool { mode.load(ordering: .acquiring) != .complete }

    func interrupt() { mode.store(.interrupted, ordering: .releasing) }

    /// Throws if the log has dropped records, because the checkpoint may then hold records that are newer than the log.
    func checkForLoss() throws(DiskError) {
        guard isInterrupted, !ablations.contains(.checkpointLoss) else { return }
        throw DiskError("finish the checkpoint", "the log has dropped records")
    }
}
