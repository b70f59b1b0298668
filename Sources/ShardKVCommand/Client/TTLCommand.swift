import ArgumentParser
import ShardKV

struct TTLCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "ttl",
        abstract: "Print what is left of a key's TTL.",
        discussion: """
            It prints a duration such as 9m59s, or none. From a second on it rounds down to seconds; get --show-ttl \
            is exact. Exit code 1, and no output, if the key has no value.

            EXAMPLES
              shardkv ttl session:17
            """
    )

    @Argument(help: "The key.")
    var key: String

    @OptionGroup var json: JSONOption

    @OptionGroup var options: ClientOptions

    func run() async throws {
        let ttl = try await options.withAccess { try await $0.ttl(of: RawArgument.bytes(of: key)) }
        let document = KeyDocument(key: RawArgument.bytes(of: key), ttl: ttl?.duration, found: ttl != nil)
        try json.print(document, or: ttl.map { "\($0.roundedDescription)\n" } ?? "")
        if ttl == nil { throw CommandFailure.notFound }
    }
}
