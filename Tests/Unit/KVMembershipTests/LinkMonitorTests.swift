import KVCore
import KVMetadata
import KVShardMap
import KVWire
import Testing

@testable import KVMembership

/// R8, as n1 sees it.
@Suite struct LinkMonitorTests {
    private var known = ClusterState.ofN1()

    init() { known.pass(5000, heard: ["n2": [], "n3": []]) }

    @Test mutating func aLinkIsDownAfterHalfALeaseInWhichThisProcessRan() {
        known.pass(500, heard: ["n2": []])
        #expect(known.links.isInContact("n3") && known.links.row.down == [])
        known.pass(50, heard: ["n2": []])
        #expect(known.links.row.down == ["n3"])
        known.links.advance(to: known.now + 10_000)
        #expect(!known.links.isDown("n2") && !known.links.isInContact("n2"))
    }

    @Test(arguments: [220, 60_000] as [UInt64])
    mutating func pausesNeitherCountAsSilenceNorEraseIt(pause: UInt64) {
        // In each round the process runs for 225 ms.
        for round in 1...30 {
            known.links.advance(to: known.now + pause)
            known.pass(200, heard: ["n2": []])
            #expect(known.links.row.down == (round < 3 ? [] : ["n3"]) && known.links.isLost("n3") == (round >= 9))
        }
    }

    @Test mutating func storesThatKeepTimingOutBreakALinkDespitePauses() {
        for isDown in [false, true] {
            known.links.advance(to: known.now + 220)
            known.pass(300, heard: ["n2": [], "n3": []])
            known.links.appendTimedOut("n3")
            #expect(known.links.isDown("n3") == isDown)
        }
    }

    /// The heartbeat leaves late, as after a stall of n1, and then meets a stall of n3.
    @Test mutating func stallsAtBothEndsBreakNoLink() {
        known.pass(300, heard: ["n2": []])
        _ = sendHeartbeats()
        known.pass(250, heard: ["n2": []])
        #expect(known.links.row == .init() && known.links.isReached("n3"))
        known.pass(50, heard: ["n2": []])
        #expect(known.links.row == .init(down: ["n3"]))
    }

    /// P6: the link is down after 300 ms, which a stall of n3 and a long round trip could explain.
    @Test mutating func anAccusationNeedsARequestThatHasWaitedLongerThanAStall() {
        known.pass(200, heard: ["n2": []])
        _ = sendHeartbeats()
        known.pass(800, heard: ["n2": []])
        #expect(known.links.row == .init(down: ["n3"]) && !known.links.hasUrgentHeartbeat)
        known.pass(50, heard: ["n2": []])
        #expect(known.links.accusations == ["n3": []] && sendHeartbeats() == ["n2"])
        known.hear("n3")
        known.links.refresh(known.roster)
        #expect(known.links.accusations == [:])
    }

    /// P6: n3 may join as soon as it has started, so the refusals from before must not count against it.
    @Test mutating func aNewProcessIsNotAccusedOfItsPredecessorsRefusals() {
        let sentAt = known.now
        _ = known.links.heartbeatFailed("n3", sentAt: sentAt, isRefused: true)
        known.pass(50)
        #expect(known.links.row.accused == ["n3"])
        _ = known.links.heartbeatReceived(HeartbeatRequest(node: "n3", process: 13))
        _ = known.links.heartbeatFailed("n3", sentAt: sentAt, isRefused: true)
        known.pass(50)
        #expect(known.links.row.accused == [])
    }

    @Test mutating func aRestartedPeerIsLoggedAsBackOnlyAfterItHasAnswered() {
        known.roster.noteEnded([known.roster.incarnation(of: "n3")])
        known.pass(100, heard: ["n2": []])
        #expect(known.links.isLost("n3"))
        _ = known.links.heartbeatReceived(HeartbeatRequest(node: "n3", process: 13))
        #expect(known.links.tick(known.roster, TopologySummary()) == [])
        _ = known.links.heartbeatAnswered("n3", sentAt: known.now, HeartbeatResponse(process: 13, hasRoom: true))
        #expect(known.links.tick(known.roster, TopologySummary()) == [.peerBack(node: "n3")])
    }

    /// The answer of n2 has waited for the end of n1's pause. That of n3 comes later.
    @Test mutating func aPauseExcusesOnlyAnAnswerThatWaitedForIt() {
        known.pass(50)
        let (sentAt, asked) = (known.now, sendHeartbeats())
        known.links.advance(to: known.now + 300)
        for name in asked {
            known.pass(50)
            let answer = HeartbeatResponse(process: known.roster.incarnation(of: name), hasRoom: true)
            _ = known.links.heartbeatAnswered(name, sentAt: sentAt, answer)
        }
        known.links.refresh(known.roster)
        #expect(asked == ["n2", "n3"] && known.links.row == .init(late: ["n3"]))
    }

