import ArgumentParser
import ShardKV

struct DeleteCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete",
        abstract: "Remove a key.",
        discussion: """
            Exit code 0 whether or not the key was there; 1 if --if-version names another version than the key has.

            EXAMPLES
              shardkv delete greeting
            """
    )

    @Argument(help: "The key.")
    var key: String

    @Option(help: "Only if the value has this version; see get --show-version.")
    var ifVersion: Entry.Version?

    @OptionGroup var durability: DurabilityOption

    @OptionGroup var options: ClientOptions

    func run() async throws {
        try await options.withClient(durability.apply) { client throws(CommandFailure) in
            let isDone: Bool
            do throws(ShardKVError) {
                let condition = ifVersion.map { WriteOptions.Condition.version($0) } ?? .none
                let access = KeyValueAccess(client, options)
                isDone = try await access.delete(RawArgument.bytes(of: key), if: condition)
            } catch { throw CommandFailure(error) }
            if !isDone { throw .conditionFailed }
        }
    }
}
