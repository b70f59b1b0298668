import ArgumentParser
import KVOperations
import KVStatus
import ShardKV

struct KeysCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "keys",
        abstract: "List the keys of the cluster, or those with a prefix.",
        discussion: """
            Prints one key per line, unordered, and quoted where shardkv shell would need it. A key that exists \
            throughout the scan appears at least once; after a failover or a shard move it may appear again.

            EXAMPLES
              shardkv keys session: | wc -l
              shardkv keys --sizes | sort -rn | head     # the largest values
            """
    )

    private static let bufferBytes = 16 << 10

    @Argument(help: "Only the keys that begin with this. It is not a pattern: * has no special meaning.")
    var prefix: String?

    @Option(name: .customLong("prefix"), help: ArgumentHelp("The same as <prefix>.", valueName: "prefix"))
    var prefixOption: String?

    @Flag(help: "Print the size of each value in bytes, and a tab, before its key.")
    var sizes = false

    @OptionGroup var json: JSONOption

    @OptionGroup var database: DatabaseOption

    @OptionGroup var options: ClientOptions

    func validate() throws {
        if prefix != nil, prefixOption != nil { throw ValidationError("Give either <prefix> or --prefix") }
    }

    func run() async throws {
        let wanted = prefix ?? prefixOption ?? ""
        try await options.withAccess(in: database) { access in
            var lines = [UInt8]()
            var isEmpty = true
            for try await item in try access.keys(withPrefix: RawArgument.bytes(of: wanted)) {
                isEmpty = false
                if json.isOn {
                    lines += KeyDocument(key: item.key, valueBytes: item.valueBytes).jsonLine
                } else {
                    if sizes { lines += "\(item.valueBytes)\t".utf8 }
                    lines += Quoting.reply(item.key) + [UInt8(ascii: "\n")]
                }
                guard lines.count >= Self.bufferBytes else { continue }
                try StandardStream.output.write(lines)
                lines = []
            }
            try StandardStream.output.write(lines)
            if isEmpty, wanted.last == "*" { StandardStream.note("a prefix is not a pattern: leave out the *") }
        }
    }
}
