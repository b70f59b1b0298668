import KVHistory
import KVShardMap
import TestTiers
import Testing

@Suite struct KeyCheckerTests {
    private static let expiry = History.ExpiryTolerance(drift: 0, earlyMilliseconds: 0, lateMilliseconds: 0)

    private func violations(_ operations: [Operation], losses: [Span] = []) -> [Violation] {
        violations(operations, after: losses.map { Loss(shard: 1, span: $0) })
    }

    private func violations(_ operations: [Operation], after losses: [Loss]) -> [Violation] {
        var history = History()
        history.operations = operations
        history.losses = losses
        history.expiryTolerance = Self.expiry
        return history.violations()
    }

    /// The fast search finds an order exactly where trying them all does.
    @Test(.slow) func fastSearchAgreesWithThePlainOne() {
        var bad = 0
        for seed in 0..<20_000 as Range<UInt64> {
            let drawn = RandomOperations(seed: seed)
            let hasOrder = PlainSearch(drawn.operations, losses: drawn.losses).hasOrder
            bad += hasOrder ? 0 : 1
            let found = violations(drawn.operations, losses: drawn.losses)
            // A value that outlives its time breaks no order; it is told first.
            if hasOrder ? !found.allSatisfy({ $0.description.contains("expired") }) : found.isEmpty {
                Issue.record("seed \(seed), order \(hasOrder): \(found) \(drawn.losses) \(drawn.operations)")
                return
            }
        }
        #expect((2000...18_000).contains(bad), "both outcomes have to be common: \(bad)")
    }

    // MARK: Told one by one

    private func write(
        _ value: String?,
        _ span: ClosedRange<UInt64>,
        ttl: UInt64 = 0,
        _ outcome: Operation.Outcome = .done
    )
        -> Operation
    {
        Operation(
            client: "w",
            key: [1],
            action: .write(value.map { Array($0.utf8) }, .none),
            ttlMilliseconds: ttl,
            outcome: outcome,
            span: Span(span.lowerBound * 1000, outcome == .unknown ? Span.never : span.upperBound * 1000)
        )
    }

    private func read(_ value: String?, _ span: ClosedRange<UInt64>) -> Operation {
        let action = Operation.Action.read(value.map { Array($0.utf8) })
        return Operation(
            client: "r",
            key: [1],
            action: action,
            span: Span(span.lowerBound * 1000, span.upperBound * 1000)
        )
    }

    @Test func aSetThatShowsVanishesAndShowsAgainIsFound() {
        let operations = [
            write("a", 0...9, .unknown), write("b", 1...2), read("a", 3...4), read("b", 5...6), read("a", 7...8),
        ]
        #expect(violations(operations).count == 1)
        #expect(violations(Array(operations.dropLast(2))).isEmpty)
    }

    @Test func aReadOfAnOlderValueIsFound() {
        #expect(violations([write("a", 0...1), write("b", 2...3), read("a", 4...5)]).count == 1)
        #expect(violations([write("a", 0...1), write("b", 2...4), read("a", 4...5)]).isEmpty)
    }

    @Test func aLostValueIsFoundUnlessTheShardBeganEmpty() {
        let operations = [write("a", 0...1), read(nil, 10...11)]
        #expect(violations(operations).count == 1)
        #expect(violations(operations, losses: [Span(5000, 8000)]).isEmpty)
    }

    @Test(arguments: [Loss.Remains.nothing, .all])
    func aCallCountsTwiceOnlyAfterALossWithWrongClocks(remains: Loss.Remains) {
        let loss = Loss(shard: 1, span: Span(5000, 8000), remains: remains)
        let wrongClocks = Loss(shard: 1, span: loss.span, remains: remains, repeatsCalls: true)
        let seen = [read("a", 1...2), write("b", 11...12), read("a", 21...22)]
        #expect(violations([write("a", 0...20)] + seen, after: [loss]).count == 1)
        #expect(violations([write("a", 0...20)] + seen, after: [wrongClocks]).isEmpty)
        #expect(violations([write("a", 0...3)] + seen, after: [wrongClocks]).count == 1, "it was not under way")
    }

