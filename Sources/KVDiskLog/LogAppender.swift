import KVCore
import Synchronization

/// One way into the log: a buffer that shares no lock with the others. The thread that flushes takes what is in it.
///
/// The disk has a prefix of what an appender was given, in that order. So all entries of a shard must go through one
/// appender.
package final class LogAppender: Sendable {
    private struct Queue {
        /// The frame that is being filled.
        var current: Frame?
        var full: [Frame] = []
        var spare: [Frame] = []
    }

    private let signals: LogSignals
    private let queue = Mutex(Queue())

    init(signals: LogSignals) {
        self.signals = signals
    }

    /// Copies a record, or drops it (`RecordLog.hasGap`). Makes no system call and never waits for the disk.
    ///
    /// Store the record in its table first: a checkpoint that begins between the two would miss it otherwise.
    package func append(_ record: LogRecord) {
        let header = RecordHeader(record)
        queue.withLock { queue in
            guard signals.takesRecords else { return }
            while queue.current?.append(header, key: record.key, value: record.value) != true {
                guard beginFrame(&queue, for: header.maxRecordBytes) else { return }
            }
        }
    }

    package func append(_ event: ShardEvent, of shard: Int) {
        append(together: CollectionOfOne(.shard(shard, event)))
    }

    /// Unlike the generic function, it costs another module no look-ups of types.
    package func append(entry: LogEntry) { append(together: CollectionOfOne(entry)) }

    /// Copies entries into one frame, so that the disk has all of them or none. Otherwise as `append`.
    package func append(together entries: some Collection<LogEntry>) {
        // A frame counts its padding before each record.
        let bytes = entries.reduce(0) { $0 + $1.withParts { header, _, _ in header.maxRecordBytes + 8 } }
        queue.withLock { queue in
            let room = queue.current.map { $0.capacity - $0.size } ?? 0
            guard signals.takesRecords, bytes <= room || beginFrame(&queue, for: bytes), let frame = queue.current
            else { return }
            for entry in entries { entry.withParts { _ = frame.append($0, key: $1, value: $2) } }
        }
    }

    /// - Returns: false = too much waits for the disk, and the log is interrupted.
    private func beginFrame(_ queue: inout Queue, for bytes: Int) -> Bool {
        // Compared before the present frame is added: one record may be larger than the limit.
        if signals.bufferedBytes.load(ordering: .relaxed) > signals.maxBufferedBytes {
            signals.interrupt()
            return false
        }
        closeFrame(&queue)
        let capacity = FrameHeader.size + bytes
        if capacity <= signals.frameBytes {
            queue.current = queue.spare.popLast() ?? Frame(capacity: signals.frameBytes, owner: self)
        } else {
            queue.current = Frame(capacity: capacity, owner: self)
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

    /// All that was appended, in order.
    func take() -> [Frame] {
        queue.withLock { queue in
            closeFrame(&queue)
            defer { queue.full = [] }
            return queue.full
        }
    }

    /// Takes back a frame that was written or dropped.
    func release(_ frame: Frame) {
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
        /// The disk has everything after the next flush.
        case complete
        /// A record was dropped. All later ones are dropped too, so that the disk stays a prefix of what happened.
        case interrupted
        /// A checkpoint has begun since. Records go to files that count only together with it.
        case provisional
    }

    let mode = Atomic(Mode.complete)
    /// In frames that are full or being written.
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

    /// A checkpoint may hold records that are newer than an interrupted log.
    func checkForLoss() throws(DiskError) {
        guard isInterrupted, !ablations.contains(.checkpointLoss) else { return }
        throw DiskError("finish the checkpoint", "the log has dropped records")
    }
}
