import Synchronization

/// A node's records on disk: a write-ahead log, and checkpoints that keep it short. docs/internals/write-ahead-log.md
/// describes it.
///
/// It has no thread and reads no clock. Event loops append, and never wait for the disk. One thread calls `flush`, at
/// least once a second, and `tidy` and `scrub` when it has time.
package final class WriteAheadLog: Sendable {
    package struct Configuration: Sendable {
        /// The size of the files.
        package var segmentBytes = 64 << 20
        /// How many bytes of records share a checksum. It is small, so that damage on the disk loses few records.
        package var frameBytes = 64 << 10
        /// The maximum number of bytes buffered for the disk. Beyond it, records are dropped (see `hasGap`).
        package var maxBufferedBytes = 256 << 20
        /// The number of preallocated files, which allow a restart or a checkpoint on a full disk.
        package var reservedSegments = 2
        /// The safety rules that a mutation test has disabled.
        package var ablations: LogAblations = []

        package init() {}
    }

    /// How far the disk is behind.
    package struct Backlog: Sendable, Hashable {
        /// The bytes waiting to be written, excluding the frame (usually 64 KiB) that each appender is still filling.
        package var bytes: Int
        /// An upper bound on the age of the oldest record that is not on disk.
        package var milliseconds: UInt64
    }

    /// Whether more than a sixteenth of the buffer is waiting for the disk.
    package var isBusy: Bool { signals.bufferedBytes.load(ordering: .relaxed) > signals.maxBufferedBytes / 16 }

    /// The bytes waiting to be written, as in `Backlog.bytes`.
    package var bufferedBytes: Int { signals.bufferedBytes.load(ordering: .relaxed) }

    /// Sets the buffer limit, which is capped at `Configuration.maxBufferedBytes`.
    package func limitBuffer(to bytes: Int) { signals.limit.store(min(maxBufferedBytes, bytes), ordering: .relaxed) }

    private let maxBufferedBytes: Int
    private let segmentBytes: Int
    private let signals: LogSignals
    private let notes: LogMetadata
    private let appenders = Mutex<[LogAppender]>([])
    private let writer: Mutex<LogWriter>
    /// The state that the writer last published, for threads that must not wait for the disk.
    private let lastState: Mutex<LogState>
    private let lastLogBytes = Atomic(0)
    private let lastCheckpointBytes = Atomic(0)
    private let lastSurplusBytes = Atomic(0)
    private let flushedAt: Atomic<UInt64>
    private let confirmedAt: Atomic<UInt64>
    private let wantedFormat = Atomic(0)
    private let lastDamage: Mutex<DamageReport>
    private let scrubber: Mutex<Scrubber>
    private let disk: any Disk
    private let identity: LogIdentity

    /// The least time between two updates of the flush mark in a file's header, each of which costs an extra write.
    private static let confirmationMilliseconds: UInt64 = 400

    init(writer: consuming LogWriter, notes: LogMetadata, now: UInt64) {
        segmentBytes = writer.catalog.segmentBytes
        signals = writer.signals
        maxBufferedBytes = signals.maxBufferedBytes
        self.notes = notes
        lastState = Mutex(writer.state)
        flushedAt = Atomic(now)
        confirmedAt = Atomic(now)
        lastDamage = Mutex(writer.damage)
        scrubber = Mutex(Scrubber(now: now))
        disk = writer.catalog.disk
        identity = writer.catalog.manifest.identity
        self.writer = Mutex(writer)
    }

    // MARK: For event loops

    /// Creates a buffer for appending records. The log retains it for its own lifetime.
    package func makeAppender() -> LogAppender {
        let appender = LogAppender(signals: signals)
        appenders.withLock { $0.append(appender) }
        return appender
    }

    /// The log's health, for status reports. Reading it never waits for the disk.
    package var state: LogState {
        let state = lastState.withLock { $0 }
        return state == .healthy && hasGap ? .incomplete(reason: LogWriter.slowDiskReason) : state
    }

    /// Whether records were dropped, and no checkpoint has made up for them yet. If so, the disk holds a consistent but
    /// older state, and a flush makes nothing durable. If this is false after a successful flush, all records appended
    /// before that flush are on disk.
    package var hasGap: Bool { signals.hasGap }

    /// The damage that this process has found. Reading it never waits for the disk.
    package var damage: DamageReport { lastDamage.withLock { $0 } }

    /// - Parameter now: the time in milliseconds, on the same clock as for `flush`.
    package func backlog(now: UInt64) -> Backlog {
        let flushed = flushedAt.load(ordering: .relaxed)
        return Backlog(bytes: signals.bufferedBytes.load(ordering: .relaxed), milliseconds: now - min(now, flushed))
    }

    /// Stores a small named metadata value, such as the record count, replacing any earlier value of that name. It is
    /// durable after the next successful flush, unless it `isUnwritten` then.
    package func setNote(_ name: String, to bytes: [UInt8]) { notes.set(name, to: bytes) }

    /// Whether a note still waits for a flush. One that finds the disk full succeeds, and leaves it for the next file.
    package func isUnwritten(note name: String) -> Bool { notes.isUnwritten(name) }

    package func note(_ name: String) -> [UInt8]? { notes[name] }

    /// Marks the directory with the cluster's format, with the next flush that begins.
    /// A format that this program lacks is ignored.
    package func raiseFormat(to format: Int) {
        if DataFormat.supported.contains(format) { wantedFormat.max(format, ordering: .releasing) }
    }

    // MARK: For the thread that writes

    /// Persists all records appended before the call as one group commit, unless `hasGap` is true.
    /// - Parameter now: the time in milliseconds, on any monotonic clock.
    /// - Returns: false if the disk failed (`state` has the reason). The next call tries again.
    @discardableResult
    package func flush(now: UInt64) -> Bool {
        let confirms = now >= confirmedAt.load(ordering: .relaxed) + Self.confirmationMilliseconds
        if confirms { confirmedAt.store(now, ordering: .relaxed) }
        do {
            try write { (writer, appenders) throws(DiskError) in try writer.flush(appenders, confirms: confirms) }
            flushedAt.store(now, ordering: .relaxed)
            return true
        } catch {
            return false
        }
    }

    /// One step of background work: deletes an old file, or reserves space.
    /// - Returns: Whether there is more to do now.
    package func tidy() -> Bool {
        // Freeing a deleted file is slow, and happens at its last close. Keep it open until the writer's lock is
        // released, so that flushes do not wait.
        let (hasMore, old) = write { (writer, _) in
            let old = writer.catalog.dropped.first.flatMap { try? writer.catalog.disk.open($0, room: nil) }
            return (writer.tidy(), old)
        }
        return withExtendedLifetime(old) { hasMore }
    }

    /// Verifies the next part of the files, at a pace that reads each of them within a day. Damage makes
    /// `wantsCheckpoint` true. Call it about once a second; flushes do not wait for its reads of records.
    /// - Parameter now: the time in milliseconds, on the same clock as for `flush`.
    package func scrub(now: UInt64) {
        scrubber.withLock { scrubber in
            if scrubber.wantsPass(now: now) {
                scrubber.beginPass(over: write { (writer, _) in writer.beginScrub() }, now: now)
            }
            let (bytes, fault) = scrubber.step(on: disk, of: identity, now: now)
            if bytes > 0 || fault != nil { write { (writer, _) in writer.noteScrubbed(bytes: bytes, fault: fault) } }
        }
    }

    /// Flushes the log if it can, and returns a replay of all that the disk then has. The replay must end before the
    /// next checkpoint is installed.
    package func reread() -> LogReplay {
        write { (writer, appenders) in
            try? writer.flush(appenders)
            return LogReplay(disk: disk, writer.flushedManifest, Configuration(), isUnfinished: false)
        }
    }

    /// Stops the process if the log's state is inconsistent. No other thread may use the log meanwhile.
    ///
    /// Every build also checks the writer's state after each of its operations, and the files before each manifest.
    package func checkInvariants() {
        let appenders = appenders.withLock { $0 }
        writer.withLock { writer in
            writer.checkState()
            writer.checkBuffers(appenders)
            if !writer.catalog.isCommitted || !writer.catalog.dropped.isEmpty { writer.catalog.checkInvariants() }
        }
    }

    /// Flushes the log, and marks it as closed cleanly if no record was dropped. Nothing may be appended afterwards.
    package func close() throws(DiskError) {
        try write { (writer, appenders) throws(DiskError) in try writer.close(appenders) }
    }

    /// Deletes the preallocated spare files. Call it after `close` for a log that will never be appended to again.
    package func giveBackRoom() { write { (writer, _) in writer.catalog.giveBackRoom() } }

    private func write<Result: Sendable, Failure>(
        _ body: (inout LogWriter, [LogAppender]) throws(Failure) -> Result
    ) throws(Failure) -> Result {
        let appenders = appenders.withLock { $0 }
        return try writer.withLock { (writer) throws(Failure) in
            defer {
                lastLogBytes.store(writer.bytes(of: .log), ordering: .relaxed)
                lastCheckpointBytes.store(writer.bytes(of: .checkpoint), ordering: .relaxed)
                lastSurplusBytes.store(writer.catalog.surplusBytes, ordering: .relaxed)
                writer.checkState()
                let state = writer.state
                let damage = writer.damage
                lastDamage.withLock { $0 = damage }
                lastState.withLock { $0 = state }
            }
            let format = wantedFormat.load(ordering: .acquiring)
            if format > writer.catalog.manifest.format { writer.catalog.manifest.format = format }
            return try body(&writer, appenders)
        }
    }
}

