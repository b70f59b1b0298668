import Synchronization

/// Writes the appenders' records to the disk. One thread at a time uses it.
struct LogWriter: Sendable {
    var catalog: Catalog
    private let notes: LogNotes
    let signals: LogSignals
    /// Where the next frames go; nil = a new one is needed.
    private(set) var segment: Segment?
    /// Taken from the appenders, and not on the disk yet.
    private var pending: [Frame] = []
    /// The number of losses that the manifest already accounts for.
    private var recordedLosses = 0
    /// Why the last flush failed; nil = it succeeded.
    private var failure: DiskError?
    private var reasonForLosses: String

    /// Begins the log's next segment.
    init(catalog: Catalog, notes: LogNotes, signals: LogSignals) throws(DiskError) {
        self.catalog = catalog
        self.notes = notes
        self.signals = signals
        reasonForLosses = "records were missing when the data directory was read"
        try openSegment(usesReserve: true)
        try? self.catalog.fillReserve()
        publishRoom()
    }

    // MARK: Writing

    /// One write and one flush for all that was appended before.
    /// - Throws: Why not all of it is on the disk. What is not is kept for the next time, as long as it does not take
    ///   too much memory.
    mutating func flush(_ appenders: [LogAppender]) throws(DiskError) {
        for appender in appenders { pending += appender.take() }
        if let changes = notes.takeFrame(all: false) { pending.append(changes) }
        do {
            do {
                try writePending()
            } catch {
                // The kernel counts pages as written even if that failed, so this file is not trusted any more.
                closeSegment()
                try writePending()
            }
            failure = nil
            publishRoom()
        } catch {
            closeSegment()
            failure = error
            let isTooMuch = signals.bufferedBytes.load(ordering: .relaxed) > signals.maxBufferedBytes
            // If records are missing already, the others need not be kept in memory either.
            if isTooMuch || signals.losses.load(ordering: .acquiring) != recordedLosses { _ = drop { _ in true } }
            publishRoom()
            throw error
        }
    }

    private mutating func writePending() throws(DiskError) {
        while true {
            try recordLosses()
            let count = segment?.capacity(for: pending) ?? 0
            if segment == nil || count == 0 && !pending.isEmpty {
                do {
                    try openSegment(usesReserve: false)
                } catch let error where error.isFull {
                    // There is room for a usual file, but not for this one record; or only tombstones are worth the
                    // reserve. Without the rest they may even fit where they are.
                    let isDropped = { [first = pending.first, isFull = catalog.fullness != nil] (frame: Frame) in
                        isFull ? frame.hasLiveRecords : frame === first
                    }
                    if !drop(where: isDropped) { try openSegment(usesReserve: true) }
                }
                continue
            }
            if pending.isEmpty { return }
            let frames = Array(pending[..<count])
            try segment!.write(frames, trustsFailures: catalog.ablations.contains(.newSegment))
            pending.removeFirst(count)
            for frame in frames { frame.owner?.finish(frame) }
        }
    }

    /// What was dropped is missing on the disk until a checkpoint has it. The manifest says so before anything newer is
    /// written.
    private mutating func recordLosses() throws(DiskError) {
        let losses = signals.losses.load(ordering: .acquiring)
        if losses != recordedLosses {
            let reason = (failure ?? catalog.fullness).map { "\($0)" } ?? "the disk did not keep up"
            reasonForLosses = "records were dropped: \(reason)"
            if catalog.manifest.isComplete, !catalog.ablations.contains(.incompleteMark) {
                catalog.manifest.isComplete = false
            }
        }
        if !catalog.isCommitted { try catalog.commit() }
        recordedLosses = losses
    }

    /// Returns whether it dropped any frame.
    private mutating func drop(where isDropped: (Frame) -> Bool) -> Bool {
        let lost = pending.filter(isDropped)
        pending.removeAll(where: isDropped)
        for frame in lost { frame.owner?.drop(frame) }
        return !lost.isEmpty
    }

    // MARK: Segments

    private mutating func openSegment(usesReserve: Bool) throws(DiskError) {
        let next: Segment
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
        catalog.manifest.files.append(next.entry(isSealed: false))
        do {
            try catalog.commit()
        } catch {
            catalog.manifest = known
            catalog.drop([next.name])
            throw error
        }
        segment = next
    }

    /// Nothing is added to the present segment any more; what counts of it is what was flushed.
    private mutating func closeSegment() {
        guard let last = segment else { return }
        catalog.manifest.files[catalog.manifest.files.count - 1].end = last.end
        segment = nil
    }

    /// Closes the log cleanly.
    mutating func close(_ appenders: [LogAppender]) throws(DiskError) {
        try flush(appenders)
        segment?.giveBackRoom()
        closeSegment()
        catalog.manifest.isClosed = true
        do {
            try catalog.commit()
        } catch {
            catalog.manifest.isClosed = false
            throw error
        }
    }

    // MARK: State

    private func publishRoom() { signals.takesLiveRecords.store(catalog.fullness == nil, ordering: .relaxed) }

    var state: LogState {
        if let failure { return .failed(reason: "\(failure)") }
        if let fullness = catalog.fullness { return .full(reason: "\(fullness)") }
        let isComplete = catalog.manifest.isComplete && signals.losses.load(ordering: .acquiring) == recordedLosses
        return isComplete ? .healthy : .incomplete(reason: reasonForLosses)
    }

    /// What was written since the last checkpoint began.
    var logBytes: Int {
        catalog.manifest.files.lazy.filter { $0.kind == .log }
            .reduce(0) { $0 + ($1.end ?? segment?.end ?? $1.start) - $1.start }
    }

    /// Does one step of background work. Returns whether there is more to do.
    mutating func tidy() -> Bool {
        defer { publishRoom() }
        if catalog.manifest.isComplete, let name = catalog.missingFile {
            // The missing file may be the open segment.
            closeSegment()
            catalog.manifest.isComplete = false
            reasonForLosses = "its file \(name) was removed"
            // A checkpoint under way may not have seen its records either.
            if signals.losses.add(1, ordering: .releasing).oldValue == recordedLosses { recordedLosses += 1 }
        }
        return (try? catalog.tidy()) ?? false
    }
}
