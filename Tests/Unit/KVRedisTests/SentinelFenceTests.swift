import KVCore
import KVEventLoop
import Testing

@testable import KVRedisPort

/// A connection of a node that has a Sentinel subscriber, and begins to stop at time zero.
struct SentinelFenceTests {
    private let driver = SessionDriver(isForCluster: false)

    private func stop(after command: String) throws {
        driver.receive(command)
        _ = try driver.takeRuns()
        _ = driver.takeReplies()
        withExtendedLifetime(driver.fence.addSubscriber()) { driver.session.beginDraining() }
    }

    private func isQuiesced(at milliseconds: UInt64) -> Bool {
        _ = driver.session.endStalledCalls(now: MonotonicTime(milliseconds: milliseconds))
        return driver.fence.isQuiesced
    }

    @Test(arguments: [("SELECT 0", SentinelFence.idleMilliseconds), ("MULTI", SentinelFence.graceMilliseconds)])
    func aSilentConnectionIsClosedAtItsDeadline(command: String, deadline: UInt64) throws {
        try stop(after: command)
        #expect(!isQuiesced(at: deadline - 1) && !driver.session.isOver)
        #expect(isQuiesced(at: deadline) && driver.session.isOver)
    }

    @Test func aBusyConnectionIsClosedWithItsNextReply() throws {
        try stop(after: "SELECT 0")
        driver.receive("INCR a")
        let run = try #require(try driver.takeRuns().first)
        #expect(!isQuiesced(at: 1000))
        driver.answer(run, ":1")
        #expect(driver.takeReplies() == [":1"])
        #expect(driver.session.isOver && isQuiesced(at: 1000))
    }
}
