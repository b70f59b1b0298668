import KVCore
import Synchronization

/// One event loop's way into the log: a buffer of its own, which shares no lock with those of other loops. The thread
/// that flushes takes what is in it.
package final class LogAppender: Sendable {
    private struct Queue {
        /// The frame that is being filled.
        var current: Frame?
        var full: [Frame] = []
        var spare: [Frame] = []
        var ordinal: UInt64 = 0
    }

    /// Whether a record outlives a power cut.
    package enum Durability: Sendable {
        /// Not yet: it waits for the next flush.
        case pending
        case durable
        /// It may not be on the disk, and will not be written any more: the disk fails, is full or too slow
        /// (`RecordLog.state`).
        case lost
    }

    private let signals: LogSignals
    private let queue = Mutex(Queue())
    private let durable = Atomic<UInt64>(0)
    private let lost = Atomic<UInt64>(0)

    init(signals: LogSignals) {
        self.signals = signals
    }

    /// Copies a record. Makes no system call and never waits for the disk.
    ///
    /// Store the record in its table first: a checkpoint that begins between the two would miss it otherwise.
    /// - Returns: The record's number among those of this appender, from 1; 0 = the log does not take it, because the
    ///   disk is full.
    @discardableResult
    package func append(_ record: LogRecord) -> UInt64 {
        if record.kind == .live, !signals.takesLiveRecords.load(ordering: .relaxed) {
            signals.losses.add(1, ordering: .relaxed)
            return 0
        }
        let header = RecordHeader(record)
        return queue.withLock { queue in
            while queue.current?.append(header, key: record.key, value: record.value) != true {
                beginFrame(&queue, for: header.maxRecordBytes)
            }
            queue.ordinal += 1
            return queue.ordinal
        }
    }

    /// Copies records into one frame, so that the disk has all of them or none. Otherwise as `append`.
    package func append(together records: [LogRecord]) {
        if records.contains(where: { $0.kind == .live }), !signals.takesLiveRecords.load(ordering: .relaxed) {
            signals.losses.add(1, ordering: .relaxed)
            return
        }
        // A frame counts its padding before each record.
        let bytes = records.reduce(0) { $0 + RecordHeader($1).maxRecordBytes + 8 }
        queue.withLock { queue in
            if bytes > queue.current.map({ $0.capacity - $0.size }) ?? 0 { beginFrame(&queue, for: bytes) }
            for record in records { queue.current?.append(RecordHeader(record), key: record.key, value: record.value) }
            queue.ordinal += UInt64(records.count)
        }
    }

    /// What became of the record with this number. A durable one may count as lost, if a later one got lost before
    /// the question.
    package func durability(of ordinal: UInt64) -> Durability {
        // Read in this order: a durable position after a loss is published after that loss.
        let durable = durable.load(ordering: .acquiring)
        if ordinal <= lost.load(ordering: .acquiring) { return .lost }
        return ordinal <= durable ? .durable : .pending
    }

    private func beginFrame(_ queue: inout Queue, for bytes: Int) {
        // Compared before the present frame is added: one record may be larger than the limit.
        let isBehind = signals.bufferedBytes.load(ordering: .relaxed) > signals.maxBufferedBytes
        closeFrame(&queue)
        if isBehind {
            for frame in queue.full { lose(frame, &queue) }
            queue.full = []
        }
        let capacity = FrameHeader.size + bytes
        if capacity <= signals.frameBytes {
            queue.current = queue.spare.popLast() ?? Frame(capacity: signals.frameBytes, owner: self)
        } else {
            queue.current = Frame(capacity: capacity, owner: self)
        }
    }

    private func closeFrame(_ queue: inout Queue) {
        guard let frame = queue.current else { return }
        frame.lastOrdinal = queue.ordinal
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

    /// The frame is on the disk.
    func finish(_ frame: Frame) {
        durable.store(frame.lastOrdinal, ordering: .releasing)
        queue.withLock { release(frame, &$0) }
    }

    /// The frame will not be written.
    func drop(_ frame: Frame) { queue.withLock { lose(frame, &$0) } }

    private func lose(_ frame: Frame, _ queue: inout Queue) {
        lost.store(max(lost.load(ordering: .relaxed), frame.lastOrdinal), ordering: .releasing)
        signals.losses.add(1, ordering: .releasing)
        release(frame, &queue)
    }

    private func release(_ frame: Frame, _ queue: inout Queue) {
        signals.bufferedBytes.subtract(frame.size, ordering: .relaxed)
        guard frame.capacity == signals.frameBytes, queue.spare.count < signals.maxSpareFrames else { return }
        frame.reset()
        queue.spare.append(frame)
    }
}

/// The state that the appending threads and the writing thread share without a lock.
final class LogSignals: Sendable {
    /// False while the disk is full: what is left of it is for tombstones.
    let takesLiveRecords = Atomic(true)
    /// In frames that are full or being written.
    let bufferedBytes = Atomic(0)
    /// How often records were dropped that are not on the disk.
    let losses = Atomic(0)
    let maxBufferedBytes: Int
    /// The usual size of a frame.
    let frameBytes: Int
    /// How many written frames an appender keeps for its next records.
    let maxSpareFrames: Int

    init(maxBufferedBytes: Int, frameBytes: Int, maxSpareFrames: Int = 4) {
        self.maxSpareFrames = maxSpareFrames
        self.maxBufferedBytes = maxBufferedBytes
        self.frameBytes = frameBytes
    }
}
