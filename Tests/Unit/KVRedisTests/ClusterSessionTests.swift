import KVEventLoop
import KVMetadata
import KVServerProtocol
import KVWire
import Testing

/// Among three masters, the key `b` belongs to n1, `c` to n2, and `a` to n3.
struct ClusterSessionTests {
    private let driver = SessionDriver()

    @Test func slotsRunTogetherAndRepliesKeepTheirOrder() throws {
        driver.receive("INCR a", "MULTI", "INCR b", "EXEC", "DECR a", "GET c")
        let runs = try driver.takeRuns()
        try #require(runs.map(\.text) == ["INCR a DECR a", "INCR b", "GET c"])
        driver.answer(runs[2], ":4")
        driver.answer(runs[1], ":2")
        #expect(driver.takeReplies() == [])
        driver.answer(runs[0], ":1", remaining: 1)
        #expect(driver.takeReplies() == [":1", "+OK", "+QUEUED", "*1", ":2"])
        let rest = try driver.takeRuns()
        try #require(rest.map(\.text) == ["DECR a"])
        driver.answer(rest[0], ":3")
        #expect(driver.takeReplies() == [":3", ":4"])
    }

    @Test func theOrdinaryPortKeepsTheOrderOfSlots() throws {
        let driver = SessionDriver(isForCluster: false)
        driver.setMasters(RedisMasters(count: 3))
        driver.receive("INCR a", "INCR b")
        #expect(try driver.takeRuns().map(\.text) == ["INCR a"])
    }

    @Test func nothingIsSentAfterAnOutage() throws {
        driver.receive("INCR a", "INCR b", "INCR c")
        let runs = try driver.takeRuns(atMost: 2)
        driver.fail(runs[1], .deadlineExceeded)
        driver.receive("DEL b", "DEL c")
        driver.setMasters(RedisMasters(count: 3))
        driver.answer(runs[0], ":1")
        #expect(try driver.takeRuns().isEmpty)
        #expect(driver.takeReplies() == [":1", "-INDETERMINATE", "-TRYAGAIN", "-TRYAGAIN", "-TRYAGAIN"])
    }

    @Test func largeRepliesThatWaitHoldFurtherSlotsBack() throws {
        driver.receive("INCR a", "GET b", "GET c")
        let runs = try driver.takeRuns(atMost: 2)
        let size = driver.configuration.requestLimit.bytes
        driver.answer(runs[1], "$\(size)", String(repeating: "x", count: size))
        #expect(try driver.takeRuns().isEmpty)
        driver.answer(runs[0], ":1")
        _ = driver.takeOutput()
        #expect(try driver.takeRuns().map(\.text) == ["GET c"])
    }

    @Test(arguments: [("SET {} 1", 100), ("SET {} 1 GET", 64), ("GET {}", 64), ("LPOP {}", 64)])
    func onlyRunsThatMayReturnValuesAreLimited(command: String, expectedCount: Int) throws {
        driver.receive((0..<100).map { command.replacing("{}", with: "key\($0)") })
        let runs = try driver.takeRuns()
        try #require(runs.count == expectedCount)
        driver.answer(runs[1], ":1")
        #expect(try driver.takeRuns().count == min(1, 100 - expectedCount))
    }

    @Test func stepsThatWereRefusedTogetherAreSentAlone() throws {
        driver.receive("INCR b", "INCR a", "MULTI", "DECR a", "EXEC", "GET a")
        let runs = try driver.takeRuns()
        try #require(runs.map(\.text) == ["INCR b", "INCR a DECR a GET a"])
        driver.answer(runs[0], ":1")
        driver.fail(runs[1], .invalidArgument)
        // These bytes move the queue.
        driver.receive("ECHO " + String(repeating: "x", count: 5000))
        for (text, isRefused) in [("INCR a", false), ("DECR a", true), ("GET a", false)] {
            let alone = try driver.takeRuns()
            try #require(alone.map(\.text) == [text])
            if isRefused { driver.fail(alone[0], .invalidArgument) } else { driver.answer(alone[0], ":2") }
        }
        #expect(driver.takeReplies() == [":1", ":2", "+OK", "+QUEUED", "-LIMIT", ":2"])
    }

    @Test(arguments: [[], [1]] as [Set<Int>])
    func withoutAgreementTheNodeExecutesAnyCommand(away: Set<Int>) throws {
        driver.setMasters(RedisMasters(away: away, isAgreed: false))
        driver.receive("INCR a")
        #expect(try driver.takeRuns().map(\.text) == ["INCR a"])
    }

    @Test func aQueuedCommandFollowsTheRedirectionOfItsSlot() throws {
        driver.setMasters(RedisMasters(count: 3))
        driver.receive("INCR a", "INCR b", "DEL a")
        let runs = try driver.takeRuns()
        driver.setMasters(RedisMasters(away: [3], isAgreed: false))
        driver.receive("GET a")
        driver.answer(runs[0], ":1")
        #expect(try driver.takeRuns().map(\.text) == ["GET a"])
        #expect(driver.takeReplies() == ["-MOVED 15495 n3:2", ":1", "-MOVED 15495 n3:2"])
    }

    @Test func aRedirectionOutlastsADisagreementOnAnotherNode() throws {
        driver.setMasters(RedisMasters(count: 3))
        driver.receive("INCR a")
        #expect(try driver.takeRuns().isEmpty)
        driver.setMasters(RedisMasters(away: [2], isAgreed: false))
        driver.receive("DEL a")
        #expect(try driver.takeRuns().isEmpty)
        #expect(driver.takeReplies() == ["-MOVED 15495 n3:2", "-MOVED 15495 n3:2"])
        // With a fourth node, the others may not know the slot's new home yet.
        driver.setMasters(RedisMasters(count: 4, isAgreed: false))
        driver.receive("GET a")
        #expect(try driver.takeRuns().map(\.text) == ["GET a"])
    }

    @Test func aTransactionFollowsTheRedirectionOfItsSlot() throws {
        driver.setMasters(RedisMasters(count: 3))
        driver.receive("INCR a")
        #expect(try driver.takeRuns().isEmpty)
        driver.receive("MULTI", "DEL a", "EXEC", "MULTI", "DEL c", "EXEC")
        #expect(try driver.takeRuns().map(\.text) == ["DEL c"])
        #expect(driver.takeReplies() == ["-MOVED 15495 n3:2", "+OK", "-MOVED 15495 n3:2", "-EXECABORT"])
    }

    @Test func aTransactionDoesNotRunWithoutItsRedirectedWatch() throws {
        driver.setMasters(RedisMasters(away: [1]))
        driver.receive("WATCH a")
        #expect(try driver.takeRuns().isEmpty)
        driver.setMasters(RedisMasters(away: [1, 3], isAgreed: false))
        driver.receive("MULTI", "DEL a", "EXEC")
        #expect(try driver.takeRuns().isEmpty)
        #expect(driver.takeReplies() == ["-MOVED 15495 n3:2", "+OK", "+QUEUED", "*-1"])
    }
}
