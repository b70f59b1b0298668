import Synchronization

/// The moment at which a checkpoint began.
struct CheckpointStart: Sendable {
    /// What was appended before is before this place in the log, or was dropped.
    var segment: UInt64
    var position: Int
    /// How often records had been dropped by then. What is dropped later may be missing in the checkpoint too.
    var losses: Int
}

extension LogWriter {
    mutating func beginCheckpoint(_ appenders: [LogAppender]) throws(DiskError) -> CheckpointStart {
        try flush(appenders)
        return CheckpointStart(
            segment: segment!.header.number,
            position: segment!.end,
            losses: signals.losses.load(ordering: .acquiring)
        )
    }

    /// The files of a checkpoint count from now on, instead of the older ones.
    ///
    /// What was appended until now is flushed first: the checkpoint lacks records and tombstones that went from the
    /// tables before it saw them, and notes may tell of these.
    /// - Throws: The disk's reason. Nothing has changed, and a second attempt may succeed.
    mutating func install(
        _ files: [Manifest.File],
        from start: CheckpointStart,
        _ appenders: [LogAppender]
    ) throws(DiskError) {
        try flush(appenders)
        let known = catalog.manifest
        let first = catalog.ablations.contains(.checkpointStart) ? known.files.last!.number : start.segment
        let isKept = { (file: Manifest.File) in file.kind == .log && file.number >= first }
        var log = known.files.filter(isKept)
        if log[0].number == start.segment { log[0].start = start.position }
        catalog.manifest.files = files + log
        if signals.losses.load(ordering: .acquiring) == start.losses { catalog.manifest.isComplete = true }
        do {
            try catalog.commitBeforeDeletion()
        } catch {
            catalog.manifest = known
            throw error
        }
        // The old checkpoint, then the log from its beginning.
        catalog.endCheckpoint(dropping: known.files.filter { !isKept($0) }.map(\.name))
    }
}
