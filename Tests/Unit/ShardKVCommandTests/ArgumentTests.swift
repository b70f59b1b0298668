import ArgumentParser
import KVOperations
import ShardKV
import TestTiers
import Testing

@testable import ShardKVCommand

@Suite struct ArgumentTests {
    private func parse<Command: ParsableCommand>(_ type: Command.Type, _ words: String...) throws -> Command {
        try #require(try RootCommand.parseAsRoot(words) as? Command)
    }

    @Test func setTakesATTLAsANumber() throws {
        #expect(try parse(SetCommand.self, "set", "k", "v").ttlMilliseconds == [])
        #expect(try parse(SetCommand.self, "set", "k", "v", "500").ttlMilliseconds == ["500"])
        let command = try parse(SetCommand.self, "set", "k", "v", "-5", "--timeout", "2s", "--node", "n2")
        #expect(command.ttlMilliseconds == ["-5"])
        #expect(command.options.timeout == .seconds(2) && command.options.node == "n2")
    }

    @Test func setTakesATTLWithAUnit() throws {
        #expect(try parse(SetCommand.self, "set", "--ttl", "60s", "k", "v").ttl == TTLArgument(.seconds(60)))
        #expect(try parse(SetCommand.self, "set", "k", "v", "--ttl", "-5s").ttl == TTLArgument(.seconds(-5)))
        #expect(try parse(SetCommand.self, "set", "k", "v", "--ttl", "none").ttl == TTLArgument(nil))
        #expect(try parse(StressCommand.self, "stress", "--ttl", "none").ttl == TTLArgument(nil))
    }

