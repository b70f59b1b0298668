import Glibc
package import KVDiskLog
package import KVOperations

/// The source of a restore or an export: backups or data directories that a first pass has checked for damage.
package struct SurveyedArchive: Sendable {
    private var archive: RecordArchive
    let survey: RecordArchive.Survey

    /// - Parameter warn: is told of each damage that `allowsDamage` accepts, now or while the records are read.
    /// - Throws: if a directory cannot be read, or is damaged without `allowsDamage`.
    package init(
        _ directories: [String],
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
            if let newest = BackupSeries.names(in: directory).last {
                throw CommandFailure("\(directory) holds a series of backups: name one, such as \(directory)/\(newest)")
            }
        }
        archive = try RecordArchive(directories, selecting: selection)
        if allowsDamage { archive.onDamage = warn }
        survey = try archive.read()
        if let fault = survey.faults.first, !allowsDamage {
            throw CommandFailure("\(fault); add --allow-damage to use what is left")
        }
        for fault in survey.faults { warn(fault) }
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

    /// Starts reading the selected records in the background.
    /// - Parameter warns: whether to warn of damage. A pass that another one follows need not.
    func batches(warns: Bool = true) -> RecordArchive.Batches {
        var archive = archive
        if !warns { archive.onDamage = nil }
        return archive.batches(survey)
    }
}

extension String {
    /// Whether a colon comes before the first slash, as in `s3://bucket` or `host:folder`. That is the rule of rsync.
    package var isRemotePath: Bool { prefix { $0 != "/" }.contains(":") }
}
