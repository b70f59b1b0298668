import ArgumentParser
import KVOperations
import ShardKV

struct IncrementCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "incr",
        abstract: "Increment a counter, and print the new value.",
        usage: "shardkv incr <key> [<amount>] [--ttl <ttl>] [--limit <limit>] [<options>]",
        discussion: """
            Counters are stored as text, and a missing key counts as 0. Increments are atomic. If the result would \
            exceed the limit, the command prints no value and exits with code 1.

            EXAMPLES
              shardkv incr visits
              shardkv incr stock -3
              shardkv incr calls:eve --ttl 60s --limit 100     # the minute begins with the first call
            """
    )

    @Argument(help: "The key.")
    var key: String

    // Parse a negative number as a value, not as an option.
    @Argument(parsing: .allUnrecognized, help: ArgumentHelp("The amount to add. (default: 1)", valueName: "amount"))
    var amounts: [String] = []

    @Option(
        parsing: .unconditional,
        help: "The TTL of a new counter, such as 250ms, 60s or 7d. An existing counter keeps its TTL."
    )
    var ttl: Duration?

    @Option(parsing: .unconditional, help: "The maximum result, or the minimum result if the amount is negative.")
    var limit: Int64?

    @OptionGroup var json: JSONOption

    @OptionGroup var database: DatabaseOption

    @OptionGroup var options: ClientOptions

    func validate() throws {
        let words = words
        for word in words where word.hasPrefix("-") && Int64(word) == nil {
            throw UsageAdvice.unknownOption(word, of: Self.self)
        }
        guard words.count <= 1 else { throw ValidationError("Unexpected argument '\(words[1])'") }
        if amount == nil { throw ValidationError("The amount '\(words[0])' is not a whole number of 64 bits") }
    }

    /// The arguments without the terminator `--`, which other commands need before a negative number.
    private var words: [String] { amounts.filter { $0 != "--" } }

    /// The amount to add, or nil if the argument is not an integer.
    var amount: Int64? { words.isEmpty ? 1 : Int64(words[0]) }

    func run() async throws {
        let increment = KeyOperation.increment(RawArgument.bytes(of: key), by: amount!, limit: limit, ttl: ttl)
        let result = try await options.withAccess(in: database) { try await $0.perform(increment) }
        try json.print(KeyDocument(increment, result), or: result.isRefused ? "" : "\(result.counter)\n")
        if result.isRefused, let limit {
            let end = result.ttl.map { "; it expires in \($0.shortDescription)" } ?? ""
            throw CommandFailure(
                "nothing has changed: the counter is \(result.counter) (limit \(limit))\(end)",
                exitCode: 1
            )
        }
    }
}