    @Test func aVersionIsAnInteger() throws {
        #expect(try parse(SetCommand.self, "set", "k", "v", "--if-version", "7").conditions.ifVersion == 7)
        #expect(
            try parse(DeleteCommand.self, "delete", "k", "--if-version", "\(UInt64.max)").conditions.ifVersion == .max
        )
    }

    @Test func aTerminatorProtectsKeysAndValues() throws {
        let command = try parse(SetCommand.self, "set", "--", "-5", "--value")
        #expect(command.key == "-5" && command.value == "--value" && command.ttlMilliseconds == [])
        #expect(try parse(SetCommand.self, "set", "k", "-").value == "-")
    }

    @Test(arguments: [
        ["set", "k"], ["set", "k", "v", "--unknown"], ["set", "--unknown", "k", "v"], ["set", "k", "v", "-x"],
        ["set", "k", "v", "5s"],
        ["set", "k", "v", "5", "6"], ["set", "k", "v", "5", "--ttl", "5s"], ["set", "k", "v", "--ttl", "60"], ["get"],
        ["get", "a", "b"],
        ["get", "k", "--timeout", "5"], ["get", "k", "--timeout", "0"], ["contents", "x"],
        ["status", "--wait-ready", "x"],
        ["stress", "--get-qps", "-1"], ["stress", "--get-qps", "0", "--set-qps", "0"], ["stress", "--num-keys", "0"],
        ["stress", "--ttl", "2"], ["unknown"], ["set", "k", "v", "--replicate", "--node", "n1"],
        ["set", "k", "v", "--if-absent", "--if-version", "7"],
        ["set", "k", "v", "--if-version", "x"], ["get", "k", "--shardmap", "f", "--url", "shardkv://h:1"],
    ])
    func refuses(words: [String]) {
        #expect(throws: (any Error).self) { try RootCommand.parseAsRoot(words) }
    }

    /// "Missing value" would be no help.
    @Test(
        .slow,
        arguments: [
            (["stress", "--ttl", "-1s"], "--ttl must not be negative"),
            (["incr", "k", "-x"], "Unknown option '-x'"), (["incr", "k", "x"], "not a whole number"),
            (["incr", "k", "1", "2"], "Unexpected argument '2'"),
            (["touch", "k"], "Give the TTL once"), (["touch", "k", "1m", "--ttl", "2m"], "Give the TTL once"),
            (["keys", "a", "--prefix", "b"], "Give either <prefix> or --prefix"),
            (["stress", "--value-bytes", "2GiB"], "must be at most 1GiB"),
            (["set", "k", "two", "words"], "quote a value that has spaces"),
            (["set", "k", "v", "--tiemout", "5s"], "Did you mean '--timeout'?"),
            (["contents", "1", "--shardmpa", "f"], "Did you mean '--shardmap'?"),
            (["server", "--shardmap", "f", "--node", "n1", "--threads", "-1"], "--threads must be 1…256"),
            (["server", "--shardmap", "f", "--node", "n1", "--max-wait", "-1s"], "--max-wait must not be negative"),
            (["stress", "--ttl-check-buffer", "-1s"], "must not be negative"),
            (["stress", "--duration", "-1s"], "--duration must be above 0"),
            (["stress", "--get-qps", "-1"], "must be 0 or more"),
            (["stress", "--num-keys", "-1"], "--num-keys must be 1 to"),
            (["stress", "--max-pending", "-1"], "must be at least 1"),
            (["stress", "--value-bytes", "-1"], "'-1' is invalid"),
            (["status", "--wait-ready", "-1"], "must not be negative"),
            (["status", "--wait-ready", "-1s"], "must not be negative"),
            (["get", "k", "--timeout", "-1s"], "--timeout must be above 0"),
            (["contents", "-1"], "must not be negative"), (["contents", "0"], "must not be 0"),
            (["contents"], "Missing expected argument '<shard>'"), (["contents", "1", "2"], "Unexpected argument '2'"),
            (["contents", "1", "--unknown"], "Unknown option '--unknown'"), (["contents", "x"], "not a whole number"),
        ]
    )
    func saysWhatIsWrong(words: [String], expected: String) {
        do {
            _ = try RootCommand.parseAsRoot(words)
            Issue.record("taken")
        } catch {
            let message = RootCommand.message(for: error)
            #expect(message.contains(expected), "\(message)")
        }
    }

    @Test func incrTakesAnyNumber() throws {
        #expect(try parse(IncrementCommand.self, "incr", "k").amount == 1)
        #expect(try parse(IncrementCommand.self, "incr", "k", "-3", "--timeout", "2s").amount == -3)
        #expect(try parse(IncrementCommand.self, "incr", "k", "--", "-3").amount == -3)
        #expect(try parse(IncrementCommand.self, "incr", "k", "\(Int64.min)").amount == .min)
    }

    @Test func contentsTakesAShardAmongOptions() throws {
        #expect(try parse(ContentsCommand.self, "contents", "3", "--node", "n2").words == ["3"])
        let command = try parse(ContentsCommand.self, "contents", "--timeout", "2s", "3")
        #expect(command.words == ["3"] && command.options.timeout == .seconds(2))
    }

    @Test func largeValuesGetMoreTimeUnlessTheUserSaysHowMuch() throws {
        let options = try parse(SetCommand.self, "set", "k", "v").options
        #expect(options.timeouts.write(valueBytes: 0) == .seconds(3))
        #expect(options.timeouts.write(valueBytes: 4 << 20) == .milliseconds(3500))
        #expect(options.timeouts.write(valueBytes: 64 << 20) == .seconds(11))
        #expect(options.timeouts.read == .seconds(10) && options.timeouts.plain == .seconds(3))
        let given = try parse(SetCommand.self, "set", "k", "v", "--timeout", "2s").options
        #expect(given.timeouts.write(valueBytes: 64 << 20) == .seconds(2))
        #expect(given.timeouts.read == .seconds(2) && given.timeouts.plain == .seconds(2))
    }

    @Test func stressHasItsKnownFlagsAndDefaults() throws {
        let command = try parse(StressCommand.self, "stress")
        #expect(command.getQps == 100 && command.setQps == 30 && command.ttl == TTLArgument(.seconds(2)))
        #expect(command.duration == .seconds(60) && command.numKeys == 1000 && command.options.timeout == nil)
        #expect(command.maxPending == 100 && command.qpsBurst == 20 && command.ttlCheckBuffer == .milliseconds(10))
        let all = try parse(
            StressCommand.self,
            "stress",
            "--shardmap",
            "f",
            "--get-qps",
            "1",
            "--set-qps",
            "2",
            "--ttl",
            "3s",
            "--duration",
            "4m",
            "--num-keys",
            "5",
            "--timeout",
            "6ms",
            "--max-pending",
            "7",
            "--qps-burst",
            "8",
            "--check",
            "--check-ttl",
            "--ttl-check-buffer",
            "9ms",
            "--json",
            "--seed",
            "10",
            "--value-bytes",
            "1KiB"
        )
        #expect(all.check && all.checkTtl && all.valueBytes?.bytes == 1024 && all.seed == 10)
        let unchecked = try parse(StressCommand.self, "stress", "--no-check", "--no-check-ttl")
        #expect(!unchecked.check && !unchecked.checkTtl)
    }

    @Test(.slow) func everyCommandHasHelpWithExamples() {
        for command in RootCommand.configuration.subcommands + ShardMapCommand.configuration.subcommands + [
            RootCommand.self
        ] {
            #expect(command.helpMessage().contains("EXAMPLES"), "\(command)")
        }
    }
}
