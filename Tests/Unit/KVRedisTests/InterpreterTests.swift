import KVRedisCommands
import KVShardMap
import Synchronization
import Testing

/// The limits, and hostile input. Tests/Process/Redis compares the ordinary replies with those of a real Redis.
struct InterpreterTests {
    private final class Scripts: ScriptRunner {
        var nanosecondsInRun: UInt64 = 0

        func beginRun(of caller: UInt64) {}
        func compileError(of source: Bytes) -> String? { source.text == "bad" ? "ERR bad" : nil }
        func run(_ call: ScriptCall, in keyspace: any Keyspace, reply: ReplyWriter) {
            nanosecondsInRun = call.source.text == "slow" ? 5_000_000 : 1000
            reply.status(call.source)
        }
    }

    private let database = Database()

    @Test(arguments: ["SET k 5", "HSET k a 1 b 2", "SADD k a b", "RPUSH k a b a", "ZADD k 1 a 2 b"])
    func hostileArgumentsAndDamagedValuesGetOneReplyAndErrorsWriteNothing(creator: String) throws {
        var random = SeededRandom(seed: 1)
        let words = ["k", "a", "", "0", "1", "-1", "\(Int.max)", "\(Int.min)", "inf", "(", "+", "ex", "limit", "match"]
        try database.ask(creator)
        let intact = database.stored
        for command in CommandTable.all where command.isInterpreted {
            for round in 0..<30 {
                database.stored = round % 2 == 0 ? intact : intact.damaged(using: &random)
                let count = command.arity > 0 ? command.arity : Int.random(in: 0...3, using: &random) - command.arity
                let arguments = (0..<max(count - 2, 0)).map { _ in words.randomElement(using: &random)! }
                let (line, writes) = (([command.name, "k"] + arguments).joined(separator: " "), database.writes)
                if try database.ask(line).hasPrefix("-") { #expect(database.writes == writes, "\(line)") }
            }
        }
    }

    @Test func storedFormatIsStable() throws {
        try database.ask("HSET k a bc")
        #expect(database.stored == [0xFF, 0x52, 0x44, 0x53, 1, 1, 0, 0, 0, 1, 0, 0, 0, 97, 2, 0, 0, 0, 98, 99])
        database.stored.removeLast()
        #expect(try database.ask("HLEN k").hasPrefix("-LIMIT the key holds a damaged collection"))
        try database.ask("SET k a")
        #expect(database.stored == [97])
    }

    @Test(arguments: [ExceededLimit.Kind.value, .pattern, .blockingKeys, .scriptWorker])
    func aLimitFailsAWholeTransactionButOnlyOneCommandOfAPipeline(kind: ExceededLimit.Kind) throws {
        let long = String(repeating: "x", count: 70_000)
        let culprits: [ExceededLimit.Kind: String] = [
            .value: "SETRANGE s 500000000 x", .pattern: "SSCAN k 0 MATCH \(long)",
            .blockingKeys: "BLPOP \(String(repeating: "a ", count: 129))0", .scriptWorker: "EVAL x 0",
        ]
        let commands = ["SADD k a", try #require(culprits[kind]), "SCARD k"]
        var counted: [ExceededLimit.Kind] = []
        database.interpreter.onLimit = { counted.append($0) }
        let replies = try database.run(commands).replies
        let failure = #expect(throws: RunFailure.self) { try database.run(commands, atomic: true) }
        guard case .limit(let limit) = failure else { throw try #require(failure) }
        #expect(limit.kind == kind && counted == [kind])
        #expect(replies == [":1", "-LIMIT \(limit.message)", ":1"])
    }

    @Test func anErrorThatRedisHasTooFailsOnlyItsCommand() throws {
        let replies = try database.run(["SETRANGE k 600000000 x", "INCRBY k x", "INCR k"], atomic: true).replies
        #expect(replies.map(\.first) == ["-", "-", ":"])
    }

    @Test func expiriesAreRoundedAndCapped() throws {
        let replies = try database.run(["SET k v PX 1500", "TTL k", "PEXPIRE k 1499", "TTL k", "PEXPIRETIME k"]).replies
        #expect(replies == ["+OK", ":2", ":1", ":1", ":1001499"])
        #expect(try database.run(["PEXPIREAT k \(Int.max)", "EXPIRETIME k"]).replies == [":1", ":7258118400"])
    }

    @Test(arguments: [
        "MSET a 1 secret 2", "RENAME a secret", "EVAL x 2 a secret", "PUBLISH secret x", "BLPOP secret 0",
    ])
    func everyKeyIsChecked(command: String) throws { #expect(try database.ask(command).hasPrefix("-NOPERM")) }

    @Test func onlyAtomicRunsAreNeverCut() throws {
        let commands = Array(repeating: "GET k", count: 130)
        #expect(try database.run(commands).remaining == 2)
        database.isFull = true
        #expect(try database.run(commands).remaining == 129)
        #expect(try database.run(commands, atomic: true).remaining == 0)
    }

    @Test func repliesAreBounded() throws {
        database.stored = Array(repeating: 0, count: 600_000)
        let commands = Array(repeating: "GET k", count: 10)
        #expect(try database.run(commands).remaining == 8)
        #expect(throws: RunFailure.limit(ExceededLimit(.reply))) { try database.run(commands, atomic: true) }
        #expect(try database.ask("MGET k k k k k k k k").hasPrefix("-LIMIT the reply would be too large"))
    }

    @Test func workIsBounded() throws {
        try database.ask("SADD k a")
        let commands = Array(repeating: "SSCAN k 0 MATCH " + String(repeating: "*", count: 1024), count: 160)
        #expect(try database.run(commands).replies.count < 8)
        #expect(throws: RunFailure.limit(ExceededLimit(.work))) { try database.run(commands, atomic: true) }
    }

    @Test func workThatIsSlowerThanItsEstimateIsBoundedToo() throws {
        let commands = [String](repeating: "INCRBYFLOAT k x", count: 1000)
        #expect(try Database().run(commands, atomic: true).remaining == 0)
        let time = Atomic(0)
        let slow = RunClocks(
            wallMicroseconds: { 0 },
            cpuNanoseconds: { time.add(30_000_000, ordering: .relaxed).newValue }
        )
        #expect(throws: RunFailure.limit(ExceededLimit(.work))) {
            try Database(clocks: slow).run(commands, atomic: true)
        }
    }

    @Test func theKeysOfOneCommandAreChargedOneByOne() throws {
        let time = Atomic(0)
        let slow = RunClocks(
            wallMicroseconds: { 0 },
            cpuNanoseconds: { time.add(30_000_000, ordering: .relaxed).newValue }
        )
        let reply = try Database(clocks: slow).ask("EXISTS" + String(repeating: " k", count: 10_000))
        #expect(reply == "-LIMIT \(ExceededLimit(.work).message)")
    }

    @Test func aCommandWithTooManyWordsIsNotParsed() {
        #expect(throws: RunFailure.malformed) { try database.ask("EXISTS" + String(repeating: " k", count: 1 << 17)) }
    }

    @Test func timeAdvancesEvenIfTheKeyspaceIsRoundedUp() throws {
        let time = Atomic(999_999_500)
        let clocks = RunClocks(wallMicroseconds: { time.add(1, ordering: .relaxed).newValue }, cpuNanoseconds: { 0 })
        let replies = try Database(clocks: clocks).run(["TIME", "TIME"]).replies
        #expect(replies == ["*2 $3 999 $6 999501", "*2 $3 999 $6 999502"])
    }

    @Test func aRunOfSeveralTransactionsEndsOnlyBetweenThem() throws {
        let database = Database(scripts: Scripts())
        let commands = ["EVAL x 0", "PING", "EVAL slow 0", "PING", "PING", "PING"]
        #expect(try database.run(commands, atomic: true, transactionSizes: [2, 3, 1]).remaining == 1)
        #expect(try database.run(commands, atomic: true, transactionSizes: [2]).remaining == 0)
        database.isFull = true
        #expect(try database.run(commands, atomic: true, transactionSizes: [2, 3, 1]).remaining == 4)
        #expect(try database.run(commands, atomic: true, transactionSizes: [0, 0, 0]).remaining == 5)
    }

    @Test func aSlowScriptEndsARunButDoesNotCutATransaction() throws {
        let database = Database(scripts: Scripts())
        #expect(try database.run(["EVAL x 0", "EVAL slow 0", "PING", "EVAL x 0"]).remaining == 2)
        #expect(try database.run(["EVAL slow 0", "EVAL x 0"], atomic: true).replies == ["+slow", "+x"])
    }

    @Test func evalStoresAScriptOnceIfItCompiles() throws {
        let database = Database(scripts: Scripts())
        let call = "EVALSHA A9993E364706816ABA3E25717850C26C9CD0D89D 0"
        #expect(try database.run([call, "EVAL bad 0"]).replies[0].hasPrefix("-NOSCRIPT"))
        #expect(try database.run(["EVAL abc 0", "EVAL abc 0", call]).replies.last == "+abc")
        database.now += 400 * 86_400_000
        #expect(try database.run([call, "EVAL abc 0"]).replies == ["+abc", "+abc"])
        #expect(database.writes == 1)
    }

    @Test func messagesOfOneVersionDoNotOverwriteEachOther() throws {
        _ = try database.run(["PUBLISH c 1", "PUBLISH c 2"])
        try database.ask("PUBLISH c 3")
        let messages = database.records.sorted { $0.key.lexicographicallyPrecedes($1.key) }
        #expect(messages.map(\.value.value.text) == ["1", "2", "3"])
    }
}
