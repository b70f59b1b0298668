import KVCore
import KVServerProtocol
import KVWire
import Testing

@testable import KVEventLoop

@Suite struct LoadShedderTests {
    private static let start = LoopTime(milliseconds: 1_000_000)

    /// A shedder whose caller has been late for 100 ms.
    private func overloaded() -> LoadShedder {
        var shedder = LoadShedder(maxWaitMilliseconds: 100)
        for now: UInt64 in 0...100 {
            _ = shedder.shedding(waited: 50, now: Self.start + now)
            shedder.noteTurn(nanoseconds: 1_000_000, refusing: 0, isDrained: false)
        }
        return shedder
    }

    @Test(arguments: [20, 200, 5000])
    func afterAStallOnlyRequestsWhoseCallersHaveGivenUpAreRefused(stall: UInt64) {
        var shedder = LoadShedder(maxWaitMilliseconds: 100)
        for round: UInt64 in 1...3 {
            for late: UInt64 in 0..<50 {
                let shedding = shedder.shedding(waited: stall + late, now: Self.start + round * 10_000 + late)
                #expect(shedding == Shedding(timeouts: stall + late))
                shedder.noteTurn(nanoseconds: 1_000_000, refusing: 0, isDrained: late == 49)
            }
        }
    }

    @Test func aStallRefusesNothingInAShortQueueThatStands() {
        var shedder = LoadShedder(maxWaitMilliseconds: 100)
        for now: UInt64 in 0..<1000 {
            let waited: UInt64 = (500..<520).contains(now) ? 150 : 20
            #expect(shedder.shedding(waited: waited, now: Self.start + now) == Shedding(timeouts: waited))
            shedder.noteTurn(nanoseconds: 1_000_000, refusing: 0, isDrained: false)
        }
    }

    /// A small receive buffer empties quickly, while the client's send buffer holds requests for many times as long.
    @Test(arguments: [false, true]) func aShortWaitIsLateIfItsBacklogStands(hasBacklog: Bool) {
        var shedder = LoadShedder(maxWaitMilliseconds: 100)
        let sheddings = (0...100).map {
            shedder.shedding(waited: 30, queued: 1, hasBacklog: hasBacklog, now: Self.start + UInt64($0))
        }
        #expect(sheddings[99] == Shedding(timeouts: 30))
        #expect(sheddings[100] == (hasBacklog ? Shedding(timeouts: 120, timeoutsOfSimple: 300) : sheddings[99]))
    }

    @Test func inAQueueThatStandsAQuarterOfTheirTimeoutIsEnough() {
        var shedder = overloaded()
        let now = Self.start + 101
        #expect(shedder.shedding(waited: 49, now: now) == Shedding(timeouts: 49), "what is on time is answered")
        #expect(shedder.shedding(waited: 99, now: now) == Shedding(timeouts: 396))
        #expect(shedder.shedding(waited: 100, now: now) == Shedding(timeouts: 400, allSimple: true))
        _ = shedder.shedding(waited: 0, now: now + 100)
        #expect(shedder.shedding(waited: 99, now: now + 100) == Shedding(timeouts: 99), "none was late for a while")
    }

    /// A Redis command has 4 s, and one attempt to forward it 2 s.
    @Test func aRedisCommandMayWaitASecondAlsoIfItIsForwarded() {
        var shedder = overloaded()
        let now = Self.start + 101
        #expect(shedder.shedding(waited: 1000, now: now) == Shedding(timeouts: 4000, allSimple: true))
        #expect(shedder.shedding(waited: 1000, isForwarded: true, now: now) == Shedding(timeouts: 2000))
    }

    /// Views change during the first 300 ms, and the backlog is gone 140 ms later. A longer one is an overload.
    @Test func onlyTheWaitSinceTheLastChangeOfAViewCounts() {
        var shedder = LoadShedder(maxWaitMilliseconds: 100)
        for elapsed: UInt64 in 0...450 {
            let change = Self.start + min(elapsed, 300)
            let shedding = shedder.shedding(waited: 600, lastViewChange: change, now: Self.start + elapsed)
            if elapsed <= 440 { #expect(shedding == Shedding(timeouts: 600)) }
            if elapsed == 450 { #expect(shedding == Shedding(timeouts: 600, allSimple: true)) }
            shedder.noteTurn(nanoseconds: 1_000_000, refusing: 0, isDrained: false)
        }
    }

    @Test func refusalsTakeAFifthOfTheTimeHoweverLongTheQueueIs() {
        var (shedder, refusals) = (overloaded(), 0)
        for turn: UInt64 in 101...10_100 {
            let refuses = shedder.shedding(waited: 500, now: Self.start + turn) != Shedding(timeouts: 500)
            shedder.noteTurn(nanoseconds: 1_000_000, refusing: refuses ? 1_000_000 : 0, isDrained: false)
            if refuses { refusals += 1 }
        }
        #expect((2000...2030).contains(refusals))
    }

    @Test func beyondThatShareAConnectionGetsOneTurnAndItsRestIsRefused() {
        var shedder = overloaded()
        shedder.noteTurn(nanoseconds: 1_000_000_000, refusing: 1_000_000_000, isDrained: false)
        #expect(shedder.shedding(waited: 500, now: Self.start + 101) == Shedding(timeouts: 500))
        let rest = shedder.shedding(waited: 500, isUnderWay: true, now: Self.start + 102)
        #expect(rest == Shedding(timeouts: 2000, allSimple: true))
    }

    @Test func anOverloadShedsWhatHasExpiredInASocketButNoPipelinedCommand() {
        let call = ClientCall(port: .redis, command: 0, connection: 1, arrivedAt: .zero, timeoutMilliseconds: 4000)
        var run = RequestFrame(
            method: .run,
            requestID: 0,
            payload: .init(start: nil, count: 0),
            call: call,
            isRouted: true
        )
        var shedding = Shedding(timeouts: 1)
        shedding.overloadedAt = StopwatchTime(nanoseconds: 3_999_000_000)
        #expect(!shedding.refuses(run))
        shedding.overloadedAt = StopwatchTime(nanoseconds: 4_000_000_000)
        #expect(shedding.refuses(run))
        run.call.startedAt = StopwatchTime(nanoseconds: 1)
        #expect(!Shedding(timeouts: 10_000).refuses(run))
    }

    @Test func withoutABoundNothingIsRefused() {
        var shedder = LoadShedder(maxWaitMilliseconds: 0)
        for now: UInt64 in 0..<1000 { #expect(shedder.shedding(waited: now, now: Self.start + now) == .none) }
    }
}
