import KVEventLoop
import KVServerProtocol
import KVWire
import Testing

@testable import KVRedisPort

struct SplitCommandTests {
    private let driver = SessionDriver(isForCluster: false)
    /// No two of them share a slot.
    private let manyKeys = (0..<150).map { "key\($0)" }.joined(separator: " ")

    @Test func keysOfOneSlotShareARunAndValuesKeepTheOrderOfTheKeys() throws {
        driver.receive("MGET a b {a}2 c a", "GET b")
        let runs = try driver.takeRuns()
        try #require(runs.map(\.text) == ["MGET a {a}2 a", "MGET b", "MGET c"])
        #expect(runs.map(\.partition) == [15496, 3301, 7366])
        driver.answer(runs[2], "*1", "$1", "C")
        driver.answer(runs[0], "*3", "$1", "A", "$-1", "$1", "A")
        #expect(try driver.takeRuns().isEmpty)
        #expect(driver.takeReplies() == [])
        driver.answer(runs[1], "*1", "$1", "B")
        #expect(driver.takeReplies() == ["*5", "$1", "A", "$1", "B", "$-1", "$1", "C", "$1", "A"])
        #expect(try driver.takeRuns().map(\.text) == ["GET b"])
    }

    @Test(arguments: ["DEL", "UNLINK", "EXISTS"]) func countsAreAdded(name: String) throws {
        driver.receive("\(name) a b a")
        let runs = try driver.takeRuns()
        try #require(runs.map(\.text) == ["\(name) a a", "\(name) b"])
        driver.answer(runs[0], ":2")
        driver.answer(runs[1], ":1")
        #expect(driver.takeReplies() == [":3"])
    }

    @Test(arguments: [("MGET", 32), ("DEL", 128)]) func theRunsUnderWayAreLimited(name: String, limit: Int) throws {
        driver.receive("\(name) \(manyKeys)")
        let runs = try driver.takeRuns()
        try #require(runs.count == limit)
        if name == "DEL" { driver.answer(runs[3], ":1") } else { driver.answer(runs[3], "*1", "$-1") }
        #expect(try driver.takeRuns().map(\.text) == ["\(name) key\(limit)"])
    }

    @Test func aFailureWaitsForTheRunsUnderWayAndStartsNoOther() throws {
        driver.receive("DEL a b c")
        let runs = try driver.takeRuns(atMost: 2)
        driver.answer(runs[0], "-NOPERM no")
        #expect(try driver.takeRuns().isEmpty)
        #expect(driver.takeReplies() == [])
        driver.answer(runs[1], ":1")
        #expect(driver.takeReplies() == ["-INDETERMINATE"])
    }

    @Test(arguments: [(StatusCode.unavailable, "-NOPERM"), (.deadlineExceeded, "-INDETERMINATE")])
    func onlyAnUnknownOutcomeReplacesTheFirstFailure(code: StatusCode, reply: String) throws {
        driver.receive("DEL a b")
        let runs = try driver.takeRuns()
        driver.answer(runs[0], "-NOPERM no")
        driver.fail(runs[1], code)
        #expect(driver.takeReplies() == [reply])
    }

    @Test func tooManyBytesOfValuesEndTheCommand() throws {
        driver.receive("MGET a b c d")
        let size = driver.configuration.requestLimit.bytes
        for run in try driver.takeRuns() { driver.answer(run, "*1", "$\(size)", String(repeating: "x", count: size)) }
        #expect(driver.takeReplies() == ["-LIMIT"])
    }

    @Test func keysAreSplitWhenTheirDatabaseTurnsOutToBeSharded() throws {
        var total: Int?
        try KVRedisPort.Database(driver.client, number: 1).sum("del", over: [[97], [98]]) { total = $0 }
        let whole = try driver.takeRuns()
        try #require(whole.map(\.text) == ["del a b"] && whole[0].partition == 0)
        driver.fail(whole[0], RPCError(.failedPrecondition, "", reason: .shardedDatabase))
        let runs = try driver.takeRuns()
        #expect(runs.map(\.text) == ["del a", "del b"])
        for run in runs { driver.answer(run, ":1") }
        #expect(total == 2)
    }
}