    @Test func aWriteRepeatsOnceForEachLoss() {
        let losses = (1...10 as ClosedRange<UInt64>).map {
            Loss(shard: 1, span: Span(2000 * $0, 2000 * $0 + 500), remains: .all, repeatsCalls: true)
        }
        #expect(losses.reduce([write("a", 0...50)]) { $1.allowingRepeats($0) }.count == 11)
    }

    @Test func aRecoverysCopyIsReadFromItsViewOn() {
        let first = write("a", 0...1)
        var loss = Loss(shard: 1, span: Span(2000, 9000), remains: .exactly([first.key: nil], isInconsistent: true))
        loss.viewWrittenAt = 5000
        #expect(violations([first, read(nil, 6...7)], after: [loss]).isEmpty)
        #expect(violations([first, read(nil, 3...4)], after: [loss]).count == 1)
        #expect(violations([first, read(nil, 6...6), read("a", 7...8)], after: [loss]).count == 1)
    }

    @Test func aSupersededRecoveryExplainsOnlyTheReadsOfItsOwnTime() {
        let first = write("a", 0...1)
        var loss = Loss(shard: 1, span: Span(2000, 9000), remains: .superseded)
        loss.viewWrittenAt = 5000
        #expect(violations([first, read(nil, 6...7), read("a", 10...11)], after: [loss]).isEmpty)
        #expect(violations([first, read(nil, 3...4)], after: [loss]).count == 1)
        #expect(violations([first, read(nil, 10...11)], after: [loss]).count == 1)
    }

    @Test func aLossFromMemoryAloneTakesNoValue() {
        let loss = Loss(shard: 1, span: Span(5000, 8000), remains: .all)
        #expect(violations([write("a", 0...1), read(nil, 10...11)], after: [loss]).count == 1)
    }

    @Test func aCallThatTookEffectTwiceInARowIsFound() {
        let operations = [write("a", 0...9), read("a", 1...2).with(version: 1)]
        #expect(violations(operations + [read("a", 3...4).with(version: 1)]).isEmpty)
        #expect(violations(operations + [read("a", 3...4).with(version: 2)]).count == 1)
    }

    @Test(arguments: [Loss.Remains.nothing, .older, .all]) func versionsGrowAcrossALoss(remains: Loss.Remains) {
        let loss = Loss(shard: 1, span: Span(5000, 8000), remains: remains, repeatsCalls: true)
        for version in 4...6 as ClosedRange<UInt64> {
            let operations = [
                write("a", 0...1).with(version: 5), write("b", 10...11), read("b", 12...13).with(version: version),
            ]
            #expect(violations(operations, after: [loss]).isEmpty == (version > 5))
        }
    }

    @Test func versionsOfConcurrentWritesFollowWhatReadersSaw() {
        let writes = [write("a", 0...9).with(version: 2), write("b", 0...9).with(version: 1)]
        #expect(violations(writes + [read("b", 1...2), read("a", 3...4)]).isEmpty)
        #expect(violations(writes + [read("a", 1...2), read("b", 3...4)]).count == 1)
        var swap = writes[1]
        swap.action = .write(Array("b".utf8), .value(Array("a".utf8)))
        #expect(violations([writes[0], swap]).count == 1)
    }

    @Test func anOlderDiskMayShowAnOlderVersion() {
        let operations = [write("a", 0...1).with(version: 1), write("b", 2...3).with(version: 2), read("a", 10...11)]
        #expect(violations(operations, after: [Loss(shard: 1, span: Span(5000, 8000), remains: .older)]).isEmpty)
    }

    @Test func aRecoverySetsAKeyBackToExactlyOneValue() {
        let writes = [
            write("a", 0...1).with(version: 1), write("b", 2...3).with(version: 2), write("c", 4...4).with(version: 3),
        ]
        func recovery(to value: String?, of key: [UInt8]? = nil, at end: UInt64 = 8000) -> Loss {
            let values = [key ?? writes[0].key: value.map { Array($0.utf8) }]
            return Loss(shard: 1, span: Span(end - 3000, end), remains: .exactly(values, isInconsistent: false))
        }
        for seen in ["a", "b", "c", nil] {
            let operations = writes + [read(seen, 10...11)]
            #expect(violations(operations, after: [recovery(to: "b")]).isEmpty == (seen == "b"))
            #expect(violations(operations, after: [recovery(to: nil)]).isEmpty == (seen == nil))
            #expect(violations(operations, after: [recovery(to: "b", of: [9])]).isEmpty == (seen == "c"))
        }
        let twice = writes + [read("b", 10...11), write("d", 12...13), read("b", 20...21)]
        #expect(violations(twice, after: [recovery(to: "b")]).count == 1)
        #expect(violations(twice, after: [recovery(to: "b"), recovery(to: "b", at: 18_000)]).isEmpty)
        #expect(violations(writes + [read("b", 5...6)], after: [recovery(to: "b")]).count == 1, "it came too early")
    }

