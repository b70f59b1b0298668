/// What a process has found out about damage to its data directory, at its start or by scrubbing.
package struct DamageReport: Sendable, Hashable {
    /// The number of faults that were found.
    package internal(set) var count = 0
    package internal(set) var newest: LogDataLoss?
    /// Whether the directory no longer depends on a damaged file.
    package internal(set) var isRepaired = true
    package internal(set) var scrubbedBytes = 0

    package init() {}
}

/// Reads the log's files again and again, a little at a time, to find damage while the records are still in memory.
struct Scrubber: Sendable {
    /// The files that the current pass has yet to read, with the ends that they had when it began.
    private var files: [Manifest.File] = []
    /// Where the pass continues in the first of these files.
    private var position = 0
    private var bytesPerSecond = 0
    /// When the last step ran, in milliseconds.
    private var steppedAt: UInt64

    /// A record may just miss one pass, and be the last of the next. Two passes must take less than a day.
    private static let longestPassSeconds = 8 * 3600
    private static let minBytesPerSecond = 256 << 10
    /// The pause between two passes. It also limits how much a late step makes up for.
    private static let pauseMilliseconds: UInt64 = 10_000

    init(now: UInt64) { steppedAt = now }

    func wantsPass(now: UInt64) -> Bool { files.isEmpty && now >= steppedAt + Self.pauseMilliseconds }

    mutating func beginPass(over files: [Manifest.File], now: UInt64) {
        let bytes = files.reduce(0) { $0 + ($1.end ?? 0) }
        bytesPerSecond = max(Self.minBytesPerSecond, bytes / Self.longestPassSeconds)
        self.files = files
        position = 0
        steppedAt = now
    }

    /// Verifies as many bytes as are due since the last step. It stops at the first fault.
    mutating func step(on disk: any Disk, of identity: LogIdentity, now: UInt64) -> (bytes: Int, fault: LogDataLoss?) {
        guard !files.isEmpty, now >= steppedAt + 1000 else { return (0, nil) }
        let budget = bytesPerSecond * Int(min(now - steppedAt, Self.pauseMilliseconds)) / 1000
        steppedAt = now
        var bytes = 0
        while bytes < budget, let file = files.first {
            let end = file.end ?? 0
            let range = position..<min(end, position + budget - bytes)
            // A checkpoint may have replaced the file. `LogWriter.tidy` notices one that is missing for another reason.
            let reached = (try? Self.verify(range, of: file, on: disk, of: identity)) ?? end
            bytes += min(range.count, reached - position)
            position = reached
            let isDamaged = reached < range.upperBound
            if isDamaged || reached >= end {
                files = Array(files.dropFirst())
                position = 0
            }
            if isDamaged { return (bytes, .damaged(file: file.name, bytes: reached..<range.upperBound)) }
        }
        return (bytes, nil)
    }

    /// Returns where the intact frames that begin in `range` end.
    private static func verify(
        _ range: Range<Int>,
        of file: Manifest.File,
        on disk: any Disk,
        of identity: LogIdentity
    ) throws(DiskError) -> Int {
        let opened = try disk.open(file.name, room: nil)
        opened.evict(range)
        var reader = try LogSegmentReader(opened, file, windowBytes: 64 << 10)
        if range.lowerBound == 0, reader.header() != file.header(of: identity) { return 0 }
        var position = max(range.lowerBound, LogSegmentHeader.size)
        while position < range.upperBound, let frame = reader.intactFrame(at: position) {
            position += frame.header.frameBytes
        }
        return position
    }
}
