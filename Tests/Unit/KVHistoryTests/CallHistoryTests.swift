import KVHistory
import Testing

/// The rules for counters, locks and transactions find what is wrong, and only that.
@Suite struct CallHistoryTests {
    private func isGood(losses: [Loss] = [], _ fill: (inout CallHistory) -> Void) -> Bool {
        var history = CallHistory()
        fill(&history)
        return history.violations(losses: losses).isEmpty
    }

    private func added(_ amount: Int64, gives counter: Int64, at time: UInt64) -> CallHistory.Increment {
        .init(amount: amount, .added(counter: counter, version: time), Span(time, time + 1))
    }

    @Test func aCounterIsTheSumOfItsIncrements() {
        let (first, inDoubt) = (added(2, gives: 2, at: 10), CallHistory.Increment(amount: 5, .unknown, Span(1, 2)))
        #expect(isGood { $0.increments = [first, added(3, gives: 5, at: 20)] })
        #expect(!isGood { $0.increments = [first, added(3, gives: 3, at: 20)] })
        #expect(!isGood { $0.increments = [first, added(3, gives: 8, at: 20)] })
        #expect(isGood { $0.increments = [first, inDoubt, added(3, gives: 10, at: 20)] })
        #expect(!isGood { $0.increments = [first, inDoubt, added(3, gives: 15, at: 20)] })
        let loss = Loss(shard: 1, span: Span(14, 16))
        #expect(isGood(losses: [loss]) { $0.increments = [first, added(3, gives: 3, at: 20)] })
    }

    @Test func aLimitRefusesExactlyWhatPassesIt() {
        #expect(isGood { $0.increments = [.init(amount: 2, limit: 1, .refused(counter: 0), Span(1, 2))] })
        #expect(!isGood { $0.increments = [.init(amount: 2, limit: 2, .refused(counter: 0), Span(1, 2))] })
        #expect(!isGood { $0.increments = [.init(amount: 2, limit: 1, .added(counter: 2, version: 1), Span(1, 2))] })
    }

    @Test func turnsAtALockFollowEachOther() {
        let first = CallHistory.Turn(token: 5, call: Span(1, 2), until: 10)
        #expect(isGood { $0.turns = [first, .init(token: 6, call: Span(3, 11), until: 20)] })
        #expect(!isGood { $0.turns = [first, .init(token: 6, call: Span(3, 9), until: 20)] })
        #expect(!isGood { $0.turns = [first, .init(token: 4, call: Span(3, 11), until: 20)] })
    }

    @Test func onlyOlderRecordsExplainHalfATransaction() {
        let half = CallHistory.Doubt("half", Span(0, 9), needsOlderRecords: true)
        #expect(!isGood(losses: [Loss(shard: 1, span: Span(4, 5))]) { $0.doubts = [half] })
        #expect(isGood(losses: [Loss(shard: 1, span: Span(4, 5), remains: .older)]) { $0.doubts = [half] })
    }
}
