import KVCore
import Synchronization

/// Writes the appenders' records to the disk. One thread at a time uses it.
///
/// An appender is an input buffer, a frame is a batch of records, a segment is a log file, and notes are the log's
/// metadata. Once a record is dropped, the log has a gap and is interrupted: it drops all later records until a
/// checkpoint (a snapshot of all records) begins.
struct LogWriter: ~Copyable, Sendable {
    var catalog: Catalog
    private let notes: LogMetadata
    let signals: LogSignals
    /// The open log file, or nil if the next write must create one.
    private(set) var segment: LogSegment?
    /// The frames that were taken from the appenders, but are not on disk yet.
    private var pending: [LogFrame] = []
    /// Why the last flush failed, or nil if it succeeded.
    private var failure: DiskError?
    /// Why the log is missing records. If it is nil despite a gap, the disk was too slow.
    private var reasonForGap: String?
    /// Whether new log files follow dropped records, and so become valid only with the running checkpoint.
    private var isProvisional = false
    private var found = DamageReport()

    /// Creates the writer, and opens a new log file.
    ///
    /// On a full disk that file comes from the reserve, and takes only notes. The next start puts it back, so no number
    /// of starts uses up the reserve.
    /// - Parameter faults: what was wrong when the directory was read.
    /// - Parameter obsolete: the name of a log file that has only notes.
    init(catalog: Catalog, notes: LogMetadata, signals: LogSignals, faults: [LogDataLoss], replacing obsolete: String?)
        throws(DiskError)
    {
        self.catalog = catalog
        self.notes = notes
        self.signals = signals
        for fault in faults { note(fault) }
        if catalog.manifest.damagedShards != .empty {
            reasonForGap = "records were missing when the data directory was read"
            signals.interrupt()
        }
        try? self.catalog.recycleIntoReserve()
        try openSegment(usesReserve: true, replacing: obsolete)
        try? self.catalog.recycleIntoReserve()
        try? self.catalog.fillReserve()
        if let fullness = self.catalog.fullness { dropRecords([], because: fullness) }
    }

    // MARK: Writing

    /// Writes and flushes all appended records as one group commit.
    /// - Parameter confirms: whether to record the earlier flushes in the file's header.
    /// - Throws: if the disk fails. Unwritten records are kept for the next attempt, unless they exceed the buffer
    ///   limit.
    mutating func flush(_ appenders: [LogAppender], confirms: Bool = false) throws(DiskError) {
        if let changes = notes.takeFrame(all: false) { pending.append(changes) }
        for appender in appenders { for frame in appender.take() { pending.append(frame) } }
        if confirms { confirmLastFlush() }
        do {
            do {
                try writePending(appenders)
            } catch {
                // After a failed flush the kernel may mark the pages as clean, so retry in a new file.
                closeSegment()
                try writePending(appenders)
            }
            failure = nil
            precondition(pending.isEmpty, "a flush leaves no record behind")
            precondition(signals.hasGap || catalog.isCommitted, "the manifest on disk lists each flushed record's file")
        } catch {
            closeSegment()
            failure = error
            let isTooMuch = signals.bufferedBytes.load(ordering: .relaxed) > signals.maxBufferedBytes
            // Drop the unwritten records if they exceed the buffer limit, or if the log already has a gap.
            if isTooMuch || signals.isInterrupted { dropRecords(appenders, because: error) }
            throw error
        }
    }

    /// Records that the last records were flushed, so that damage to them cannot be mistaken for a torn write. An idle
    /// log needs an empty frame for that.
    private mutating func confirmLastFlush() {
        segment?.updatesFlushMark = true
        guard pending.isEmpty, let segment, segment.hasUnconfirmedRecords else { return }
        pending.append(LogFrame(capacity: LogFrameHeader.size, owner: nil))
    }

    private mutating func writePending(_ appenders: [LogAppender]) throws(DiskError) {
        // An interrupted log needs no file, except to find out whether a failed disk works again.
        if pending.isEmpty, signals.isInterrupted, failure == nil { return }
        while true {
            if !catalog.isCommitted { try catalog.commit() }
            let count = segment?.capacity(for: pending) ?? 0
            if segment == nil || count == 0 && !pending.isEmpty {
                do {
                    try openSegment(usesReserve: false)
                } catch let error where error.isFull {
                    // Drop the records, and keep the reserved space for a checkpoint, which can free disk space. No
                    // notes are lost, because the next file begins with all of them.
                    dropRecords(appenders, because: error)
                    return
                }
                continue
            }
            if pending.isEmpty { return }
            let frames = Array(pending[..<count])
            try segment!.write(frames, trustsFailures: catalog.ablations.contains(.newSegment))
            pending.removeFirst(count)
            for frame in frames { frame.owner?.release(frame) }
        }
    }

