import ArgumentParser
import KVBackup

struct ExportCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "export",
        abstract: "Print the keys of a backup as JSON lines, or as commands for Redis.",
        discussion: """
            Needs no cluster. It reads the same directories as shardkv restore, and leaves out values that have \
            expired by this host's clock. The others keep their expiry times.

            EXAMPLES
              shardkv export /backups/monday --prefix session: >sessions.jsonl
              shardkv export /backups --at 2027-03-01T14:02:00Z --database 0
              shardkv export /backups/monday --format redis | redis-cli --pipe
            """
    )

    enum Format: String, CaseIterable, ExpressibleByArgument {
        case json, redis
    }

    @OptionGroup var source: ArchiveOptions

    @Option(help: "One JSON object a line, or commands for redis-cli --pipe.")
    var format = Format.json

    @Option(help: ArgumentHelp("With --format redis: the database that gets the native keys.", valueName: "number"))
    var nativeDatabase = 0

    func validate() throws {
        if nativeDatabase < 0 { throw ValidationError("--native-database must be 0 or more") }
    }

    func run() async throws {
        let export = Export(try source.open(), as: format == .json ? .json : .redis(nativeDatabase: nativeDatabase))
        let counts = try await export.run { try StandardStream.output.write($0) }
        let leftOut = counts.expired > 0 ? ", \(counts.expired) left out: they have expired" : ""
        StandardStream.note("\(counts.exported) keys exported\(leftOut)")
    }
}
