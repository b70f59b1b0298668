import Glibc
import KVCore
package import KVDiskLog
import KVMetadata
package import KVOperations
import KVShardMap

/// The source of a restore or an export: backups or data directories that a first pass has checked for damage.
package struct SurveyedArchive: Sendable {
    private var archive: RecordArchive
    let survey: RecordArchive.Survey
    /// For a series: the time before which the archive has every acknowledged write.
    package private(set) var reach: CalendarTime?
    private var isDamaged = false

    /// - Parameter time: the time to which a series of backups is restored, or nil for its newest state.
    /// - Parameter warn: is told of each damage that `allowsDamage` accepts, now or while the records are read.
    /// - Throws: if a directory cannot be read, or is damaged without `allowsDamage`.
    package init(
        _ directories: [String],
        at time: CalendarTime?,
        selecting selection: KeySelection,
        allowsDamage: Bool,
        warn: @escaping @Sendable (String) -> Void
    ) throws(CommandFailure) {
        for directory in directories {
            if directory.isRemotePath, access(directory, F_OK) != 0 {
                throw CommandFailure(
                    "\(directory) is not a directory: download the backup first, such as with rclone copy"
                )
            }
        }
        var faults: [String] = []
        var alternative = ""
        if let series = directories.first(where: { !BackupSeries.entries(in: $0).isEmpty }) {
            guard directories.count == 1 else {
                throw CommandFailure(
                    "\(series) holds a series of backups, and cannot be combined with other directories"
                )
            }
            let point = try RestorePoint(in: series, at: time)
            archive = try RecordArchive([point.entry.path], selecting: selection)
            archive.incrementals = (point.chain, point.incrementals)
            reach = CalendarTime(milliseconds: point.chain.reach)
            faults = point.faults
            alternative = ", or use \(point.latestUsableOption), the latest time before the damage"
            point.warnings.forEach(warn)
        } else {
            guard time == nil else {
                throw CommandFailure(
                    "--at needs the folder of shardkv backup --follow, and that folder must contain a full backup"
                )
            }
            archive = try RecordArchive(directories, selecting: selection)
        }
        if allowsDamage { archive.onDamage = warn }
        survey = try archive.read()
        if archive.incrementals == nil {
            for (path, label) in survey.backups where label.isDoubtful {
                warn("\(path) may lack acknowledged writes, because it was taken after a loss or with --stale")
            }
        }
        if !survey.unorderedPaths.isEmpty {
            warn(
                "no position orders the copies in \(survey.unorderedPaths.listed), so their records are merged by key, "
                    + "and deleted keys may come back"
            )
        }
        faults += survey.faults
        if let fault = faults.first, !allowsDamage {
            throw CommandFailure("\(fault); add --allow-damage to use what is left\(alternative)")
        }
        faults.forEach(warn)
        isDamaged = !faults.isEmpty
    }

    /// Opens a small backup, whose records are read in the caller's thread.
    /// - Throws: if it is damaged.
    package init(_ disk: any Disk, selecting selection: KeySelection) throws(CommandFailure) {
        archive = RecordArchive(disk, selecting: selection)
        survey = try archive.read()
        if let fault = survey.faults.first { throw CommandFailure(fault) }
    }

    /// The directories that are backups with a date.
    package var backups: [(path: String, label: BackupLabel)] { survey.backups }

    /// Whether the directories have, or once had, a key that is selected.
    package var hasSelectedKeys: Bool { !survey.selectedDatabases.isEmpty }

    var selection: KeySelection { archive.selection }
    var allowsDamage: Bool { archive.onDamage != nil }

    /// For a single backup or a series: the version at which it has each shard, from shard 1 on. Otherwise it is empty.
    var positions: [Version] {
        guard survey.directories.count == 1 else { return [] }
        return archive.incrementals?.chain.shards.map(\.position) ?? backups.first?.label.positions ?? []
    }

    /// Returns the `positions` if the archive is known to have every key that existed at them, and otherwise nil.
    func completePositions(for routing: KeyRouting) -> [Version]? {
        guard !isDamaged, positions.count == routing.shardCount, survey.directories.first?.routing == routing,
            let (path, label) = backups.first, !label.isDoubtful, !path.hasSuffix(BackupSeries.Kind.doubtful.rawValue)
        else { return nil }
        return positions
    }

    /// Starts reading the selected keys and tombstones in the background, without their values.
    func keys() -> RecordBatches { archive.batches(survey, keysOnly: true) }

    /// Starts reading the selected records in the background.
    /// - Parameter warns: whether to warn of damage. A pass that another one follows need not.
    func batches(warns: Bool = true) -> RecordBatches {
        var archive = archive
        if !warns { archive.onDamage = nil }
        return archive.batches(survey)
    }
}

extension String {
    /// Whether a colon comes before the first slash, as in `s3://bucket` or `host:folder`. That is the rule of rsync.
    package var isRemotePath: Bool { prefix { $0 != "/" }.contains(":") }
}
