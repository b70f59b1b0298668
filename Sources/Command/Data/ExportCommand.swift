import ArgumentParser
import KVBackup
import KVRedisImport
import KVTLS

struct ExportCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "export",
        abstract: "Print the keys of a backup, or write them to a Redis server.",
        discussion: """
            The command does not need a running cluster. It reads the same directories as shardkv restore. It skips \
            values that have expired according to this host's clock, and preserves the expiry times of all other \
            values.

            With --to, the command writes to a Redis server or Redis Cluster, and rejects a target that contains old \
            keys. Writes made after the backup are not exported, so stop all writers first. See the rollback procedure \
            in docs/guides/migrate-from-redis.md.

            EXAMPLES
              shardkv export /backups/monday --prefix session: >sessions.jsonl
              shardkv export /backups --at 2027-03-01T14:02:00Z --database 0
              shardkv export /backups/monday --to redis://old-host:6379
            """
    )

    enum Format: String, CaseIterable, ExpressibleByArgument {
        case json, redis
    }

    @OptionGroup var source: ArchiveOptions

    @Option(help: "The output format: one JSON object per line, or commands for redis-cli --pipe. (default: json)")
    var format: Format?

    @Option(help: ArgumentHelp("The Redis database to export native keys to.", valueName: "number"))
    var nativeDatabase = 0

    @Option(
        help: ArgumentHelp(
            """
            Write to this Redis server, or to the Redis Cluster that it belongs to. Use \
            redis://[USER:@]HOST[:PORT], or rediss://… for TLS. Set the password in REDISCLI_AUTH.
            """,
            valueName: "url"
        )
    )
    var to: String?

    @Option(
        help: ArgumentHelp(
            "Write to this database of the target. Requires --to and exactly one --database.",
            valueName: "number"
        )
    )
    var into: Int?

    @Option(
        help: ArgumentHelp(
            "The CA certificate for verifying the target. (default: the system's CAs)",
            valueName: "file"
        )
    )
    var targetCa: String?

    @Option(help: ArgumentHelp("The client certificate, if the target requires one.", valueName: "file"))
    var targetCertificate: String?

    @Option(help: ArgumentHelp("The private key of --target-certificate.", valueName: "file"))
    var targetKey: String?

    func validate() throws {
        if nativeDatabase < 0 { throw ValidationError("--native-database must be 0 or more") }
        if to != nil, format == .json { throw ValidationError("Give either --to or --format json") }
        if into != nil, to == nil || source.databases.count != 1 {
            throw ValidationError("--into needs --to, and exactly one --database")
        }
        if to != nil, !source.prefixes.isEmpty, source.databases.isEmpty {
            throw ValidationError("With --to, --prefix needs --database")
        }
        if try target()?.tls == nil, targetCa ?? targetCertificate ?? targetKey != nil {
            throw ValidationError("--target-ca, --target-certificate and --target-key need --to rediss://…")
        }
    }

    private func target() throws -> SourceAddress? {
        guard let to else { return nil }
        guard var address = SourceAddress(url: to) else {
            throw ValidationError("--to must be redis://[USER:@]HOST[:PORT], or rediss://…")
        }
        address.tls?.authorities = targetCa
        address.tls?.certificate = targetCertificate
        address.tls?.key = targetKey
        address.takePasswordsFromEnvironment()
        return address
    }

    func run() async throws {
        let isRedis = format == .redis || to != nil
        let export = Export(try source.open(), as: isRedis ? .redis(nativeDatabase: nativeDatabase) : .json)
        let counts: (exported: Int, expired: Int)
        if let address = try target() {
            let prefixes = source.prefixes.map(RawArgument.bytes)
            let upload = RedisUpload(to: address, databases: source.databases, prefixes: prefixes, into: into)
            counts = try await upload.run(export)
        } else {
            try StandardStream.output.makePrivate()
            counts = try await export.run { try StandardStream.output.write($0) }
        }
        let leftOut = counts.expired > 0 ? ", \(counts.expired) left out: they have expired" : ""
        StandardStream.note("\(counts.exported) keys exported\(leftOut)")
    }
}
