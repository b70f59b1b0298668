import ArgumentParser
import KVOperations
import ShardKV

struct TouchCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "touch",
        abstract: "Set a new TTL for a key.",
        discussion: """
            The command never restores an expired or deleted key. The exit code is 1 if the key does not exist or a \
            condition fails.

            EXAMPLES
              shardkv touch session:17 30m --slack 3m
              shardkv touch greeting --ttl none
            """
    )

    @Argument(help: "The key.")
    var key: String

    @Argument(help: "The TTL, such as 250ms, 60s, 7d or none.")
    var ttl: TTLArgument?

    @Option(
        name: .customLong("ttl"),
        parsing: .unconditional,
        help: ArgumentHelp("The same as <ttl>.", valueName: "ttl")
    )
    var ttlOption: TTLArgument?

    @OptionGroup var slack: SlackOption

    @OptionGroup var conditions: ConditionOptions

    @OptionGroup var json: JSONOption

    @OptionGroup var database: DatabaseOption

    @OptionGroup var options: ClientOptions

    func validate() throws {
        if (ttl == nil) == (ttlOption == nil) {
            throw ValidationError("Give the TTL once, such as 10m or none: after the key, or with --ttl")
        }
    }

    func run() async throws {
        let duration = (ttl ?? ttlOption)?.duration
        let key = RawArgument.bytes(of: key)
        let touch = KeyOperation.touch(key, ttl: duration, slack: slack.duration, if: conditions.condition)
        let result = try await options.withAccess(in: database) { try await $0.perform(touch) }
        try json.print(KeyDocument(touch, result))
        if result.isRefused { throw CommandFailure.conditionFailed }
        if !result.wasFound { throw CommandFailure("nothing has changed: the key has no value", exitCode: 1) }
    }
}

struct SlackOption: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            """
            Skip the write if at least the requested TTL remains. Otherwise, set the requested TTL plus this duration. \
            Do not use this option for locks.
            """,
            valueName: "duration"
        )
    )
    var slack: TTLArgument?

    var duration: Duration { slack?.duration ?? .zero }
}
