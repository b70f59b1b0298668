import ArgumentParser
import KVBackup
import KVOperations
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

    /// Opens and surveys the directories, and notes the date and the cluster of each backup on standard error.
    /// - Throws: if a directory is damaged without `--allow-damage`, or the options select no key.
    func open() throws(CommandFailure) -> SurveyedArchive {
        let selection = KeySelection(prefixes: prefixes.map(RawArgument.bytes), inDatabases: databases)
        let archive = try SurveyedArchive(directories, selecting: selection, allowsDamage: allowDamage) {
            StandardStream.note("warning: \($0)")
        }
        for (path, label) in archive.backups { StandardStream.note("\(path): \(label)") }
        if !selection.isEverything, !archive.hasSelectedKeys {
            let advice = databases.isEmpty ? "--prefix; for Redis keys, add --database" : "--database and --prefix"
            throw CommandFailure("no key matches: check \(advice)", exitCode: 1)
        }
        return archive
    }
}
