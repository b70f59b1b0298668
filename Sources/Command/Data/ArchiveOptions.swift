import ArgumentParser
import Glibc
import KVWire

/// The arguments with which `restore` and `export` name their directories, and select keys from them.
struct ArchiveOptions: ParsableArguments {
    @Argument(help: "The directories.", completion: .directory)
    var directories: [String]

    @Option(
        name: .customLong("prefix"),
        help: ArgumentHelp("Only keys that begin with this. May be repeated.", valueName: "prefix")
    )
    var prefixes: [String] = []

    @Option(
        name: .customLong("database"),
        help: ArgumentHelp(
            "Only this Redis database; --prefix then applies to its keys. May be repeated.",
            valueName: "number"
        )
    )
    var databases: [Int] = []

    @Flag(help: "Use what is left of a damaged directory, or of a backup that was not finished.")
    var allowDamage = false

    func validate() throws {
        if prefixes.contains("") { throw ValidationError("The prefix is empty; for all keys, leave out --prefix") }
        guard databases.allSatisfy((0..<RedisPartition.databaseCount).contains) else {
            throw ValidationError("--database must be a number from 0 to 15")
        }
    }

    private var selection: KeySelection {
        let names = prefixes.map(RawArgument.bytes)
        if databases.isEmpty { return KeySelection(prefixes: names) }
        return KeySelection(
            prefixes: databases.flatMap { database in
                (names.isEmpty ? [[]] : names).map { UserKey(database: database, name: $0).qualifiedName }
            }
        )
    }

    /// Opens and surveys the directories, and notes the date and the cluster of each backup on standard error.
    /// - Throws: if a directory is damaged without `--allow-damage`, or the options select no key.
    func open() throws(CommandFailure) -> (archive: RecordArchive, survey: RecordArchive.Survey) {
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
        var archive = try RecordArchive(directories, selecting: selection)
        archive.allowsDamage = allowDamage
        let survey = try archive.read()
        if let fault = survey.faults.first, !allowDamage {
            throw CommandFailure("\(fault); add --allow-damage to use what is left")
        }
        for fault in survey.faults { StandardStream.note("warning: \(fault)") }
        for (path, label) in survey.backups { StandardStream.note("\(path): \(label)") }
        if !selection.isEverything, survey.selectedDatabases.isEmpty {
            let advice = databases.isEmpty ? "--prefix; for Redis keys, add --database" : "--database and --prefix"
            throw CommandFailure("no key matches: check \(advice)", exitCode: 1)
        }
        return (archive, survey)
    }
}

extension String {
    /// Whether a colon comes before the first slash, as in `s3://bucket` or `host:folder`. That is the rule of rsync.
    var isRemotePath: Bool { prefix { $0 != "/" }.contains(":") }
}
