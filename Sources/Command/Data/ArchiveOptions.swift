import ArgumentParser
import KVBackup
import KVCore
import KVOperations
import KVWire

/// The arguments with which `restore` and `export` name their directories, and select keys from them.
struct ArchiveOptions: ParsableArguments {
    @Argument(help: "The backup directories or data directories to read.", completion: .directory)
    var directories: [String]

    @Option(
        name: .customLong("prefix"),
        help: ArgumentHelp("Include only keys with this prefix. May be repeated.", valueName: "prefix")
    )
    var prefixes: [String] = []

    @Option(
        name: .customLong("database"),
        help: ArgumentHelp(
            "Include only this Redis database. --prefix then applies to the keys in the database. May be repeated.",
            valueName: "number"
        )
    )
    var databases: [Int] = []

    @Option(
        help: ArgumentHelp(
            """
            For point-in-time recovery from a series of backups, use the last state before this time, such as \
            2027-03-01T14:02:00Z.
            """,
            valueName: "time"
        )
    )
    var at: String?

    @Flag(help: "Use the readable data of a damaged directory, an unfinished backup, or a series with a gap.")
    var allowDamage = false

    var time: CalendarTime? { at.flatMap { CalendarTime(parsing: $0) } }
    var selection: KeySelection { KeySelection(prefixes: prefixes.map(RawArgument.bytes), inDatabases: databases) }

    func validate() throws {
        if let at, time == nil {
            let cause = CalendarTime(parsing: at + "Z") == nil ? "is not a valid date and time" : "has no time zone"
            throw ValidationError(
                "--at \(at.quotedForShell) \(cause); write 2027-03-01T14:02:00Z, 2027-03-01T15:02:00+01:00 or "
                    + "'2027-03-01 14:02 UTC'"
            )
        }
        if prefixes.contains("") { throw ValidationError("The prefix is empty; for all keys, leave out --prefix") }
        guard databases.allSatisfy((0..<RedisPartition.databaseCount).contains) else {
            throw ValidationError("--database must be a number from 0 to 15")
        }
    }

    /// Opens and surveys the directories, and notes the date and the cluster of each backup on standard error.
    /// - Throws: if a directory is damaged without `--allow-damage`, or the options select no key.
    func open() throws(CommandFailure) -> SurveyedArchive {
        let archive = try survey()
        try requireMatch(in: archive)
        return archive
    }

    /// Like `open()`, but accepts a selection without keys.
    func survey() throws(CommandFailure) -> SurveyedArchive {
        let archive = try SurveyedArchive(directories, at: time, selecting: selection, allowsDamage: allowDamage) {
            StandardStream.note("warning: \($0)")
        }
        for (path, label) in archive.backups { StandardStream.note("\(path): \(label)") }
        if let reach = archive.reach {
            StandardStream.note("the backup contains every write that was acknowledged before \(reach.text)")
        }
        return archive
    }

    /// Throws if `--prefix` and `--database` select no key of the archive.
    func requireMatch(in archive: SurveyedArchive) throws(CommandFailure) {
        if !prefixes.isEmpty || !databases.isEmpty, !archive.hasSelectedKeys {
            let advice = databases.isEmpty ? "--prefix; for Redis keys, add --database" : "--database and --prefix"
            throw CommandFailure("no key matches: check \(advice)", exitCode: 1)
        }
    }
}
