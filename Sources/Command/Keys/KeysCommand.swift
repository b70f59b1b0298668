import ArgumentParser
import KVOperations
import KVRedisKeys
import KVStatus
import KVWire
import ShardKV

struct KeysCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "keys",
        abstract: "List all keys, or the keys with a prefix.",
        discussion: """
            Prints one key per line in no particular order, quoted as in shardkv shell. A key that exists throughout \
            the scan appears at least once, and may appear again after a failover or a shard move.

            When you list all keys, Redis keys appear as 'database 0: KEY'. Use --database to list the keys of one \
            Redis database, or to search that database by prefix.

            EXAMPLES
              shardkv keys session: | wc -l
              shardkv keys session: --database 0
              shardkv keys --sizes | sort -rn | head     # the largest values
            """
    )

    private static let bufferBytes = 16 << 10

    @Argument(help: "List only keys with this prefix. Wildcards such as * have no special meaning.")
    var prefix: String?

    @Option(name: .customLong("prefix"), help: ArgumentHelp("The same as <prefix>.", valueName: "prefix"))
    var prefixOption: String?

    @Flag(help: "Start each line with the value's size in bytes and a tab.")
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
                lines += wanted.isEmpty && database.number == nil ? line(ofRecord: item) : line(item.key, item)
                guard lines.count >= Self.bufferBytes else { continue }
                try StandardStream.output.write(lines)
                lines = []
            }
            try StandardStream.output.write(lines)
            if isEmpty, wanted.last == "*" { StandardStream.note("a prefix is not a pattern: leave out the *") }
            if isEmpty, !wanted.isEmpty, database.number == nil {
                StandardStream.hint("no native key has this prefix; to search a Redis database, add --database")
            }
        }
    }

    /// Formats any record of the cluster. Returns no bytes for the internal records of a Redis database.
    private func line(ofRecord item: Scan.Item) -> [UInt8] {
        if let key = RedisKey(record: item.key) { return line(key.name, item, database: key.partition.database) }
        let isInternal = RedisPartition(ofRecord: item.key).map { item.key.starts(with: $0.tag + "!".utf8) } ?? false
        return isInternal ? [] : line(item.key, item)
    }

    private func line(_ key: [UInt8], _ item: Scan.Item, database: Int? = nil) -> [UInt8] {
        if json.isOn { return KeyDocument(key: key, database: database, valueBytes: item.valueBytes).jsonLine }
        var label = sizes ? "\(item.valueBytes)\t" : ""
        if let database { label += "database \(database): " }
        return Array(label.utf8) + Quoting.line([Quoting.reply(key)])
    }
}
