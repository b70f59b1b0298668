import KVCore
import KVEventLoop
import KVRedisCommands
import KVWire
import Testing

@testable import KVRedisPort

/// No command may overtake one that was discarded, wherever it waited at that moment.
struct CommandQueueTests {
    private let queue = CommandQueue()
    private let command = Array("*2\r\n$4\r\nINCR\r\n$1\r\na\r\n".utf8)

    private func time(_ milliseconds: UInt64) -> StopwatchTime { StopwatchTime(nanoseconds: milliseconds * 1_000_000) }

    private func receive(_ bytes: some Sequence<UInt8>, at milliseconds: UInt64, hasMore: Bool = false) {
        Array(bytes).withUnsafeBytes { queue.append($0, Arrival(time: time(milliseconds), hasMore: hasMore)) }
    }

    /// Removes the whole commands, and returns what `look` has said of each.
    private func drain<Value>(_ look: () -> Value) -> [Value] {
        var values: [Value] = []
        while queue.count > 0, case .complete(_, let length) = queue.first() {
            values.append(look())
            queue.removeFirst(bytes: length)
        }
        return values
    }

    private func takeRefusals() -> [Bool] { drain { queue.isFirstRefused } }

    @Test func theCommandsThatHaveBegunToArriveAreRefused() {
        receive(command + command.prefix(5), at: 1)
        queue.refuseQueued(now: time(2))
        receive(command.dropFirst(5) + command, at: 3)
        #expect(takeRefusals() == [true, true, false])
    }

    @Test func theCommandsThatWaitInTheSocketAreRefused() {
        receive(command, at: 1, hasMore: true)
        queue.refuseQueued(now: time(2))
        #expect(takeRefusals() == [true])
        receive(command, at: 1, hasMore: true)
        receive(command, at: 1)
        receive(command, at: 3)
        #expect(takeRefusals() == [true, true, false])
    }

    /// TCP's window was full, so the client's machine still has the pipeline's end.
    @Test func theRestOfALongPipelineIsRefused() {
        receive(repeatElement(command, count: 2000).joined(), at: 1)
        queue.refuseQueued(now: time(1000))
        #expect(takeRefusals() == Array(repeating: true, count: 2000))
        receive(command, at: 1499)
        receive(command, at: 2500)
        #expect(takeRefusals() == [true, false])
    }

    @Test func aCommandSentAfterTheLastReplyIsNotRefused() throws {
        let driver = SessionDriver(isForCluster: false)
        driver.receive("SET a \(String(repeating: "x", count: 40_000))", "INCR a")
        driver.fail(try #require(driver.takeRuns().first), .unavailable)
        #expect(driver.takeReplies().isEmpty)
        driver.pass(milliseconds: 499)
        driver.receive("DEL a")
        #expect(try driver.takeRuns().isEmpty)
        #expect(driver.takeReplies().isEmpty)
        driver.pass(milliseconds: 51)
        #expect(driver.takeReplies() == ["-TRYAGAIN", "-TRYAGAIN", "-TRYAGAIN"])
        driver.receive("GET a")
        #expect(try driver.takeRuns().map(\.text) == ["GET a"])
    }

    @Test func oneLargeCommandIsNoPipeline() {
        receive("*2\r\n$4\r\nINCR\r\n$50000\r\n\(String(repeating: "a", count: 50_000))\r\n".utf8, at: 1)
        queue.refuseQueued(now: time(2))
        receive(command, at: 3)
        #expect(takeRefusals() == [true, false])
    }

    @Test func aCommandIsAsOldAsItsLastByte() {
        receive(command + command.prefix(5), at: 1)
        receive(command.dropFirst(5), at: 2)
        receive(command, at: 3)
        #expect(drain { queue.arrivalTime(ofFirst: command.count) } == [1, 2, 3].map(time))
    }
}
