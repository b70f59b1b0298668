/// A file's name in a data directory: `log-12`.
struct FileName {
    /// The kind of records in the file, or nil for a preallocated spare file.
    var kind: SegmentKind?
    var number: UInt64
    var name: String

    /// Returns nil if the name is not that of a log, checkpoint or spare file.
    init?(_ name: String) {
        let parts = name.split(separator: "-", omittingEmptySubsequences: false)
        guard parts.count == 2, let number = UInt64(parts[1]), name == "\(parts[0])-\(number)" else { return nil }
        switch parts[0] {
        case "log": kind = .log
        case "checkpoint": kind = .checkpoint
        case "spare": kind = nil
        default: return nil
        }
        self.number = number
        self.name = name
    }
}
