import KVCore
import Testing

@testable import KVMembership

@Suite struct LinkQualityTests {
    private func at(_ milliseconds: UInt64) -> MonotonicTime { MonotonicTime.zero + 100_000 + milliseconds }

    private func fail(_ link: inout LinkQuality, from start: UInt64, to end: UInt64) {
        for time in stride(from: start, to: end, by: 500) {
            link.noteFailedHeartbeat(isRefused: false, isOutage: true, now: at(time))
        }
        link.noteAnswer(isLate: false, now: at(end))
    }

    @Test func aLinkThatFailsTwiceIsUnstableForSomeTime() {
        var link = LinkQuality()
        fail(&link, from: 0, to: 6000)
        #expect(!link.isUnstable(now: at(6000)))
        fail(&link, from: 9000, to: 10_000)
        #expect(link.isUnstable(now: at(15_000)) && !link.isUnstable(now: at(20_000)))
        link.forgetFaults()
        #expect(!link.isUnstable(now: at(15_000)))
    }

    @Test func manySlowAnswersMakeALinkUnstable() {
        var link = LinkQuality()
        for time in stride(from: UInt64(0), to: 60_000, by: 3000) { link.noteAnswer(isLate: true, now: at(time)) }
        #expect(!link.isUnstable(now: at(57_000)))
        for time in stride(from: UInt64(60_000), to: 63_000, by: 500) { link.noteAnswer(isLate: true, now: at(time)) }
        #expect(link.isUnstable(now: at(63_000)) && !link.isUnstable(now: at(74_000)))
    }

    @Test func distanceIsNoDelay() {
        var link = LinkQuality()
        for _ in 1...25 { link.noteDelay(roundTrip: 80, flush: 0) }
        #expect(link.delayMilliseconds == 0)
        for _ in 1...15 { link.noteDelay(roundTrip: 100, flush: 30) }
        #expect(link.delayMilliseconds == 50)
    }
}
