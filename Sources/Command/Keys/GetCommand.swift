import ArgumentParser
import KVOperations
import ShardKV

struct GetCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "get",
        abstract: "Print a key's value.",
        discussion: """
            Writes the exact bytes of the value to a file or pipe, and adds a newline only on a terminal. If the key \
            does not exist, the command prints nothing and exits with code 1.

            A Redis hash, set, list or sorted set is printed with one item per line.

            EXAMPLES
              shardkv get greeting
              shardkv get cart:17 --database 1
              shardkv get picture > picture.png
              shardkv get greeting --node n2
              shardkv get greeting --show-ttl --show-version
              shardkv get session:17 --touch 30m --slack 3m
            """
    )

    @Argument(help: "The key.")
    var key: String

    @Flag(help: "Also print the remaining TTL on standard error, as 'ttl 1500ms' or 'ttl none'.")
    var showTtl = false

    @Flag(help: "Also print the version on standard error, as 'version …'. See shardkv set --if-version.")
    var showVersion = false

    @Flag(help: "Accept a replica's local value, which may be stale.")
    var stale = false

    @Flag(help: "Print a Redis collection as its stored bytes.")
    var raw = false

    @Option(help: ArgumentHelp("Also set a new TTL, such as 250ms, 60s, 7d or none.", valueName: "ttl"))
    var touch: TTLArgument?

    @OptionGroup var slack: SlackOption

    @OptionGroup var json: JSONOption

    @OptionGroup var database: DatabaseOption

    @OptionGroup var options: ClientOptions

    func validate() throws {
        if touch != nil, stale { throw ValidationError("Give either --touch or --stale") }
        guard slack.duration != .zero else { return }
        if touch == nil { throw ValidationError("--slack needs --touch") }
        if showTtl || json.isOn {
            throw ValidationError("A read with --slack does not report the TTL: leave out --show-ttl and --json")
        }
    }

    func run() async throws {
        let key = RawArgument.bytes(of: key)
        let output = try await options.withAccess(in: database, staleAllowed: stale) { access -> [UInt8]? in
            guard let value = try await value(of: key, access) else { return nil }
            if raw || json.isOn { return value }
            let record = try await access.record(of: key)
            return try await CollectionText.lines(
                key: record,
                value: value,
                access.client,
                timeout: options.timeouts.read
            )
                ?? value
        }
        guard let output else { throw CommandFailure.notFound }
        if !json.isOn { try StandardStream.output.writeValue(output) }
    }

    /// Reads the value, and prints what the options ask for beside it.
    private func value(of key: [UInt8], _ access: KeyValueAccess) async throws -> [UInt8]? {
        guard json.isOn || showTtl || showVersion || touch != nil else { return try await access.get(key) }
        let entry = try await entry(of: key, access)
        if let entry, showVersion { StandardStream.note("version \(entry.version)") }
        if let entry, showTtl { StandardStream.note("ttl \(TTLArgument(entry.ttl))") }
        let isFound = entry != nil
        try json.print(
            KeyDocument(key: key, value: entry?.value, version: entry?.version, ttl: entry?.ttl, found: isFound)
        )
        return entry?.value
    }

    private func entry(of key: [UInt8], _ access: KeyValueAccess) async throws(ShardKVError) -> Entry? {
        guard let touch else { return try await access.getEntry(key) }
        let operation = KeyOperation.touch(key, ttl: touch.duration, slack: slack.duration, returnsValue: true)
        let result = try await access.perform(operation)
        return result.value.map { Entry(value: $0, ttl: touch.duration, version: result.version ?? 0) }
    }
}