    /// Interrupts the log, and drops all records that are not on disk yet.
    private mutating func dropRecords(_ appenders: [LogAppender], because error: DiskError?) {
        if let error, reasonForGap == nil { reasonForGap = "records were dropped: \(error)" }
        signals.interrupt()
        for appender in appenders { pending += appender.take() }
        if pending.contains(where: { $0.owner == nil }) { notes.putBack() }
        for frame in exchange(&pending, with: []) { frame.owner?.release(frame) }
    }

    // MARK: Segments

    private mutating func openSegment(usesReserve: Bool, replacing obsolete: String? = nil) throws(DiskError) {
        let next: LogSegment
        do {
            next = try catalog.makeSegment(
                .log,
                notes: notes.takeFrame(all: true),
                first: pending.first,
                usesReserve: usesReserve
            )
        } catch {
            notes.putBack()
            throw error
        }
        closeSegment()
        let known = catalog.manifest
        catalog.manifest.isClosed = false
        var entry = next.entry(isSealed: false)
        entry.isProvisional = isProvisional && !catalog.ablations.contains(.provisional)
        catalog.manifest.files.removeAll { $0.name == obsolete }
        catalog.manifest.files.append(entry)
        do {
            try catalog.commit()
        } catch {
            catalog.manifest = known
            catalog.drop([next.name])
            throw error
        }
        if let obsolete { catalog.drop([obsolete]) }
        segment = next
    }

    /// Seals the current log file, and records its flushed length in the manifest.
    private mutating func closeSegment() {
        guard let last = segment else { return }
        catalog.manifest.files[catalog.manifest.files.count - 1].end = last.end
        segment = nil
    }

    /// Flushes and closes the log. The manifest records a clean close only if no record is missing.
    mutating func close(_ appenders: [LogAppender]) throws(DiskError) {
        try flush(appenders)
        let last = segment
        closeSegment()
        catalog.manifest.isClosed = !signals.hasGap
        do {
            try catalog.commit()
        } catch {
            catalog.manifest.isClosed = false
            throw error
        }
        // On a full disk the next start may need this file, and would not get its room back.
        if catalog.fullness == nil { last?.giveBackRoom() }
    }

    // MARK: State

    var state: LogState {
        if let failure { return .failed(reason: "\(failure)") }
        if let fullness = catalog.fullness { return .full(reason: "\(fullness)") }
        guard signals.hasGap else { return .healthy }
        return .incomplete(reason: reasonForGap ?? Self.slowDiskReason)
    }

    static let slowDiskReason = "records were dropped: the disk did not keep up"

    /// The valid bytes of the checkpoint, or of the log since the checkpoint began.
    func bytes(of kind: SegmentKind) -> Int {
        var bytes = 0
        for file in catalog.manifest.files where file.kind == kind {
            bytes += (file.end ?? segment?.end ?? file.start) - file.start
        }
        return bytes
    }

    /// The valid files, each with the end of its flushed part.
    var flushedManifest: Manifest {
        var manifest = catalog.manifest
        if let segment { manifest.files[manifest.files.count - 1].end = segment.end }
        manifest.files.removeAll(where: \.isProvisional)
        return manifest
    }

    /// Does one step of background work. Returns whether there is more to do.
    mutating func tidy() -> Bool {
        if catalog.manifest.damagedShards != .all, let name = catalog.missingFile {
            // The missing file may be the open segment.
            closeSegment()
            catalog.manifest.damagedShards = .all
            note(.unreadable(DiskError("open \(name)", "it was removed")))
            reasonForGap = "its file \(name) was removed"
            signals.interrupt()
        }
        return (try? catalog.tidy()) ?? false
    }
}

// MARK: Damage
extension LogWriter {
    var damage: DamageReport {
        var report = found
        report.isRepaired = !catalog.hasDamage
        return report
    }

    /// Verifies the manifest, and returns the files to scrub, each with the end of its flushed part.
    mutating func beginScrub() -> [Manifest.File] {
        if let fault = catalog.verifyManifest() { note(fault) }
        var files = catalog.manifest.files
        if let segment { files[files.count - 1].end = segment.end }
        return files.filter { !catalog.isDamaged($0.name) }
    }

