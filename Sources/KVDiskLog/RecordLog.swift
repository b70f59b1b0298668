import Synchronization

/// A node's records on disk: a log of all that is written, and checkpoints that keep it short. docs/log.md
/// describes it.
///
/// It has no thread and reads no clock. Event loops append, and never wait for the disk.
/// One thread calls `flush`, at least once a second, and `tidy` when it has time.
package final class RecordLog: Sendable {
    package struct Configuration: Sendable {
        /// The size of the files.
        package var segmentBytes = 64 << 20
        /// How many bytes of records share a checksum. It is small, so that damage on the disk loses few records.
        package var frameBytes = 64 << 10
        /// What may wait for the disk in memory. What exceeds it is dropped (`hasGap`).
        package var maxBufferedBytes = 256 << 20
        /// So many files are kept for a start, or a checkpoint, on a full disk.
        package var reservedSegments = 2
        /// Rules left out, to prove that the tests would notice.
        package var ablations: LogAblations = []

        package init() {}
    }

    /// How far the disk is behind.
    package struct Backlog: Sendable, Hashable {
        /// What waits to be written, without the last 64 KiB of each appender.
        package var bytes: Int
        /// How old the oldest record may be that is not on the disk.
        package var milliseconds: UInt64
    }

    /// A sixteenth of the buffer waits for the disk.
    package var isBusy: Bool { signals.bufferedBytes.load(ordering: .relaxed) > signals.maxBufferedBytes / 16 }

    /// `Backlog.bytes`.
    package var bufferedBytes: Int { signals.bufferedBytes.load(ordering: .relaxed) }

    /// Lets less wait for the disk than `Configuration.maxBufferedBytes`, from now on.
    package func limitBuffer(to bytes: Int) { signals.limit.store(min(maxBufferedBytes, bytes), ordering: .relaxed) }

    private let maxBufferedBytes: Int
    private let segmentBytes: Int
    private let signals: LogSignals
    private let notes: LogNotes
    private let appenders = Mutex<[LogAppender]>([])
    private let writer: Mutex<LogWriter>
    /// The state that the writer last published, for threads that must not wait for the disk.
    private let lastState: Mutex<LogState>
    private let lastLogBytes = Atomic(0)
    private let lastCheckpointBytes = Atomic(0)
    private let flushedAt: Atomic<UInt64>

    init(writer: consuming LogWriter, notes: LogNotes, now: UInt64) {
        segmentBytes = writer.catalog.segmentBytes
        signals = writer.signals
        maxBufferedBytes = signals.maxBufferedBytes
        self.notes = notes
        lastState = Mutex(writer.state)
        flushedAt = Atomic(now)
        self.writer = Mutex(writer)
    }

    // MARK: For event loops

    /// It lives as long as the log.
    package func makeAppender() -> LogAppender {
        let appender = LogAppender(signals: signals)
        appenders.withLock { $0.append(appender) }
        return appender
    }

    /// What the server shows. It never waits for the disk.
    package var state: LogState {
        let state = lastState.withLock { $0 }
        return state == .healthy && hasGap ? .incomplete(reason: LogWriter.slowDiskReason) : state
    }

    /// Records were dropped, and no checkpoint has made up for them yet. The disk holds an exact, older state, and a
    /// flush makes nothing durable. If this is false after a successful flush, the disk has all that came before it.
    package var hasGap: Bool { signals.hasGap }

    /// - Parameter now: by the clock that `flush` is given.
    package func backlog(now: UInt64) -> Backlog {
        let flushed = flushedAt.load(ordering: .relaxed)
        return Backlog(bytes: signals.bufferedBytes.load(ordering: .relaxed), milliseconds: now - min(now, flushed))
    }

    /// Keeps a small fact beside the records, like their number. The newest of a name counts.
    /// It is on the disk after the next flush that succeeds.
    package func setNote(_ name: String, to bytes: [UInt8]) { notes.set(name, to: bytes) }

    package func note(_ name: String) -> [UInt8]? { notes[name] }

    // MARK: For the thread that writes

    /// Brings to the disk all that was appended before the call, in one write and one flush; but see `hasGap`.
    /// - Parameter now: in milliseconds, by any clock that does not go back.
    /// - Returns: False = the disk failed (`state` has the reason). The next call tries again.
    @discardableResult
    package func flush(now: UInt64) -> Bool {
        do {
            try write { (writer, appenders) throws(DiskError) in try writer.flush(appenders) }
            flushedAt.store(now, ordering: .relaxed)
            return true
        } catch {
            return false
        }
    }

    /// One step of background work: deletes an old file, or reserves space.
    /// - Returns: Whether there is more to do now.
    package func tidy() -> Bool {
        // The system frees a file when it is closed, which takes long. Flushes do not wait for that.
        let (hasMore, old) = write { (writer, _) in
            let old = writer.catalog.dropped.first.flatMap { try? writer.catalog.disk.open($0, room: nil) }
            return (writer.tidy(), old)
        }
        return withExtendedLifetime(old) { hasMore }
    }

    /// Flushes, and notes whether nothing is missing. Nothing may be appended any more.
    package func close() throws(DiskError) {
        try write { (writer, appenders) throws(DiskError) in try writer.close(appenders) }
    }

    /// Gives back the room that was set aside: call it after `close`, where nothing will ever be added.
    package func giveBackRoom() { write { (writer, _) in writer.catalog.giveBackRoom() } }

    private func write<Result: Sendable, Failure>(
        _ body: (inout LogWriter, [LogAppender]) throws(Failure) -> Result
    ) throws(Failure) -> Result {
        let appenders = appenders.withLock { $0 }
        return try writer.withLock { (writer) throws(Failure) in
            defer {
                lastLogBytes.store(writer.bytes(of: .log), ordering: .relaxed)
                lastCheckpointBytes.store(writer.bytes(of: .checkpoint), ordering: .relaxed)
                let state = writer.state
                lastState.withLock { $0 = state }
            }
            return try body(&writer, appenders)
        }
    }
}