// MARK: Checkpoints
extension WriteAheadLog {
    /// Whether a checkpoint is due, either to reclaim disk space or because records are missing or damaged.
    /// - Parameter liveBytes: the size of the records in memory. Disk usage peaks at about three times this size, and
    ///   each byte is written about twice.
    /// - Parameter keepsOldRecords: whether the checkpoint would have to take over records of the present files. The
    ///   last one's size is then no reason for another.
    package func wantsCheckpoint(liveBytes: Int, keepsOldRecords: Bool = false) -> Bool {
        let limit = max(liveBytes, segmentBytes)
        return switch state {
        // Either the log has outgrown the live data, or the last checkpoint has, as after many deletes.
        case .healthy:
            lastLogBytes.load(ordering: .relaxed) > limit || !damage.isRepaired
                || !keepsOldRecords && lastCheckpointBytes.load(ordering: .relaxed) > 2 * limit
        case .incomplete: true
        case .full: writer.withLock { $0.catalog.gainsRoom(byCheckpointOf: liveBytes) }
        case .failed: false
        }
    }

    /// Whether the disk has room for a checkpoint of this size, and for the log meanwhile, as far as is known.
    package func hasRoom(forCheckpointOf bytes: Int) -> Bool {
        disk.freeBytes.map { $0 > bytes + bytes / 4 + 2 * segmentBytes } ?? true
    }

    /// Measures the disk's room for records of this size. Returns nil if the disk does not tell its free space.
    package func room(liveBytes: Int) -> DiskPressure? {
        guard let freeBytes = disk.freeBytes else { return nil }
        return DiskPressure(
            availableBytes: freeBytes + lastSurplusBytes.load(ordering: .relaxed),
            checkpointBytes: lastCheckpointBytes.load(ordering: .relaxed),
            logBytes: lastLogBytes.load(ordering: .relaxed),
            liveBytes: liveBytes,
            segmentBytes: segmentBytes
        )
    }

    /// Begins a checkpoint, to which table scans then append their records. Only one may run at a time. The call
    /// flushes, so it belongs on the writing thread.
    /// - Parameter bytes: the checkpoint's estimated size, which is preallocated.
    /// - Throws: if the disk fails. With `isFull`, the checkpoint does not fit, and the log keeps the remaining space.
    package func beginCheckpoint(bytes: Int) throws(DiskError) -> Checkpoint {
        let usesReserve = writer.withLock { $0.catalog.gainsRoom(byCheckpointOf: bytes) }
        // Reserve one file at a time, so that flushes can take the lock in between.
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

    func makeCheckpointSegment(first: LogFrame) throws(DiskError) -> LogSegment {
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
