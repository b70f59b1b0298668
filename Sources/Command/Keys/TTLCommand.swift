import ArgumentParser
import KVOperations
import ShardKV

struct TTLCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "ttl",
        abstract: "Print a key's remaining TTL.",
        discussion: """
            Prints a duration such as 9m59s, or none. A TTL of one second or more is rounded down to whole seconds. \
            For the exact TTL, use shardkv get --show-ttl. If the key does not exist, the command prints nothing and \
            exits with code 1.

            EXAMPLES
              shardkv ttl session:17
            """
    )

    @Argument(help: "The key.")
    var key: String

    @OptionGroup var json: JSONOption

    @OptionGroup var database: DatabaseOption

    @OptionGroup var options: ClientOptions

    func run() async throws {
        let ttl = try await options.withAccess(in: database) { try await $0.ttl(of: RawArgument.bytes(of: key)) }
        let document = KeyDocument(key: RawArgument.bytes(of: key), ttl: ttl?.duration, found: ttl != nil)
        try json.print(document, or: ttl.map { "\($0.roundedDescription)\n" } ?? "")
        if ttl == nil { throw CommandFailure.notFound }
    }
}
