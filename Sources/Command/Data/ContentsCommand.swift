import ArgumentParser
import KVBackup
import KVOperations
import KVStatus
import KVWire
import ShardKV

struct ContentsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "contents",
        abstract: "Print all keys and values of a shard.",
        usage: "shardkv contents <shard> [--url <url> | --shardmap <file>] [--timeout <timeout>] [--node <node>]",
        discussion: """
            Prints one line per record with the key, the value, and the remaining TTL in milliseconds (or none). To \
            use a line as input for shardkv shell, prefix it with set. The command reads one replica page by page, so \
            it may miss concurrent writes.

            EXAMPLES
              shardkv contents 3
              shardkv contents 3 --node n2 > shard-3.txt
              sed 's/^/set /' shard-3.txt | shardkv shell
            """
    )

    // Parse a negative number as a value, not as an option, so that the error message explains it.
    @Argument(parsing: .allUnrecognized, help: ArgumentHelp("The shard number, starting at 1.", valueName: "shard"))
    var words: [String] = []

    @OptionGroup var json: JSONOption

    @OptionGroup var options: ClientOptions

    func validate() throws {
        for word in words where word.hasPrefix("-") && Int(word) == nil {
            throw UsageAdvice.unknownOption(word, of: Self.self)
        }
        guard let word = words.first else { throw ValidationError("Missing expected argument '<shard>'") }
        guard words.count == 1 else { throw ValidationError("Unexpected argument '\(words[1])'") }
        guard let shard = Int(word) else { throw ValidationError("The shard '\(word)' is not a whole number") }
        guard shard > 0 else {
            throw ValidationError("The shard must not be \(shard < 0 ? "negative" : "0"): shards count from 1")
        }
    }

    /// The shard's number. `validate` has checked that it can be parsed.
    private var shard: Int { words.first.flatMap { Int($0) }! }

    func run() async throws {
        try await options.withSession { session throws(CommandFailure) in
            let reader = try await ShardReader(session)
            try await reader.read(shard, staleAllowed: options.node != nil) { records throws(CommandFailure) in
                try StandardStream.output.write(records.flatMap(line))
            }
        }
    }

    private func line(_ record: ShardValue) -> [UInt8] {
        let ttl = record.ttlMillisecondsRemaining
        if json.isOn {
            return KeyDocument(key: record.key, value: record.value, ttl: ttl == 0 ? nil : .milliseconds(ttl)).jsonLine
        }
        return Quoting.quoted(record.key) + [UInt8(ascii: " ")] + Quoting.quoted(record.value)
            + Array(" \(ttl == 0 ? "none" : "\(ttl)")\n".utf8)
    }
}
