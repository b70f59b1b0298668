import KVCore
import KVDiskLog
import KVReplica
import KVShardMap

/// Reads the consistent copies that the disk has kept of shards whose memory is inconsistent (rule R9 of
/// docs/internals/replication.md).
///
/// Such a copy has no file of its own: it is the part of the shard's entries that precedes the catch-up. So a survey of
/// all files finds where each copy begins and ends, and a second pass reads it. Both block on the disk, for one file at
/// a time. No checkpoint may be installed meanwhile.
struct DiskCopyReader: Sendable {
    private let routing: KeyRouting
    private var replay: LogReplay
    private var traces: [Int: ShardReplayTracker]
    /// How many entries of each shard the second pass has seen.
    private var counts: [Int: Int] = [:]
    /// The copies, once the survey is complete. A shard that damage has touched has none.
    private(set) var copies: [Int: ShardReplayTracker.Consistent] = [:]

    init(shards: some Sequence<Int>, _ log: NodeLog, routing: KeyRouting) {
        self.routing = routing
        replay = log.records.reread()
        let damaged = replay.report.damagedShards
        traces = Dictionary(
            uniqueKeysWithValues: shards.filter { !damaged.contains($0) }.map { ($0, ShardReplayTracker()) }
        )
    }

    /// Surveys the next file, and returns false when none is left.
    mutating func surveyNext() throws(DiskError) -> Bool {
        if traces.isEmpty { return false }
        var traces = exchange(&self.traces, with: [:])
        if replay.loadNext({ traces[routing.shard(of: $0)]?.note($0) }) {
            self.traces = traces
            return true
        }
        let report = replay.report
        if let error = report.readError { throw error }
        copies = traces.filter { !report.damagedShards.contains($0.key) }.compactMapValues(\.consistent)
        replay = replay.restarted()
        return false
    }

    /// About how much room the copies take in a file.
    var bytes: Int { copies.values.reduce(0) { $0 + $1.bytes } }

    /// Leaves out the copies of the other shards. Call it between the two passes.
    mutating func keepOnly(where isWanted: (_ shard: Int) -> Bool) { copies = copies.filter { isWanted($0.key) } }

    /// Passes `body` the copies' records, renewals and tombstone purge versions in the next file, in their order. It
    /// returns false when no file is left.
    mutating func readNext(_ body: (LogEntry, _ shard: Int) -> Void) throws(DiskError) -> Bool {
        if copies.isEmpty { return false }
        var counts = self.counts
        let hasRead = replay.loadNext { entry in
            let shard = routing.shard(of: entry)
            guard let copy = copies[shard] else { return }
            defer { counts[shard, default: 0] += 1 }
            guard copy.entries.contains(counts[shard] ?? 0) else { return }
            switch entry {
            case .record, .renewal, .shard(_, .purgeVersion): body(entry, shard)
            case .shard: break
            }
        }
        self.counts = counts
        let report = replay.report
        if let fault = report.faults.last, copies.keys.contains(where: report.damagedShards.contains) {
            throw DiskError("read a kept copy", "\(fault)")
        }
        return hasRead
    }

    /// Passes `body` the entries of the second pass after the first `count`, without advancing this reader. It stops at
    /// a damaged file.
    func readAgain(skipping count: Int, _ body: (LogEntry, _ shard: Int) -> Void) {
        var reader = self
        reader.replay = replay.restarted()
        reader.counts = [:]
        var left = count
        while (try? reader.readNext({ if left > 0 { left -= 1 } else { body($0, $1) } })) == true {}
    }
}
