import ArgumentParser
import TestTiers
import Testing

@testable import ShardKVCommand

@Suite(.slow)
struct JSONOptionTests {
    /// These print progress, a shard map or records (which are JSON), the shell's replies, or another program's output.
    private static let withoutData: Set = [
        "server", "init", "lock", "shell", "shardmap make", "shardmap get", "shardmap publish", "setup", "export",
        "registry prepare-etcd",
    ]

    private func check(_ command: any ParsableCommand.Type, path: [String]) {
        let name = path.joined(separator: " ")
        if Self.withoutData.contains(name) { return }
        let subcommands = command.configuration.subcommands
        for subcommand in subcommands { check(subcommand, path: path + [subcommand._commandName]) }
        guard subcommands.isEmpty else { return }
        let hasOption = command.helpMessage().contains("\n  --json ")
        #expect(hasOption, "shardkv \(name) needs --json")
    }

    @Test func everyCommandThatPrintsDataHasIt() { check(RootCommand.self, path: []) }
}