    @Test func onlyAValueWhoseCopyWasLateMayEndLate() {
        var history = History()
        history.operations = [write("a", 0...1, ttl: 5), read("a", 300...301)]
        history.expiryTolerance.lateValues = [Array("b".utf8): 300]
        #expect(history.violations().count == 1)
        history.expiryTolerance.lateValues = [Array("a".utf8): 300]
        #expect(history.violations().isEmpty)
    }

    @Test(arguments: ["late", nil]) func aLaterCallClosesAWriteInDoubt(value: String?) {
        let inDoubt = write(value, 2...3, .unknown).asCall(endingAt: 3)
        let seen = [write("a", 0...1), inDoubt, read("a", 10...11), read(value, 12...13)]
        var later = write("other", 5...6).asCall(endingAt: 6)
        later.key = [2]
        #expect(violations(seen).isEmpty)
        #expect(violations(seen + [later]).count == 1)
        var older = write("older", 1...7).asCall(endingAt: 7)
        older.key = [3]
        later.call = Operation.Call(series: "another client", end: 6000)
        #expect(violations(seen + [later]).isEmpty)
    }

    @Test func aLockEndsNoEarlierWhereMessagesAreSlow() {
        var history = History()
        history.expiryTolerance.lateMilliseconds = 1000
        history.operations = [write("a", 0...50, ttl: 100), read(nil, 70...80)]
        #expect(history.violations().count == 1)
        history.operations = [write("a", 0...50, ttl: 100), read(nil, 70...100)]
        #expect(history.violations().isEmpty)
    }

    @Test func aValueThatOutlivesItsTimeIsFound() {
        #expect(violations([write("a", 0...1, ttl: 5), read("a", 5...6)]).isEmpty)
        #expect(violations([write("a", 0...1, ttl: 5), read("a", 7...8)]).count == 1)
        #expect(violations([write("a", 0...1, ttl: 5), read(nil, 3...4)]).count == 1)
    }

    @Test func aValueThatNobodyWroteIsFound() {
        #expect(violations([read("a", 0...1)]).count == 1)
        #expect(violations([write("a", 0...1, .failed), read("a", 2...3)]).count == 1)
    }

    /// Far more operations than could be tried in every order.
    @Test func manyOperationsAtATimeAreQuicklyChecked() {
        var operations: [Operation] = []
        for round in 0..<500 as Range<UInt64> {
            let begin = round * 10
            for number in 0..<10 { operations.append(write("\(round).\(number)", begin...begin + 9)) }
            operations.append(write(nil, begin...begin + 9))
            for number in 0..<5 { operations.append(read("\(round).\(number)", begin...begin + 9)) }
            operations.append(read(nil, begin...begin + 9))
        }
        #expect(violations(operations).isEmpty)
    }

    @Test func aDeleteInDoubtMayFollowASetInDoubt() {
        var delete = write(nil, 5...6, .unknown)
        delete.action = .write(nil, .value(Array("b".utf8)))
        let writes = [write("a", 0...1), write("b", 2...3, .unknown), delete]
        #expect(violations(writes + [read(nil, 7...8)]).isEmpty)
        #expect(!violations(writes + [read(nil, 3...4)]).isEmpty)
    }
}

extension Operation {
    fileprivate func with(version: UInt64) -> Operation {
        var operation = self
        operation.version = version
        return operation
    }

    fileprivate func asCall(endingAt milliseconds: UInt64) -> Operation {
        var operation = self
        operation.call = Call(series: "client", end: milliseconds * 1000)
        return operation
    }
}
