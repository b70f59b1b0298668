import Testing

@testable import ShardKVCommand

@Suite struct UsageAdviceTests {
    @Test(arguments: [
        (["gett", "color"], "shardkv has no command 'gett'; did you mean 'get'?"),
        (["help", "stauts"], "shardkv has no command 'stauts'; did you mean 'status'?"),
        (["del", "k"], "shardkv has no command 'del'; did you mean 'delete'?"),
        (["put", "k", "v"], "shardkv has no command 'put'; run 'shardkv --help' to list the commands"),
        (["shardmap", "chekc", "f"], "shardkv shardmap has no command 'chekc'; did you mean 'check'?"),
    ])
    func namesTheCommandThatIsMeant(words: [String], expected: String) {
        #expect(UsageAdvice.unknownCommand(in: words) == expected)
    }

    @Test(arguments: [
        [], ["get", "gett"], ["--version"], ["help"], ["help", "get"], ["shardmap"], ["shardmap", "make"],
    ])
    func allCommandsExist(words: [String]) {
        #expect(UsageAdvice.unknownCommand(in: words) == nil)
    }

    @Test(arguments: [
        ["set", "balance", "-5"], ["set", "certificate", "-----BEGIN CERTIFICATE-----"], ["get", "-5"],
        ["delete", "--timeout=2s", "--key"], ["explain", "-k"],
    ])
    func tellsHowADashIsWritten(words: [String]) {
        #expect(UsageAdvice.dash(in: words)?.contains("shardkv \(words[0]) -- KEY") == true)
    }

    @Test(arguments: [["get", "--timeout", "5s"], ["set", "k", "-"], ["set", "--", "-5"], ["status", "-5"], []])
    func saysNothingOfOtherFaults(words: [String]) {
        #expect(UsageAdvice.dash(in: words) == nil)
    }
}
