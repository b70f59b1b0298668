import ArgumentParser
import KVOperations
import ShardKV

struct SetCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "set",
        abstract: "Store a value under a key.",
        usage: "shardkv set <key> <value> [<ttl-ms> | --ttl <ttl>] [<options>]",
        discussion: """
            Pass - as the value to read arbitrary bytes from standard input. To set a TTL, use --ttl with a unit, or \
            add a number of milliseconds after the value. If the TTL is omitted or none, the value never expires. Put \
            -- before a key or value that begins with a dash. The exit code is 1 if a condition fails.

            EXAMPLES
              shardkv set greeting hello
              shardkv set greeting hello --ttl 60s
              shardkv set picture - < picture.png
              shardkv set request:17 done --if-absent --ttl 1d
              shardkv set session:17 cart --if-present --keep-ttl
              shardkv set -- -5 minus-five
            """
    )

    @Argument(help: "The key.")
    var key: String

    @Argument(help: "The value, or - to read it from standard input.")
    var value: String

    // Parse a negative number as a TTL, not as an option, so that the error message explains it.
    @Argument(parsing: .allUnrecognized, help: ArgumentHelp("The TTL in milliseconds, or none.", valueName: "ttl-ms"))
    var ttlMilliseconds: [String] = []

    @Option(parsing: .unconditional, help: "The TTL, such as 250ms, 60s, 7d or none.")
    var ttl: TTLArgument?

    @Flag(help: "Apply only if the key does not exist.")
    var ifAbsent = false

    @OptionGroup var conditions: ConditionOptions

    @Flag(help: "Keep the current TTL if the key exists.")
    var keepTtl = false

    @Flag(help: "Print the previous value, if any, even if a condition fails.")
    var get = false

    @Flag(help: "Print the new version on standard error, as 'version …'.")
    var showVersion = false

    @OptionGroup var replicate: ReplicateOption

    @OptionGroup var json: JSONOption

    @OptionGroup var database: DatabaseOption

    @OptionGroup var options: ClientOptions

    func validate() throws {
        if ifAbsent, conditions.condition != .none {
            throw ValidationError("Give either --if-absent or another condition")
        }
        try replicate.check(options)
        for word in ttlMilliseconds where word.hasPrefix("-") && Int64(word) == nil {
            throw UsageAdvice.unknownOption(word, of: Self.self)
        }
        guard ttlMilliseconds.count <= 1 else {
            throw ValidationError("Unexpected argument '\(ttlMilliseconds[1])'; quote a value that has spaces")
        }
        if let word = ttlMilliseconds.first {
            guard TTLArgument(milliseconds: word) != nil else {
                throw ValidationError(
                    "The TTL '\(word)' is not a whole number of milliseconds; give units with --ttl, and quote a value that has spaces"
                )
            }
            guard ttl == nil else { throw ValidationError("Give the TTL once: as a number or with --ttl") }
        }
    }

    func run() async throws {
        if let word = ttlMilliseconds.first, let hint = TTLArgument.unitHint(for: word, prefix: "--ttl ") {
            StandardStream.hint(hint)
        }
        let value = value == "-" ? try StandardStream.readInput() : RawArgument.bytes(of: value)
        let ttl = ttl ?? ttlMilliseconds.first.flatMap(TTLArgument.init(milliseconds:))
        let key = RawArgument.bytes(of: key)
        let condition = ifAbsent ? .absent : conditions.condition
        var set = KeyOperation.set(key, value, ttl: ttl?.duration, keepsTTL: keepTtl, if: condition, returnsValue: get)
        set.returnsVersion = showVersion || json.isOn
        let result = try await options.withAccess(in: database, replicate.apply) { access in
            try await replicate.prepare(access, for: key, options)
            return try await access.perform(set)
        }
        try json.print(KeyDocument(set, result))
        if let old = result.value, !json.isOn { try StandardStream.output.writeValue(old) }
        if result.isRefused { throw CommandFailure.conditionFailed }
        if showVersion, let version = result.version { StandardStream.note("version \(version)") }
    }
}
