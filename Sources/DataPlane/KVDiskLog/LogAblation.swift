/// Switches that each disable one safety rule of the log, for mutation tests. Each case describes the resulting bug.
/// docs/internals/write-ahead-log.md has the rules.
package enum LogAblation: String, Sendable, CaseIterable {
    /// After a failed flush the same file is flushed again, and trusted.
    case newSegment = "new-segment"
    /// Every bad frame is treated as a torn final write, so damage to flushed data goes unreported.
    case flushedMark = "flushed-mark"
    /// Files are deleted while the manifest on disk still lists them.
    case manifestFirst = "manifest-first"
    /// A manifest is renamed into place before it is flushed.
    case manifestFlush = "manifest-flush"
    /// All files have the same id, so stale frames in a recycled file look valid.
    case segmentID = "segment-id"
    /// A checkpoint also replaces log files that were written while it ran.
    case checkpointStart = "checkpoint-start"
    /// The log keeps appending after a dropped record, which leaves a hole.
    case noHoles = "no-holes"
    /// After a dropped record, new log files become valid before the checkpoint that repairs the gap.
    case provisional
    /// A checkpoint is installed though the log has dropped records since its start.
    case checkpointLoss = "checkpoint-loss"
}

/// The set of disabled rules. Unless the build defines `ABLATIONS` it is always empty, and the compiler removes the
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
