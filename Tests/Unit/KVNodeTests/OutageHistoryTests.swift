import KVCore
import KVMembership
import Testing

@testable import KVNode

struct OutageHistoryTests {
    private func at(_ seconds: UInt64) -> MonotonicTime { .zero + 1000 * seconds }

    private func outages(_ periods: ClosedRange<UInt64>...) -> OutageHistory {
        var outages = OutageHistory()
        for period in periods {
            outages.update(silentSince: at(period.lowerBound), now: at(period.lowerBound))
            outages.update(silentSince: nil, now: at(period.upperBound))
        }
        return outages
    }

    /// For how many seconds bytes that arrive now may have been held up.
    private func delay(_ outages: OutageHistory, sentAfter: UInt64 = 0, now: UInt64) -> UInt64 {
        outages.delay(sentAfter: at(sentAfter), arrivedAt: at(now), now: at(now)) / 1000
    }

    @Test func bytesMayBeOldForAsLongAgainAsTheAbsenceHasLasted() {
        var outages = outages(100...120)
        #expect([120, 140, 141].map { delay(outages, now: $0) } == [20, 40, 0])
        outages.update(silentSince: nil, now: at(141))
        #expect(outages.isEmpty)
    }

    @Test func retransmissionsEndAfterTwoMinutes() {
        #expect([4120, 4121].map { delay(outages(1000...4000), now: $0) } == [3120, 0])
    }

    @Test func bytesAreNoOlderThanTheirConnection() {
        #expect([90, 115, 120].map { delay(outages(100...120), sentAfter: $0, now: 125) } == [25, 10, 0])
    }

    @Test func aShortAbsenceDoesNotHideALongOne() {
        #expect(delay(outages(100...120, 122...123), now: 130) == 30)
    }

    @Test func aNodeIsCutOffSinceItLastHeardAnybody() {
        let log = OutageRecorder(noticeMilliseconds: 3000)
        log.update(Connectivity(silentPeers: ["n2": at(100)], isolation: .none), now: at(101))
        #expect(log.contents.own.isEmpty)
        log.update(Connectivity(silentPeers: ["n2": at(100), "n3": at(110)], isolation: .cutOff), now: at(111))
        #expect(delay(log.contents.own, now: 115) == 5)
        #expect(log.contents.peers.mapValues { delay($0, now: 115) } == ["n2": 15, "n3": 5])
        for now: UInt64 in [115, 131] { log.update(Connectivity(silentPeers: [:], isolation: .none), now: at(now)) }
        #expect(log.contents == OutageRecorder.Contents())
    }

    @Test func theTimeInWhichANodeAcceptsWritesAloneCountsOnceItsPeersReturn() {
        let log = OutageRecorder(noticeMilliseconds: 3000)
        log.update(Connectivity(silentPeers: ["n2": at(100)], isolation: .cutOff), now: at(101))
        for now: UInt64 in [110, 120, 130] {
            log.update(Connectivity(silentPeers: ["n2": at(100)], isolation: .acceptingWrites), now: at(now))
            #expect(delay(log.contents.own, now: now) == (now <= 120 ? now - 100 : 0))
        }
        log.update(Connectivity(silentPeers: [:], isolation: .none), now: at(140))
        #expect([145, 180, 181].map { delay(log.contents.own, now: $0) } == [45, 80, 0])
    }
}
