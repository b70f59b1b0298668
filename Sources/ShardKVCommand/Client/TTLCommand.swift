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

    @OptionGroup var options: ClientOptions

    func run() async throws {
        let ttl = try await options.withAccess { try await $0.ttl(of: RawArgument.bytes(of: key)) }
        guard let ttl else { throw CommandFailure.notFound }
        try StandardStream.output.write("\(ttl.roundedDescription)\n")
    }
}
