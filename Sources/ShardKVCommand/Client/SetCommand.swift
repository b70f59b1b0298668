import ArgumentParser
import ShardKV

struct SetCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "set",
        abstract: "Store a value under a key.",
        usage:
            """
            shardkv set <key> <value> [<ttl-ms> | --ttl <ttl>] [--if-absent | --if-version <version>] \
            [--replicate] [--durability <level>] [--shardmap <file> | --nodes <nodes>] [--timeout <timeout>] \
            [--node <node>]
            """,
        discussion: """
            The value - reads standard input to its end, whatever bytes it holds. A number after the value is its TTL in \
            milliseconds; --ttl takes one with its unit. Without a TTL, or with the TTL none, the value never expires. \
            A key or value that begins with a dash goes after --. Exit code 1 if --if-absent or --if-version did not \
            allow it.

            EXAMPLES
              shardkv set greeting hello
              shardkv set greeting hello 60000
              shardkv set greeting hello --ttl 60s
              shardkv set picture - < picture.png
              shardkv set lock me --if-absent --ttl 10s
              shardkv set -- -5 minus-five
            """
    )

    @Argument(help: "The key.")
    var key: String

    @Argument(help: "The value; - reads it from standard input.")
    var value: String

    // Parse a negative number as a TTL, not as an option, so that the error message explains it.
    @Argument(parsing: .allUnrecognized, help: ArgumentHelp("The TTL in milliseconds, or none.", valueName: "ttl-ms"))
    var ttlMilliseconds: [String] = []

    @Option(parsing: .unconditional, help: "The TTL with its unit: 250ms, 60s, 2h; or none.")
    var ttl: TimeToLive?

    @Flag(help: "Only if the key has no value.")
    var ifAbsent = false

    @Option(help: "Only if the value has this version; see get --show-version.")
    var ifVersion: Entry.Version?

    @Flag(help: "Print the new version, as a line on standard error: 'version …'.")
    var showVersion = false

    @Flag(help: "Send the Set to all replicas at once. That saves a round trip, and helps only between zones.")
    var replicate = false

    @OptionGroup var durability: DurabilityOption

    @OptionGroup var options: ClientOptions

    func validate() throws {
        if ifAbsent, ifVersion != nil { throw ValidationError("Give either --if-absent or --if-version") }
        if replicate, !isPlain || durability.level == .durable || options.node != nil {
            throw ValidationError(
                "--replicate does not go with a condition, --show-version, --durability durable or --node"
            )
        }
        for word in ttlMilliseconds where word.hasPrefix("-") && Int64(word) == nil {
            throw UsageAdvice.unknownOption(word, of: Self.self)
        }
        guard ttlMilliseconds.count <= 1 else {
            throw ValidationError("Unexpected argument '\(ttlMilliseconds[1])'; quote a value that has spaces")
        }
        if let word = ttlMilliseconds.first {
            guard TimeToLive(milliseconds: word) != nil else {
                throw ValidationError(
                    "The TTL '\(word)' is not a whole number of milliseconds; quote a value that has spaces"
                )
            }
            guard ttl == nil else { throw ValidationError("Give the TTL once: as a number or with --ttl") }
        }
    }

    /// It has no condition, and asks for no version.
    private var isPlain: Bool { !ifAbsent && ifVersion == nil && !showVersion }

    func run() async throws {
        let value = value == "-" ? try StandardStream.readInput() : RawArgument.bytes(of: value)
        let ttl = ttl ?? ttlMilliseconds.first.flatMap(TimeToLive.init(milliseconds:))
        let configure = { (configuration: inout ShardKVClient.Configuration) in
            durability.apply(to: &configuration)
            configuration.replicatesSets = replicate
        }
        try await options.withClient(configure) { client throws(CommandFailure) in
            let version: Entry.Version?
            do throws(ShardKVError) {
                let condition = ifVersion.map { WriteOptions.Condition.version($0) } ?? (ifAbsent ? .absent : .none)
                let access = KeyValueAccess(client, options)
                let key = RawArgument.bytes(of: key)
                // The client replicates only once it knows the shard's view.
                if replicate { _ = try await client.explain(key, timeout: options.plainTimeout) }
                if isPlain { return try await access.set(key, value, ttl: ttl?.duration) }
                version = try await access.set(key, value, ttl: ttl?.duration, if: condition)
            } catch { throw CommandFailure(error) }
            guard let version else { throw .conditionFailed }
            if showVersion { StandardStream.note("version \(version)") }
        }
    }
}

extension CommandFailure {
    /// The key's current state does not allow the write.
    static let conditionFailed = CommandFailure("nothing has changed: the condition does not hold", exitCode: 1)
}
