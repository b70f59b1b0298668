import KVCore
import KVDiskLog
import KVOperations
import KVShardMap
import KVStatus
import Synchronization

/// Decides which backups of one cluster are deleted from a series (rule A4 of docs/internals/change-capture.md).
///
/// A *chain* is a full backup with the incremental backups up to the next full one. A good one is deleted only after a
/// newer good one has been verified. A *loss chain* is one from which an unrepaired loss would be repaired. Sizes are
/// in bytes, and times are in milliseconds since 1970.
final class BackupRetention: Sendable {
    let series: BackupSeries
    let cluster: String
    let volume: BackupVolume
    let verifier: BackupVerifier
    /// How many scheduled backups stay if there is space for them.
    private let keep: Int
    private let copier: OffSiteCopier?
    private let log: @Sendable (String) -> Void
    private let clusterTime: Mutex<ClusterTime>
    /// Whether a chain was deleted for lack of space. The lock also serializes all deletions.
    private let hasPruned = Mutex(false)
    /// Nil until a node has answered.
    private let losses = Mutex<ClusterLosses?>(nil)
    /// By the names of the full backups.
    private let labels = Mutex<[String: BackupLabel]>([:])

    init(
        _ series: BackupSeries,
        of cluster: String,
        on volume: BackupVolume,
        keep: Int,
        time: ClusterTime,
        copier: OffSiteCopier? = nil,
        log: @escaping @Sendable (String) -> Void
    ) {
        self.series = series
        self.cluster = cluster
        self.volume = volume
        self.keep = keep
        self.copier = copier
        self.log = log
        verifier = BackupVerifier(series, log: log)
        clusterTime = Mutex(time)
    }

    var time: ClusterTime {
        get { clusterTime.withLock { $0 } }
        set { clusterTime.withLock { $0 = newValue } }
    }

    /// Takes note of the size of the data, and of the cluster's losses.
    func update(from status: ClusterStatus, _ map: ShardMap) {
        volume.update(from: status, map)
        if !status.statuses.isEmpty { losses.withLock { $0 = ClusterLosses(status) } }
    }

    /// Whether the cluster reports a loss that no operator has acknowledged, or has not answered yet.
    var reportsLoss: Bool { losses.withLock { $0?.isReported ?? true } }

    /// Later times come from a clock that was wrong.
    var horizon: UInt64 { time.milliseconds + 120_000 }

    /// The cluster's full backups, the oldest first, without those that a wrong clock has dated ahead.
    var entries: [BackupSeries.Entry] { series.entries(of: cluster).filter { $0.time < horizon } }

    /// Whether fewer than `keep` scheduled backups remain although older ones existed.
    var isShort: Bool {
        guard entries.count(where: { $0.kind == .scheduled }) < keep else { return false }
        // This also tells it after a restart: only the very first incremental backup has no predecessor.
        return hasPruned.withLock { $0 } || incrementals.oldest(of: cluster)?.previous ?? 0 != 0
    }

    /// The earliest time that these backups can restore without a doubt.
    func windowStart(of entries: [BackupSeries.Entry]) -> UInt64? {
        for entry in entries where entry.kind != .doubtful {
            guard let label = verifier.label(of: entry), !label.isDoubtful else { continue }
            return (label.endedAt ?? label.takenAt).milliseconds
        }
        return nil
    }

    // MARK: Space

    /// An estimate of the space that the next full backup needs while it is written.
    var nextFullBytes: Int { withOverhead(max(volume.dataBytes, entries.last?.bytes ?? 0)) }

    /// The space to reserve while the next full backup does not fit, because the data may shrink to its earlier size.
    /// If not even that fits, recent changes get all the space.
    var reducedReservation: Int {
        let earlierBytes = entries.last?.bytes ?? 0
        return obtainableBytes < earlierBytes ? 0 : withOverhead(earlierBytes)
    }

    private func withOverhead(_ bytes: Int) -> Int { bytes + bytes / 16 + 2 * volume.segmentBytes }

    /// The space that would be available if only the chains remained that must stay.
    var obtainableBytes: Int {
        let entries = entries
        let lastGood = entries.last { !$0.isDoubtful }
        let last = reportsLoss || lastGood == nil ? entries.last : nil
        return bytes(without: keptLossChains.union([lastGood?.name, last?.name].compactMap(\.self)))
    }

