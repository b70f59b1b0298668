import ArgumentParser
import ShardKV

struct GetCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "get",
        abstract: "Print a key's value.",
        discussion: """
            Exactly the value's bytes go to a file or a pipe; on a terminal the value ends its line. Exit code 1, and no \
            output, if the key has no value.

            EXAMPLES
              shardkv get greeting
              shardkv get picture > picture.png
              shardkv get greeting --node n2
              shardkv get greeting --show-ttl --show-version
            """
    )

    @Argument(help: "The key.")
    var key: String

    @Flag(help: "Also print what is left of the TTL, as a line on standard error: 'ttl 1500ms' or 'ttl none'.")
    var showTtl = false

    @Flag(help: "Also print the version, as a line on standard error: 'version …'; see set --if-version.")
    var showVersion = false

    @Flag(help: "Accept a replica's own record, even if it is out of date.")
    var stale = false

    @OptionGroup var options: ClientOptions

    func run() async throws {
        let key = RawArgument.bytes(of: key)
        try await options.withClient { client throws(CommandFailure) in
            let access = KeyValueAccess(client, options, staleAllowed: stale)
            let found: [UInt8]?
            do throws(ShardKVError) {
                if showTtl || showVersion {
                    let entry = try await access.getEntry(key)
                    if let entry, showVersion { StandardStream.note("version \(entry.version)") }
                    if let entry, showTtl { StandardStream.note("ttl \(TimeToLive(entry.ttl))") }
                    found = entry?.value
                } else {
                    found = try await access.get(key)
                }
            } catch { throw CommandFailure(error) }
            guard let found else { throw .notFound }
            let newline = UInt8(ascii: "\n")
            let endsLine = StandardStream.output.isTerminal && found.last != newline
            try StandardStream.output.write(found + (endsLine ? [newline] : []))
        }
    }
}
