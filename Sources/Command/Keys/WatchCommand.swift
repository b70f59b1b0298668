import ArgumentParser
import KVOperations
import KVStatus
import ShardKV

struct WatchCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "watch",
        abstract: "Watch a key, or all keys with a prefix, and print the changes.",
        discussion: """
            Prints one line per change: 'set KEY VALUE', or 'delete KEY' if the key was deleted or has expired. Keys \
            and values are quoted as in shardkv shell. Changes to a key arrive in order and always end with the newest \
            state, but intermediate states may be skipped. The watch continues across failovers and shard moves.

            The line 'reset' means that deletes may have been missed. Discard your state, and rebuild it from the \
            existing values that follow.

            EXAMPLES
              shardkv watch config --existing
              shardkv watch --prefix session:
              shardkv watch job:17 --count 1     # waits for one change
            """
    )

    @Argument(help: "The key.")
    var key: String?

    @Option(help: "Watch all keys with this prefix. An empty prefix matches all keys.")
    var prefix: String?

    @Flag(help: "First print the existing values.")
    var existing = false

    @Option(help: ArgumentHelp("Start after this version. See shardkv get --show-version.", valueName: "version"))
    var after: Entry.Version?

    @Option(help: "Exit after this many lines.")
    var count: Int?

    @Flag(help: "End each line with the change's version.")
    var showVersion = false

    @OptionGroup var json: JSONOption

    @OptionGroup var database: DatabaseOption

    @OptionGroup var options: ClientOptions

    func validate() throws {
        if (key == nil) == (prefix == nil) { throw ValidationError("Give either <key> or --prefix") }
        if existing, after != nil { throw ValidationError("Give either --existing or --after") }
        if let count, count < 1 { throw ValidationError("--count must be above 0") }
    }

    func run() async throws {
        let start = after.map(Watch.Start.after) ?? (existing ? .existing : .now)
        let bytes = RawArgument.bytes(of: key ?? prefix ?? "")
        try await options.withAccess(in: database, { $0.timeout = options.timeouts.read }) { access in
            let store = try access.store
            let watch = try await key == nil ? store.watch(prefix: bytes, from: start) : store.watch(bytes, from: start)
            for try await event in watch.prefix(count ?? .max) { try StandardStream.output.write(line(event)) }
        }
    }

    private func line(_ event: Watch.Event) -> [UInt8] {
        if json.isOn { return KeyDocument(event).jsonLine }
        let (words, version): ([[UInt8]], Entry.Version?) =
            switch event {
            case .set(let key, let entry):
                (["set".bytes, Quoting.reply(key), Quoting.reply(entry.value)], entry.version)
            case .deleted(let key, let version): (["delete".bytes, Quoting.reply(key)], version)
            case .reset: (["reset".bytes], nil)
            }
        guard showVersion, let version else { return Quoting.line(words) }
        return Quoting.line(words + ["\(version)".bytes])
    }
}
