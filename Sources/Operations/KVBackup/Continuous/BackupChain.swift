package import KVCore
package import KVDiskLog
package import KVMembership
import KVMetadata
import KVOperations
package import KVShardMap

/// A full backup, and for each shard the unbroken series of rounds that continue it (rule A3 of
/// docs/internals/change-capture.md).
/// Times are in milliseconds since 1970.
package struct BackupChain: Sendable {
    package struct Shard: Sendable {
        /// The chain has the shard as it was at this version.
        package var position: Version
        /// It has every write that returned before this time.
        package var reach: UInt64
    }

    /// A round with records that the chain needs.
    private struct Link {
        let time: UInt64
        /// For each shard, the version above which the round's records count, or `.none` if none does.
        let floors: [Version]
    }

    /// A gap that is only found after the chosen time matters if it begins this long before that time.
    private static let usualLagMilliseconds: UInt64 = 30_000

    /// From shard 1 on.
    package private(set) var shards: [Shard]
    /// The files that are missing or damaged.
    private(set) var fileFaults: [String] = []
    /// Those of them that precede the first gap. After a loss, `BackupRetention` may have deleted later files.
    private(set) var fileFaultsBeforeGap: [String] = []
    /// When the last file that continues any shard ended.
    private(set) var end: UInt64
    /// The latest time that `--at` can restore without a fault.
    private(set) var latestUsableTime: UInt64
    /// When the last intact file ended, whether or not it continues a shard.
    private var lastRound: UInt64?
    private let label: BackupLabel
    private let ablations: Ablations
    private var links: [Link] = []
    private var bytes: UInt64 = 0
    /// The shards whose later rounds do not continue the chain.
    private var broken: Set<Int> = []
    private var reachAtFirstFault: UInt64?

    /// - Parameters:
    ///   - limit: only the rounds that had ended by this time count.
    ///   - verifies: whether to read the rounds' records too, so that a damaged file counts as missing.
    ///   - isIntact: decides that instead, by a round's time, for a caller that remembers what it has read.
    package init(
        _ label: BackupLabel,
        in folder: IncrementalBackupFolder,
        through limit: UInt64 = .max,
        verifies: Bool,
        ablations: Ablations = [],
        isIntact: (UInt64) -> Bool = { _ in true }
    ) {
        self.label = label
        self.ablations = ablations
        let began = label.takenAt.milliseconds
        end = label.endedAt?.milliseconds ?? began
        latestUsableTime = end
        shards = label.positions.map { Shard(position: $0, reach: began) }
        let times = folder.times.filter { $0 >= began }
        let present = Set(times)
        for time in times {
            do throws(DiskError) {
                guard time > limit || isIntact(time) else {
                    throw DiskError("read \(IncrementalBackup.fileName(endedAt: time))", "it is damaged")
                }
                let incremental = try folder.incremental(time, verifies: verifies && time <= limit)
                guard incremental.cluster == label.cluster else { continue }
                let isLate = limit > reach + Self.usualLagMilliseconds
                if incremental.previous >= began, incremental.previous <= limit || isLate,
                    !present.contains(incremental.previous)
                {
                    noteFault("\(IncrementalBackup.fileName(endedAt: incremental.previous)) is missing")
                }
                if time <= limit { append(incremental) }
                if time <= limit || isLate { noteGaps(before: incremental) }
                if fileFaults.isEmpty, broken.isEmpty, end <= reach + Self.usualLagMilliseconds {
                    latestUsableTime = end
                }
            } catch { if time <= limit { noteFault("\(error)") } }
            if time > limit { break }
        }
    }

    /// The time before which the chain has every acknowledged write of all shards.
    package var reach: UInt64 { shards.lazy.map(\.reach).min() ?? label.takenAt.milliseconds }

    /// The same, for a restore that accepts no missing file.
    var undamagedReach: UInt64 { reachAtFirstFault ?? reach }

    /// Why the chain does not get as far as the rounds.
    package var faults: [String] {
        guard let time = broken.map({ shards[$0 - 1].reach }).min() else { return fileFaults }
        return fileFaults + [
            "the incremental backups have a gap after \(CalendarTime(milliseconds: time).text), in "
                + "\(broken.sorted().listedShards)"
        ]
    }

    var hasChanges: Bool { !links.isEmpty }

    /// Why another full backup is needed before the next scheduled one, or nil if none is (A2).
    /// - Parameter fullBytes: the size of this chain's full backup.
    package func reasonForFullBackup(fullBytes: Int) -> String? {
        if let fault = faults.first, !ablations.contains(.backupAfterGap) { return fault }
        if shards.isEmpty { return "the last full backup was taken by release 0.3.0" }
        return bytes > max(fullBytes, 1 << 20) ? "the incremental backups are larger than the last full backup" : nil
    }

    /// Passes the records of the rounds to `body`. After those of the full backup, the last one of each key counts.
    package func read(from folder: IncrementalBackupFolder, routing: KeyRouting, _ body: (LogRecord) -> Void)
        throws(DiskError)
    {
        for link in links where link.floors.count == routing.shardCount {
            try folder.open(link.time).read { record in
                let floor = link.floors[routing.shard(of: record.key) - 1]
                if !floor.isNone, record.version > floor { body(record) }
            }
        }
    }

    /// The settings that the last round has recorded, if any.
    func databaseSettings(in folder: IncrementalBackupFolder) -> DatabaseSettings? {
        lastRound.flatMap(folder.databaseSettings(at:))
    }

    private mutating func append(_ incremental: IncrementalBackup) {
        var floors = [Version](repeating: .none, count: shards.count)
        for (index, piece) in zip(shards.indices, incremental.pieces) where !piece.since.isNone {
            let position = shards[index].position
            guard piece.since <= position || ablations.contains(.unbrokenChain), piece.position.view >= position.view
            else { continue }
            if piece.position > position { floors[index] = position }
            // An earlier round may have a later time, from a clock that was wrong.
            let reach = max(incremental.began, min(shards[index].reach, label.takenAt.milliseconds))
            shards[index] = Shard(position: max(position, piece.position), reach: reach)
            end = max(end, incremental.ended)
        }
        lastRound = incremental.ended
        bytes += incremental.bytes
        if incremental.bytes > 0 { links.append(Link(time: incremental.ended, floors: floors)) }
    }

    private mutating func noteGaps(before incremental: IncrementalBackup) {
        for (index, piece) in zip(shards.indices, incremental.pieces) where piece.since > shards[index].position {
            broken.insert(index + 1)
        }
    }

    private mutating func noteFault(_ text: String) {
        reachAtFirstFault = undamagedReach
        fileFaults.append(text)
        if broken.isEmpty { fileFaultsBeforeGap.append(text) }
    }
}
