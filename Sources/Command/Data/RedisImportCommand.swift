import ArgumentParser
import Dispatch
import Glibc
import KVBackup
import KVOperations
import KVRedisImport
import KVStatus
import KVTLS
import KVWire

struct RedisImportCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "import",
        abstract: "Import data from Redis, Valkey or RDB files into empty Redis databases.",
        discussion: """
            The command checks that the cluster can store all keys, copies the keys, and then replicates changes from \
            the source. When it reports that it is ready, stop all writers. To start the cutover, type switch or send \
            SIGUSR1. The command copies the last changes, compares all values and TTLs, and exits with code 0. Only \
            then start the writers against ShardKV. RDB files need no cutover.

            The command rejects a target database that contains keys, including keys from an interrupted import. See \
            docs/guides/migrate-from-redis.md#restart-an-import.

            The source can be a standalone server, any Redis Cluster node, or a Sentinel. The command connects as a \
            normal client, and does not change the source's data or settings. To import RDB files, this host needs \
            valkey-server or redis-server, and enough memory to load the data.

            EXAMPLES
              shardkv redis import redis://old-host:6379 --dry-run
              shardkv redis import redis://old-host:6379
              REDISCLI_AUTH=secret shardkv redis import rediss://old-host:6380 --source-ca ca.pem --database 0:3
              shardkv redis import redis://sentinel:26379 --sentinel-master mymaster --prefix session:
              shardkv redis import first.rdb second.rdb third.rdb
            """
    )

    private struct Document: Encodable {
        let event: String
        let message: String
    }

    @Argument(
        help: """
            The source: redis://[USER:@]HOST[:PORT], rediss://… for TLS, or the paths of RDB files. Set the password \
            in REDISCLI_AUTH.
            """,
        completion: .file()
    )
    var source: [String]

    @Flag(help: "Only check compatibility, and exit with code 1 if there are findings. Does not need a cluster.")
    var dryRun = false

    @Option(name: .customLong("prefix"), help: "Import only keys with this prefix. May be repeated.")
    var prefixes: [String] = []

    @Option(
        help: ArgumentHelp(
            "The master to import, if the source is a Sentinel that monitors several.",
            valueName: "name"
        )
    )
    var sentinelMaster: String?

    @Option(
        name: .customLong("database"),
        help: ArgumentHelp(
            "Import only this database. Use 0:3 to import database 0 into database 3. May be repeated.",
            valueName: "number[:number]"
        )
    )
    var databases: [String] = []

    @Flag(help: "Compare all keys while the writers are running, and only changed keys during the cutover.")
    var compareFirst = false

    @Option(
        help: ArgumentHelp(
            "The CA certificate for verifying the source. (default: the system's CAs)",
            valueName: "file"
        )
    )
    var sourceCa: String?

    @Option(help: ArgumentHelp("The client certificate, if the source requires one.", valueName: "file"))
    var sourceCertificate: String?

    @Option(help: ArgumentHelp("The private key of --source-certificate.", valueName: "file"))
    var sourceKey: String?

    @Option(
        help: ArgumentHelp(
            "The program that loads RDB files. (default: valkey-server, or else redis-server)",
            valueName: "path"
        )
    )
    var serverProgram: String?

    @OptionGroup var json: JSONOption

    @OptionGroup var options: ClientOptions

    @OptionGroup var transferOptions: TransferOptions

    func validate() throws { _ = try makeImport() }

    func run() async throws {
        let redisImport = try makeImport()
        let isTerminal = StandardStream.error.isTerminal
        let request = (StandardStream.input.isTerminal ? "type switch, or run" : "run") + " kill -USR1 \(getpid())"
        let monitor = ImportMonitor { [json = json.isOn] event, message in
            let message = message.onOneLine + (event == .ready ? "; stop the writers, then \(request)" : "")
            StandardStream.error.clearLine()
            let document = Document(event: event.rawValue, message: message)
            try? StandardStream.output.write(json ? document.jsonLine : Array("\(message)\n".utf8))
        }
        let signals = Self.listenForSwitch(monitor)
        let transfer = Transfer(giveUpAfter: transferOptions.giveUpAfter)
        let display = Task {
            while (try? await Task.sleep(for: isTerminal ? .seconds(1) : .seconds(5))) != nil {
                // The lag is that of the last finished round, so it says nothing while the cluster fails.
                let line = (transfer.progress.failure.map { "waiting: \($0)" } ?? monitor.progress).onOneLine
                StandardStream.error.clearLine()
                try? StandardStream.error.write(isTerminal ? line.prefix(70) + " " : line + "\n")
            }
        }
        defer {
            display.cancel()
            signals.cancel()
            StandardStream.error.clearLine()
        }
        if dryRun {
            guard try await redisImport.dryRun(monitor) else { throw CommandFailure("", exitCode: 1) }
            return
        }
        try await options.withSession { session throws(CommandFailure) in
            try await redisImport.run(into: session, transfer, monitor)
        }
    }

    private static func listenForSwitch(_ monitor: ImportMonitor) -> any DispatchSourceSignal {
        signal(SIGUSR1, SIG_IGN)
        let signals = DispatchSource.makeSignalSource(signal: SIGUSR1, queue: .global())
        signals.setEventHandler { monitor.requestSwitch() }
        signals.resume()
        guard StandardStream.input.isTerminal else { return signals }
        // In the background, reading the terminal then fails, instead of stopping the import.
        signal(SIGTTIN, SIG_IGN)
        DispatchQueue.global().async {
            var line = [UInt8](repeating: 0, count: 256)
            while case let count = read(STDIN_FILENO, &line, line.count), count != 0 {
                if count < 0 {
                    sleep(1)
                } else if line[..<count].elementsEqual("switch\n".utf8) {
                    monitor.requestSwitch()
                }
            }
        }
        return signals
    }

    private func makeImport() throws -> RedisImport {
        var mapping: [Int: Int] = [:]
        for choice in databases {
            let numbers = choice.split(separator: ":", omittingEmptySubsequences: false).map { Int($0) ?? -1 }
            guard numbers.count <= 2, numbers[0] >= 0, let target = numbers.last,
                (0..<RedisPartition.databaseCount).contains(target)
            else { throw ValidationError("--database must be N or N:M, and the cluster's database from 0 to 15") }
            guard !mapping.values.contains(target), mapping.updateValue(target, forKey: numbers[0]) == nil else {
                throw ValidationError("--database \(choice) names a database for the second time")
            }
        }
        return RedisImport(
            try parseSource(),
            choice: RedisImport.Choice(databases: mapping, prefixes: prefixes.map { Array($0.utf8) }),
            comparesFirst: compareFirst
        )
    }

    private func parseSource() throws -> RedisImport.Source {
        let hasURL = source.contains { $0.contains("://") }
        if hasURL, source.count > 1 {
            throw ValidationError(
                "Give either one URL or only dump files. The import discovers the other nodes of a Redis Cluster "
                    + "automatically"
            )
        }
        if !hasURL, sentinelMaster != nil { throw ValidationError("--sentinel-master needs a sentinel's URL") }
        var address = source.first.flatMap(SourceAddress.init(url:))
        if address == nil, hasURL {
            throw ValidationError(
                "The source must be redis://[USER:@]HOST[:PORT], or rediss://…; choose databases with "
                    + "--database"
            )
        }
        if address?.tls == nil, sourceCa ?? sourceCertificate ?? sourceKey != nil {
            throw ValidationError("--source-ca, --source-certificate and --source-key need a source with rediss://")
        }
        address?.tls?.authorities = sourceCa
        address?.tls?.certificate = sourceCertificate
        address?.tls?.key = sourceKey
        address?.takePasswordsFromEnvironment()
        return address.map { .server($0, sentinelMaster: sentinelMaster) }
            ?? .dumps(paths: source, serverProgram: serverProgram)
    }
}
