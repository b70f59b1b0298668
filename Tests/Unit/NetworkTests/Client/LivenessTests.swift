import Testing

@testable import KVConnections

@Suite struct LivenessTests {
    private let untilTheEnd: [Liveness.Step] = [.wait, .ping, .suspect, .wait, .wait, .giveUp]

    @Test func bytesThatTheSocketTakesAreNoSignOfLife() {
        var liveness = Liveness()
        let steps = (1...6).map { (count: UInt64) in
            _ = liveness.sent()
            return liveness.check(written: count, isBlocked: false)
        }
        #expect(steps == untilTheEnd)
    }

    @Test func roomInAFullSocketIsASignOfLife() {
        var liveness = Liveness()
        _ = liveness.sent()
        let moving = (1...20).map { liveness.check(written: $0, isBlocked: true) }
        let stuck = (1...5).map { _ in liveness.check(written: 20, isBlocked: true) }
        #expect(moving.allSatisfy { $0 == .wait })
        #expect(stuck == Array(untilTheEnd.dropFirst()))
    }

    @Test func theChecksRestWhileNoAnswerIsDue() {
        var liveness = Liveness()
        let beginnings = [liveness.sent(), liveness.sent()]
        liveness.heard(isAnswerDue: false)
        let step = liveness.check(written: 1, isBlocked: false)
        let beginsAgain = liveness.sent()
        #expect(beginnings == [true, false] && step == .rest && beginsAgain)
    }
}
