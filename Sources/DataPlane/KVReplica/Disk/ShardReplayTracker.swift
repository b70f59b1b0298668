package import KVCore
package import KVDiskLog
package import KVMetadata
import KVShardMap

/// Follows the entries of one shard through a replay of the write-ahead log, and tells what copy they amount to.
package struct ShardReplayTracker: Sendable {
    /// The entries that make up a consistent copy.
    package struct Consistent: Sendable {
        /// Their numbers among the shard's entries, counted from 0.
        package let entries: Range<Int>
        package let position: Version
        /// About how much room they take in a file.
        package let bytes: Int
    }

    /// How up to date the copy is, or nil if the node has no copy.
    package private(set) var position: CopyPosition?
    /// The greatest version of the copy's records and positions.
    package private(set) var newest = Version.none
    package private(set) var hasDeadlines = false
    /// The number of entries so far.
    package private(set) var count = 0
    /// The number of the first entry after the last erasure, and the size of the entries since.
    private var first = 0
    private var bytes = 0
    private var kept: Consistent?

    /// The last consistent copy: the present one, or the one from before an unfinished catch-up (rule R9 of
    /// docs/internals/replication.md).
    package var consistent: Consistent? {
        guard let position, !position.version.isNone else { return nil }
        return position.isInconsistent
            ? kept : Consistent(entries: first..<count, position: position.version, bytes: bytes)
    }

    package init() {}

    package mutating func note(_ entry: LogEntry) {
        switch entry {
        case .record(let record):
            noteRecord(record.version, deadline: record.deadline, bytes: record.key.count + record.value.count)
        case .renewal(let renewal): noteRecord(renewal.version, deadline: renewal.deadline, bytes: renewal.key.count)
        case .shard(_, .isAt(let version)):
            note(CopyPosition(version: version))
            kept = nil
        case .shard(_, .isInconsistent(let version)): note(CopyPosition(version: version, isInconsistent: true))
        case .shard(_, .isKept): kept = consistent
        case .shard(_, .isErased):
            position = nil
            newest = .none
            if kept == nil { hasDeadlines = false }
            first = count + 1
            bytes = 0
        case .shard(_, .purgeVersion): break
        }
        count += 1
    }

    private mutating func noteRecord(_ version: Version, deadline: UInt64, bytes: Int) {
        if deadline != 0 { hasDeadlines = true }
        self.bytes += bytes + 24
        newest = max(newest, version)
        // A checkpoint stores a shard's position after its records, so the copy counts as inconsistent until then.
        let known = position ?? CopyPosition(isInconsistent: true)
        position = known.isInconsistent ? known : CopyPosition(version: max(known.version, version))
    }

    private mutating func note(_ next: CopyPosition) {
        position = next
        newest = max(newest, next.version)
    }
}

extension KeyRouting {
    /// The shard of an entry of the write-ahead log.
    package func shard(of entry: LogEntry) -> Int {
        switch entry {
        case .record(let record): shard(of: record.key)
        case .renewal(let renewal): shard(of: renewal.key)
        case .shard(let shard, _): shard
        }
    }
}