    /// Whether the volume has no room for the loss chains beside two new full backups and their rounds. Without a loss,
    /// it tells that of the chain that the next loss would need.
    var isTight: Bool {
        let names = lossChains
        let kept = names.isEmpty ? Set(entries.filter { !$0.isDoubtful }.suffix(1).map(\.name)) : names
        return bytes(without: kept) + BackupVolume.bytes(at: series.unfinishedPath) < nextFullBytes / 2 * 5
    }

    /// The space that would be available if only these chains remained.
    private func bytes(without kept: Set<String>) -> Int {
        let entries = entries
        let fullBytes = entries.filter { !kept.contains($0.name) }.reduce(0) { $0 + BackupVolume.bytes(at: $1.path) }
        let otherBytes = incrementalBytes { time in
            entries.last { $0.time <= time }.map { !kept.contains($0.name) } ?? false
        }
        return volume.availableBytes + fullBytes + otherBytes
    }

    /// The names of the loss chains.
    private var lossChains: Set<String> {
        guard let losses = losses.withLock({ $0 }) else { return [] }
        let entries = entries
        let known = labels.withLock { labels in
            let known = entries.map { labels[$0.name] ?? $0.label }
            labels = Dictionary(uniqueKeysWithValues: zip(entries.map(\.name), known)).compactMapValues(\.self)
            return known
        }
        return Set(losses.bases(among: known).map { entries[$0].name })
    }

    /// The loss chains that no lack of space deletes. `shardkv recover --acknowledge` says when it gives them up.
    private var keptLossChains: Set<String> {
        let names = lossChains
        return names.isEmpty || reportsLoss || !isTight ? names : []
    }

    /// Whether the newest incremental backups have used half of the space that they can get. The other half is for
    /// those that are written during the next full backup, and for the growth of the data.
    var needsNewChain: Bool {
        guard let last = entries.last else { return false }
        let bytes = incrementalBytes { $0 >= last.time }
        let needed = bytes + nextFullBytes
        // `obtainableBytes` comes last, because it examines every file.
        return bytes > 1 << 20 && needed > volume.availableBytes && needed > obtainableBytes
    }

    /// Says how much space is missing for two full backups of the current size. One of them replaces the last one.
    var shortage: CommandFailure {
        let needed = 2 * nextFullBytes - (entries.last?.bytes ?? 0) - BackupVolume.bytes(at: series.unfinishedPath)
        return volume.shortage(of: needed - obtainableBytes, for: "two full backups")
    }

    /// Deletes chains until so many bytes are available: doubtful ones first unless a loss is reported, then the
    /// oldest, and loss chains last.
    /// - Returns: false if that would take a chain that must stay.
    /// - Throws: if a backup cannot be deleted.
    func makeRoom(for bytes: Int) throws(CommandFailure) -> Bool {
        if volume.availableBytes >= bytes { return true }
        return try hasPruned.withLock { hasPruned throws(CommandFailure) in
            deleteOrphans()
            let lossChains = lossChains
            let kept = keptLossChains
            let reportsLoss = reportsLoss
            func rank(_ entry: BackupSeries.Entry) -> Int {
                lossChains.contains(entry.name) ? 2 : !reportsLoss && entry.isDoubtful ? 0 : 1
            }
            let order = entries.filter { !kept.contains($0.name) }.map { (rank: rank($0), entry: $0) }
            for (rank, entry) in order.sorted(by: { ($0.rank, $0.entry.name) < ($1.rank, $1.entry.name) })
            where volume.availableBytes < bytes && (isReplaced(entry) || !reportsLoss && yieldsToGoodBackups(entry)) {
                try delete(entry, withIncrementals: true)
                hasPruned = true
                let effect = rank == 2 ? "gives up the repair of a loss" : "shortens the recovery window"
                log("deleted \(entry.name) for lack of space, which \(effect)")
            }
            return volume.availableBytes >= bytes
        }
    }

    // MARK: Deletion

