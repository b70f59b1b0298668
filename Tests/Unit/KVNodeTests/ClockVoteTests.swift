import KVCore
import Testing

@testable import KVNode
@testable import KVReplica

@Suite struct ClockVoteTests {
    private var vote = ClockVote(node: "n1", own: 0, lifetime: 3000)
    private var now = MonotonicTime(milliseconds: 1_000_000_000)

    /// Counts the errors of the clocks of n1, n2 and so on. An answer takes 10 ms each way, and nil is a silent node.
    private mutating func count(_ own: Int64, _ others: Int64?...) {
        now = now + 10_000
        for case (let number, let error?) in zip(2..., others) {
            vote.hear(WallTime(now, error - 10), from: "n\(number)", sentAt: now.earlier(by: 20), now: now)
        }
        vote.count(own: own, voters: others.indices.map { "n\($0 + 2)" }, now: now)
    }

    @Test(arguments: [Int64(-7_200_000), -1500, 1500, 7_200_000]) mutating func oneClockIsOutvoted(error: Int64) {
        count(0, error, 0)
        #expect(vote.agreed == 0...0 && vote.suspects == (abs(error) > 2000 ? ["n2"] : []))
        count(error, 0, 0)
        #expect(vote.agreed == -10...10 && vote.suspects == (abs(error) > 2000 ? ["n1"] : []))
    }

    @Test mutating func twoCloseClocksEncloseTheTime() {
        count(1500, 0, nil)
        #expect(vote.agreed == -10...1500)
    }

    @Test mutating func aMinorityAgreesOnNothing() {
        count(0, 9000, nil)
        #expect(vote.agreed == nil && vote.latest == 9010 && vote.suspects == ["n1", "n2"])
        count(9000, 0, nil)
        #expect(vote.earliest == -10)
        count(0, 0, nil, nil, nil)
        #expect(vote.agreed == nil && vote.suspects.isEmpty)
    }

    @Test mutating func theAgreedTimeRunsOnWithoutAMajority() {
        count(0, 0, 0)
        count(9000, nil, nil)
        #expect(!vote.hasMajority && vote.estimate == 0 && vote.suspects == ["n1"])
        count(9000, 9000, nil)
        #expect(vote.hasMajority && vote.estimate == 9000)
    }

    @Test mutating func afterALongPauseEitherClockMayBeRight() {
        count(0, 0, 0)
        now = now + 400_000
        for _ in 1...2 {
            count(8000, nil, nil)
            #expect(vote.agreed == 0...8000)
        }
    }
}