    /// Takes the result of a step of the scrubber. The log carries on after a fault, until a checkpoint replaces the
    /// file.
    mutating func noteScrubbed(bytes: Int, fault: LogDataLoss?) {
        found.scrubbedBytes += bytes
        guard let fault, catalog.manifest.files.contains(where: { $0.name == fault.file }) else { return }
        // A checkpoint keeps the file that is open when it begins.
        if segment?.name == fault.file { closeSegment() }
        note(fault)
    }

    private mutating func note(_ fault: LogDataLoss) {
        found.count += 1
        found.newest = fault
        if let name = fault.file { catalog.noteDamage(in: name) }
    }
}

// MARK: Invariants
extension LogWriter {
    /// Checks the invariants that take constant time, and that hold while other threads append.
    func checkState() {
        let last = catalog.manifest.files.last
        if let segment {
            precondition(last?.number == segment.header.number && last?.end == nil, "the open file is listed last")
            precondition(!catalog.manifest.isClosed, "a closed log has no open file")
        }
        precondition(isProvisional || last?.isProvisional != true, "provisional files end with their checkpoint")
        guard !signals.hasGap else { return }
        precondition(!isProvisional, "no record is durable in a provisional file")
        precondition(catalog.manifest.damagedShards == .empty, "no record is durable while a replay would discard it")
    }

    /// Checks that each buffered frame is counted once. No thread may append meanwhile.
    func checkBuffers(_ appenders: [LogAppender]) {
        var bytes = 0
        for frame in pending where frame.owner != nil { bytes += frame.size }
        for appender in appenders { bytes += appender.waitingBytes }
        precondition(bytes == signals.bufferedBytes.load(ordering: .relaxed), "each buffered frame is counted once")
    }
}

/// The log's position when a checkpoint began. All records appended earlier precede it, or were dropped.
struct CheckpointStart: Sendable {
    var segment: UInt64
    var position: Int
}

// MARK: Checkpoints
extension LogWriter {
    /// Flushes the log and returns the checkpoint's start position. A log that was dropping records resumes in a new
    /// file.
    mutating func beginCheckpoint(_ appenders: [LogAppender], usesReserve: Bool) throws(DiskError) -> CheckpointStart {
        try flush(appenders)
        if signals.isInterrupted {
            dropRecords(appenders, because: nil)
            isProvisional = true
            try openSegment(usesReserve: usesReserve)
            signals.mode.store(.provisional, ordering: .releasing)
        }
        return CheckpointStart(segment: segment!.header.number, position: segment!.end)
    }

    /// Makes a checkpoint's files valid in place of the older files.
    ///
    /// The log is flushed first. The checkpoint saw each record at a different moment, and is consistent only when the
    /// log since its start is replayed over it.
    /// - Throws: if the disk fails or the log has dropped records. The old files then stay valid.
    mutating func install(
        _ files: [Manifest.File],
        from start: CheckpointStart,
        _ appenders: [LogAppender]
    ) throws(DiskError) {
        try flush(appenders)
        try signals.checkForLoss()
        let known = catalog.manifest
        let first = catalog.ablations.contains(.checkpointStart) ? known.files.last!.number : start.segment
        let isKept = { (file: Manifest.File) in file.kind == .log && file.number >= first }
        var log = known.files.filter(isKept)
        if log[0].number == start.segment { log[0].start = start.position }
        for index in log.indices { log[index].isProvisional = false }
        catalog.manifest.files = files + log
        catalog.manifest.damagedShards = .empty
        do {
            try catalog.commitBeforeDeletion()
        } catch {
            catalog.manifest = known
            throw error
        }
        isProvisional = false
        reasonForGap = nil
        _ = signals.mode.compareExchange(expected: .provisional, desired: .complete, ordering: .releasing)
        // Delete the old checkpoint first, and then the old log files, oldest first.
        catalog.endCheckpoint(dropping: known.files.filter { !isKept($0) }.map(\.name))
    }

    /// Drops the files of an abandoned checkpoint, and the provisional log files, which would have become valid only
    /// with it.
    mutating func cancelCheckpoint(dropping names: [String], _ appenders: [LogAppender]) {
        catalog.endCheckpoint(dropping: names)
        guard exchange(&isProvisional, with: false) else { return }
        dropRecords(appenders, because: nil)
        let provisional = catalog.manifest.files.filter(\.isProvisional)
        if provisional.isEmpty { return }
        closeSegment()
        catalog.drop(provisional.map(\.name))
        catalog.manifest.files.removeAll(where: \.isProvisional)
        notes.putBack()
    }
}
