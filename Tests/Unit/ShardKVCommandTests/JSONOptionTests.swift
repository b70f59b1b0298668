import ArgumentParser
import Testing

@testable import ShardKVCommand

struct JSONOptionTests {
    /// These print progress, a shard map (which is JSON), the shell's replies, or another program's output.
    private static let withoutData: Set = [
        "server", "init", "lock", "shell", "shardmap make", "shardmap get", "shardmap publish", "shardmap replace",
        "shardmap add", "shardmap remove",
    ]
    /// Groups of commands of which some still lack the option.
    private static let incomplete: Set = ["node", "plan", "policy", "recover", "token"]

    private func check(_ command: any ParsableCommand.Type, path: [String]) {
        let subcommands = command.configuration.subcommands
        for subcommand in subcommands { check(subcommand, path: path + [subcommand._commandName]) }
        let name = path.joined(separator: " ")
        guard subcommands.isEmpty, !Self.withoutData.contains(name), !Self.incomplete.contains(path[0]) else { return }
        let hasOption = command.helpMessage().contains("\n  --json ")
        #expect(hasOption, "shardkv \(name) needs --json")
    }

    @Test func everyCommandThatPrintsDataHasIt() { check(RootCommand.self, path: []) }
}
