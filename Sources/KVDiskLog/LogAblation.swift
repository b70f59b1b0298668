/// Rules left out, to prove that the tests would notice. docs/log.md has the rules.
package enum LogAblation: String, Sendable, CaseIterable {
    /// After a failed flush the same file is flushed again, and trusted.
    case newSegment = "new-segment"
    /// Every bad frame counts as the torn end of what was written last.
    case flushedMark = "flushed-mark"
    /// Files go while the manifest on the disk still names them.
    case manifestFirst = "manifest-first"
    /// A manifest is put in place before it is on the disk.
    case manifestFlush = "manifest-flush"
    /// Frames do not say to which segment they belong.
    case segmentID = "segment-id"
    /// A checkpoint replaces the log up to its end, not up to its beginning.
    case checkpointStart = "checkpoint-start"
    /// The log goes on behind a dropped record.
    case noHoles = "no-holes"
    /// After a dropped record, the new log files count before their checkpoint does.
    case provisional
    /// A checkpoint is installed though the log has dropped records since its start.
    case checkpointLoss = "checkpoint-loss"
}

/// The rules that are left out. Unless the build defines `ABLATIONS` it is always empty, and the compiler removes the
/// code that it would switch on.
package struct LogAblations: Sendable, ExpressibleByArrayLiteral {
    #if ABLATIONS
        private let rules: Set<LogAblation>

        package init(_ rules: some Sequence<LogAblation>) { self.rules = Set(rules) }

        func contains(_ rule: LogAblation) -> Bool { rules.contains(rule) }
    #else
        package init(_ rules: some Sequence<LogAblation>) {}

        @inline(always)
        func contains(_ rule: LogAblation) -> Bool { false }
    #endif

    package init(arrayLiteral rules: LogAblation...) { self.init(rules) }
}