// MARK: Checkpoints
extension RecordLog {
    /// Whether the log is worth replacing by a checkpoint, or has to be, because records are missing in it.
    /// - Parameter liveBytes: what the tables hold. So the disk takes about three times as much, and each byte is
    ///   written about twice.
    package func wantsCheckpoint(liveBytes: Int) -> Bool {
        let limit = max(liveBytes, segmentBytes)
        return switch state {
        // The checkpoint itself is too large after shards were erased, or many keys deleted.
        case .healthy:
            lastLogBytes.load(ordering: .relaxed) > limit || lastCheckpointBytes.load(ordering: .relaxed) > 2 * limit
        case .incomplete: true
        case .full: writer.withLock { $0.catalog.gainsRoom(byCheckpointOf: liveBytes) }
        case .failed: false
        }
    }

    /// Begins a checkpoint; one at a time. It flushes, so the thread that writes calls it. Sweeps that begin afterwards
    /// append to it what they see.
    /// - Parameter bytes: about what it will take. That room is set aside.
    /// - Throws: The disk's reason; `isFull` = the checkpoint does not fit, and the log keeps the room that is left.
    package func beginCheckpoint(bytes: Int) throws(DiskError) -> Checkpoint {
        let usesReserve = writer.withLock { $0.catalog.gainsRoom(byCheckpointOf: bytes) }
        // Flushes go on between two files.
        for _ in stride(from: 0, to: bytes, by: segmentBytes) {
            try write { (writer, _) throws(DiskError) in
                try writer.catalog.reserveForCheckpoint(usesReserve: usesReserve)
            }
        }
        do throws(DiskError) {
            let start = try write { (writer, appenders) throws(DiskError) in
                try writer.beginCheckpoint(appenders, usesReserve: usesReserve)
            }
            return Checkpoint(log: self, frameBytes: signals.frameBytes, start: start)
        } catch {
            cancelCheckpoint(dropping: [])
            throw error
        }
    }

    func checkForLoss() throws(DiskError) { try signals.checkForLoss() }

    func makeCheckpointSegment(first: Frame) throws(DiskError) -> Segment {
        try write { (writer, _) throws(DiskError) in
            try writer.catalog.makeSegment(.checkpoint, notes: nil, first: first, usesReserve: false)
        }
    }

    func install(_ files: [Manifest.File], from start: CheckpointStart) throws(DiskError) {
        try write { (writer, appenders) throws(DiskError) in try writer.install(files, from: start, appenders) }
    }

    func cancelCheckpoint(dropping names: [String]) {
        write { (writer, appenders) in writer.cancelCheckpoint(dropping: names, appenders) }
    }
}
