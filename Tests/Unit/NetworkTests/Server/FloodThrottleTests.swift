import KVCore
import Testing

@testable import KVEventLoop

@Suite struct FloodThrottleTests {
    private let throttle = FloodThrottle()
    private let start = MonotonicTime(milliseconds: 1_000_000)

    private func flood(_ connection: UInt64, at time: UInt64) -> FloodThrottle.Standing {
        var standing = FloodThrottle.Standing()
        _ = throttle.throttles(connection, &standing, now: start + time)
        return standing
    }

    @Test func theOnlyBusyConnectionIsNeverThrottled() {
        for step: UInt64 in 0..<20 { #expect(!flood(1, at: 100 * step).isThrottled) }
    }

    @Test func theLastRefusalsOfAThrottledConnectionThrottleNoOther() throws {
        _ = flood(1, at: 0)
        var standing = flood(2, at: 100)
        try #require(standing.isThrottled)
        #expect(!flood(1, at: 101).isThrottled)
        _ = throttle.throttles(2, &standing, now: start + 200)
        #expect(!flood(1, at: 300).isThrottled)
    }

    @Test(arguments: [false, true]) func aConnectionReturnsWithTheCalmOrInItsTurn(overloadLasts: Bool) throws {
        _ = flood(1, at: 0)
        var standing = flood(2, at: 100)
        try #require(standing.isThrottled)
        var time: UInt64 = 100
        while time < 20_000, !throttle.releases(&standing, now: start + time) {
            time += 100
            if overloadLasts { _ = flood(1, at: time) }
        }
        #expect(overloadLasts ? (5100...15_100).contains(time) : time == 500)
    }
}
