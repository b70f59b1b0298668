import KVHistory
import Testing

/// Each check accepts a correct history, and rejects the same history with one fault.
@Suite struct ObservationsTests {
    private let key = Array("k".utf8)

    private func write(_ value: UInt8?, _ span: Span, _ outcome: Operation.Outcome = .done, ttl: UInt64 = 0)
        -> Operation
    {
        let action = Operation.Action.write(value.map { [$0] }, .none)
        return Operation(client: "c", key: key, action: action, ttlMilliseconds: ttl, outcome: outcome, span: span)
    }

    private func heard(_ value: UInt8, version: UInt64, expires: Bool = false, at time: UInt64 = 100)
        -> Observations.WatchEvent
    {
        .set(key, value: [value], version: version, expires: expires, at: time)
    }

    private func observing(_ fill: (inout Observations) -> Void) -> Observations {
        var observations = Observations()
        fill(&observations)
        return observations
    }

    /// The text of the violations; empty = there is none.
    private func check(_ writes: [Operation] = [], losses: [Loss] = [], _ fill: (inout Observations) -> Void) -> String
    {
        observing(fill).violations(writes) { _ in losses }.joined(separator: "\n")
    }

    @Test func halfATransferIsFound() {
        #expect(check { $0.audits = [.init(balances: [-30, 0, 30], span: Span(1, 2))] }.isEmpty)
        #expect(check { $0.audits = [.init(balances: [-30, 0, 0], span: Span(1, 2))] }.contains("torn"))
    }

    @Test func twoOwnersOfALockAreFound() {
        func lock(nextAt begin: UInt64, losses: [Span] = []) -> String {
            check {
                $0.tenures = [.init(token: 6, requestedAt: 0, held: Span(begin, 50))]
                $0.tenures.append(.init(token: 5, requestedAt: 5, held: Span(10, 20)))
                $0.lockLosses = losses
            }
        }
        #expect(lock(nextAt: 21).isEmpty)
        #expect(lock(nextAt: 19).contains("two owners"))
        #expect(lock(nextAt: 19, losses: [Span(12, 15)]).isEmpty)
        #expect(lock(nextAt: 19, losses: [Span(1, 4), Span(30, 40)]).contains("two owners"))
    }

    @Test(arguments: [UInt64(4), 5, 6]) func tokensMustGrowEvenAcrossALoss(token: UInt64) {
        let text = check {
            $0.tenures = [.init(token: 5, requestedAt: 5, held: Span(10, 20))]
            $0.tenures.append(.init(token: token, requestedAt: 30, held: Span(40, 50)))
            $0.lockLosses = [Span(0, 60)]
        }
        #expect(token == 6 ? text.isEmpty : text.contains("do not grow"))
    }

    @Test func aScanWithoutALastingKeyIsFound() {
        func emptyScan(_ writes: Operation..., losses: [Loss] = []) -> String {
            check(writes, losses: losses) { $0.scans = [.init(items: [], span: Span(50, 60))] }
        }
        let set = write(1, Span(10, 20))
        #expect(emptyScan(set).contains("lacks"))
        for harmless in [
            write(nil, Span(1, 9)), write(nil, Span(61, 70)), write(nil, Span(30, 40), .failed), write(2, Span(55, 58)),
        ] {
            #expect(emptyScan(set, harmless).contains("lacks"))
        }
        for ending in [
            write(nil, Span(59, 70)), write(nil, Span(1, Span.never), .unknown), write(2, Span(30, 40), ttl: 1),
        ] {
            #expect(emptyScan(set, ending).isEmpty)
        }
        #expect(emptyScan(write(1, Span(10, 55))).isEmpty)
        #expect(emptyScan(set, losses: [Loss(shard: 1, span: Span(30, 40))]).isEmpty)
        #expect(emptyScan(set, losses: [Loss(shard: 1, span: Span(30, 40), remains: .all)]).contains("lacks"))
    }

    @Test func anUncommittedValueIsFoundInAScanAndInAWatch() {
        let cases: [(write: Operation, isValid: Bool)] = [
            (write(1, Span(10, 20)), true), (write(1, Span(10, Span.never), .unknown), true),
            (write(2, Span(10, 20)), false), (write(1, Span(10, 20), .failed), false),
            (write(1, Span(101, 110)), false),
        ]
        for (write, isValid) in cases {
            let scanned = check([write]) { $0.scans = [.init(items: [(key, [1])], span: Span(90, 100))] }
            let watched = check([write]) { $0.events = [heard(1, version: 7)] }
            for text in [scanned, watched] { #expect(isValid ? text.isEmpty : text.contains("uncommitted")) }
        }
    }

    @Test func aWatchedWriteInDoubtMustHaveHappened() {
        var history = History()
        history.operations = [
            write(1, Span(10, Span.never), .unknown),
            Operation(client: "c", key: key, action: .read(nil), span: Span(200, 210)),
        ]
        #expect(history.violations().isEmpty)
        let reads = observing { $0.events = [heard(1, version: 7)] }.watchedReads(history.operations) { _ in [] }
        history.operations += reads
        #expect(history.violations().count == 1)
    }

    @Test func aWatchThatGoesBackIsFound() {
        let writes = [write(1, Span(10, 20)), write(2, Span(30, 40))]
        let (old, new) = (heard(1, version: 7), heard(2, version: 8))
        #expect(check(writes) { $0.events = [old, new, new] }.isEmpty)
        #expect(check(writes) { $0.events = [new, .reset, old] }.isEmpty)
        #expect(check(writes) { $0.events = [new, old] }.contains("version 7 after 8"))
        #expect(check(writes) { $0.events = [new, .deleted(key, version: 7)] }.contains("version 7 after 8"))
    }

    @Test func aWatchThatMissesAChangeIsFound() {
        func differs(_ events: Observations.WatchEvent..., from version: UInt64?) -> Bool {
            observing { $0.events = events }.unwatchedKeys(of: version.map { [key: $0] } ?? [:]) == ["k"]
        }
        let set = heard(1, version: 7)
        #expect(!differs(set, from: 7) && differs(set, from: 8) && differs(set, from: nil))
        #expect(!differs(set, .deleted(key, version: 8), from: nil) && !differs(set, .reset, from: nil))
        #expect(differs(set, .reset, from: 7))
        #expect(!differs(set, heard(2, version: 8, expires: true), from: nil))
    }
}