    /// Adds the backup at `BackupSeries.unfinishedPath`, verifies it, and deletes the backups beyond `keep`.
    /// - Returns: the new backup's path.
    /// - Throws: if the new backup is damaged, or the folder cannot be changed.
    func add(_ label: BackupLabel, as kind: BackupSeries.Kind) throws(CommandFailure) -> String {
        let older = entries
        let new = try series.add(label, as: kind)
        guard verifier.label(of: new) != nil else {
            throw CommandFailure("\(new.path) cannot be read back, so the older backups were kept: check the disk")
        }
        let rivals = older.filter { $0.kind == kind }
        if kind != .extra, rivals.count >= keep {
            let oldestKept = rivals.suffix(keep - 1).first?.name ?? new.name
            try hasPruned.withLock { _ throws(CommandFailure) in
                let kept = reportsLoss ? lossChains : []
                for old in kind == .doubtful ? rivals : older
                where old.name < oldestKept && !kept.contains(old.name) && isReplaced(old) {
                    try delete(old, withIncrementals: kind == .doubtful)
                }
            }
        }
        if obtainableBytes < nextFullBytes { log("warning: \(shortage.message)") }
        return new.path
    }

    private var incrementals: IncrementalBackupFolder { IncrementalBackupFolder(series.folder) }

    private func incrementalBytes(where isIncluded: (UInt64) -> Bool) -> Int {
        incrementals.times.filter(isIncluded).reduce(0) {
            $0 + BackupVolume.bytes(at: "\(series.path)/\(IncrementalBackup.fileName(endedAt: $1))")
        }
    }

    private func isReplaced(_ old: BackupSeries.Entry) -> Bool {
        let hasSuccessor = entries.reversed().contains { new in
            new.name > old.name && (!new.isDoubtful || old.isDoubtful) && new.label != nil
                && verifier.label(of: new) != nil
        }
        return hasSuccessor && series.isRemovable(old)
    }

    /// Whether a chain is doubtful, and an intact good one remains without it.
    private func yieldsToGoodBackups(_ entry: BackupSeries.Entry) -> Bool {
        entry.isDoubtful && entries.reversed().contains { !$0.isDoubtful && verifier.label(of: $0) != nil }
            && series.isRemovable(entry)
    }

    /// The order lets a later run finish an interrupted deletion: no incremental backup becomes part of an older chain.
    /// - Parameter withIncrementals: whether to delete the chain's incremental backups even if an older chain stays.
    private func delete(_ entry: BackupSeries.Entry, withIncrementals: Bool) throws(CommandFailure) {
        let entries = entries
        let next = entries.lazy.filter { $0.name > entry.name }.compactMap(\.label).first
        // The rounds after a backup with --stale continue the older chain, which no loss has ended.
        if withIncrementals, let older = entries.last(where: { $0.name < entry.name }), let label = entry.label,
            next != nil || !label.positions.allSatisfy(\.isNone)
        {
            let start = label.takenAt.milliseconds - 1
            // A loss may have happened during this backup, so the older chain keeps the files up to the one after it.
            let end = incrementals.times.first { $0 > (label.endedAt ?? label.takenAt).milliseconds } ?? .max
            let olderStart = older.label?.takenAt.milliseconds ?? older.time
            let needed = incrementals.unbrokenTimes(of: cluster, from: olderStart, through: end)
            deleteIncrementals { $0 > max(needed.last ?? 0, start) && $0 < next?.takenAt.milliseconds ?? .max }
        }
        if copier?.isWaiting(entry) == true || UncopiedMarker(of: entry.path).exists {
            log("warning: deleting \(entry.name), which was not yet copied off site")
        }
        try series.remove(entry)
        deleteOrphans()
    }

    /// Deletes the incremental backups that precede all full ones.
    private func deleteOrphans() {
        // A damaged full backup keeps its chain until it is replaced.
        guard let limit = entries.first?.label?.takenAt.milliseconds else { return }
        deleteIncrementals { $0 < limit }
    }

    private func deleteIncrementals(where isObsolete: (UInt64) -> Bool) {
        let times = incrementals.removableTimes(of: cluster, where: isObsolete)
        let lastCopied = copier?.progress.lastIncremental ?? .max
        let uncopied = times.filter { $0 > lastCopied }.map(IncrementalBackup.fileName(endedAt:))
        if let first = uncopied.first, let last = uncopied.last {
            log("warning: deleting the incremental backups \(first) to \(last), which were not yet copied off site")
        }
        for time in times { try? series.folder.remove(IncrementalBackup.fileName(endedAt: time)) }
    }
}