    private mutating func sendHeartbeats() -> [String] {
        let (roster, wall) = (known.roster, known.wall)
        return known.links.dueHeartbeats(roster, wall: wall).map(\.node).sorted()
    }

    /// Small AppendEntries requests succeed between those that time out, as when only large packets are lost.
    @Test mutating func anAppendThatTimesOutDuringAPauseHasTheHeartbeatsPadded() {
        known.links.advance(to: known.now + 220)
        known.pass(300, heard: ["n2": [], "n3": []])
        known.links.appendTimedOut("n3")
        known.links.appendSucceeded("n3")
        known.pass(200)
        let (roster, wall) = (known.roster, known.wall)
        let sizes = known.links.dueHeartbeats(roster, wall: wall).map(\.1.padding.count)
        #expect(!known.links.isDown("n3") && sizes == [9000, 9000])
    }

    /// Lets time pass while only n2 is a partner, and returns how many heartbeats each node got.
    private mutating func exchangeHeartbeats(_ milliseconds: UInt64, silent: String? = nil) -> [String: Int] {
        var counts: [String: Int] = [:]
        for _ in 0..<milliseconds / ReplicationTimes.tick {
            known.pass(ReplicationTimes.tick, partners: ["n2"])
            let now = known.now
            for name in sendHeartbeats() {
                counts[name, default: 0] += 1
                let answer = HeartbeatResponse(process: known.roster.incarnation(of: name), isGranted: true)
                if name == silent {
                    _ = known.links.heartbeatFailed(name, sentAt: now, isRefused: true)
                } else {
                    _ = known.links.heartbeatAnswered(name, sentAt: now, answer)
                }
            }
            #expect(silent != nil || known.links.isInContact("n3"))
        }
        return counts
    }

    @Test mutating func onlyPartnersGetFrequentHeartbeats() {
        #expect(exchangeHeartbeats(10_000) == ["n2": 50, "n3": 5])
        _ = exchangeHeartbeats(1000, silent: "n3")
        #expect(known.links.row.down == ["n3"])
        #expect(exchangeHeartbeats(10_000, silent: "n3") == ["n2": 50, "n3": 5])
    }

    @Test(arguments: [true, false]) mutating func eitherEndCanAskForFrequentHeartbeats(isOwnSurvey: Bool) {
        _ = exchangeHeartbeats(500)
        var request = HeartbeatRequest(node: "n3", process: 3)
        request.isFrequent = true
        if isOwnSurvey { known.links.survey() } else { _ = known.links.heartbeatReceived(request) }
        #expect(exchangeHeartbeats(450)["n3"] == 3)
        _ = exchangeHeartbeats(1000)
        #expect(exchangeHeartbeats(4000)["n3"] == 2)
    }

    /// No write of n1 waits for a node that shares no shard with it.
    @Test(arguments: [true, false]) mutating func onlyAPartnerCountsAsSlow(isPartner: Bool) {
        for _ in 0..<30 {
            known.pass(50, heard: ["n2": []], partners: isPartner ? ["n2", "n3"] : ["n2"])
            var answer = HeartbeatResponse(process: 3)
            answer.flushMilliseconds = 100
            let now = known.now
            _ = known.links.heartbeatAnswered("n3", sentAt: now, answer)
        }
        #expect(known.links.row.slow == (isPartner ? ["n3"] : []))
    }

    @Test mutating func aRowCountsWhileItsNodeAnswers() {
        known.pass(50, heard: ["n2": ["n3"], "n3": []])
        #expect(known.links.matrix.down == [.init("n3", "n2")])
        known.pass(550, heard: ["n3": []])
        #expect(known.links.matrix.down == [.init("n1", "n2")])
    }

    @Test mutating func aLinkWhoseStoreTimedOutIsDownAndThenLate() {
        known.links.appendTimedOut("n3")
        known.pass(1000, heard: ["n2": [], "n3": []])
        #expect(known.links.row == .init(down: ["n3"]))
        known.links.appendSucceeded("n3")
        known.pass(2900, heard: ["n2": [], "n3": []])
        #expect(known.links.row == .init(late: ["n3"]))
        known.pass(100, heard: ["n2": [], "n3": []])
        #expect(known.links.row == .init())
    }
}
