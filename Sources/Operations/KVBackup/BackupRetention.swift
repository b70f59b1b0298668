import KVDiskLog
import KVOperations
import Synchronization

/// Decides which backups of one cluster are deleted from a series (rule A4 of docs/internals/change-capture.md).
///
/// A *chain* is a full backup with the incremental backups up to the next full one. It is deleted only after a newer
/// full backup has been verified. A doubtful backup displaces only doubtful ones. Sizes are in bytes, and times are in
/// milliseconds since 1970.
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

    /// The space that would be available if only the newest good chain and the newest chain remained.
    var obtainableBytes: Int {
        let entries = entries
        let lastGood = entries.last { !$0.isDoubtful }
        let kept = [lastGood?.name, entries.last?.name]
        let fullBytes = entries.filter { !kept.contains($0.name) }.reduce(0) { $0 + BackupVolume.bytes(at: $1.path) }
        let otherBytes = incrementalBytes { time in
            entries.last { $0.time <= time }.map { !kept.contains($0.name) } ?? false
        }
        return volume.availableBytes + fullBytes + otherBytes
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

    /// Deletes the oldest chains until so many bytes are available.
    /// - Returns: false if that would take a chain that must stay.
    /// - Throws: if a backup cannot be deleted.
    func makeRoom(for bytes: Int) throws(CommandFailure) -> Bool {
        if volume.availableBytes >= bytes { return true }
        return try hasPruned.withLock { hasPruned throws(CommandFailure) in
            deleteOrphans()
            for entry in entries where volume.availableBytes < bytes && isReplaced(entry) {
                try delete(entry, withIncrementals: true)
                hasPruned = true
                log("deleted \(entry.name) for lack of space, which shortens the recovery window")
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
                for old in kind == .doubtful ? rivals : older where old.name < oldestKept && isReplaced(old) {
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

    /// The order lets a later run finish an interrupted deletion: no incremental backup becomes part of an older chain.
    /// - Parameter withIncrementals: whether to delete the chain's incremental backups even if an older chain stays.
    private func delete(_ entry: BackupSeries.Entry, withIncrementals: Bool) throws(CommandFailure) {
        let entries = entries
        if withIncrementals, let older = entries.last(where: { $0.name < entry.name }), let label = entry.label,
            let next = entries.lazy.filter({ $0.name > entry.name }).compactMap(\.label).first
        {
            let start = label.takenAt.milliseconds - 1
            // A loss may have happened during this backup, so the older chain keeps the files up to the one after it.
            let end = incrementals.times.first { $0 > (label.endedAt ?? label.takenAt).milliseconds } ?? .max
            let olderStart = older.label?.takenAt.milliseconds ?? older.time
            let needed = incrementals.unbrokenTimes(of: cluster, from: olderStart, through: end)
            deleteIncrementals { $0 > max(needed.last ?? 0, start) && $0 < next.takenAt.milliseconds }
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
