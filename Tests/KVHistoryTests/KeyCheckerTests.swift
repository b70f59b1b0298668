import KVHistory
import KVSharding
import Testing

@Suite struct KeyCheckerTests {
    private static let expiry = History.ExpiryTolerance(drift: 0, milliseconds: 0)

    private func violations(_ operations: [Operation], losses: [Span] = []) -> [Violation] {
        var history = History()
        history.operations = operations
        history.losses = losses.map { Loss(shard: 1, span: $0) }
        history.expiryTolerance = Self.expiry
        return history.violations()
    }

    /// The fast search finds an order exactly where trying them all does.
    @Test func fastSearchAgreesWithThePlainOne() {
        var bad = 0
        for seed in 0..<20_000 as Range<UInt64> {
            let drawn = RandomOperations(seed: seed)
            let hasOrder = PlainSearch(
                Loss.separate(drawn.operations, by: drawn.losses.map { Loss(shard: 1, span: $0) }),
                losses: drawn.losses
            ).hasOrder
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

    @Test func aWriteUnderWayMayBeRepeatedAfterALoss() {
        let operations = [
            write("a", 0...20), read("a", 1...2), read(nil, 11...12), read("a", 21...22), read(nil, 23...24),
        ]
        #expect(violations(Array(operations.dropLast()), losses: [Span(5000, 8000)]).isEmpty)
        #expect(violations(operations, losses: [Span(5000, 8000)]).count == 1)
        #expect(violations(Array(operations.dropLast())).count == 1)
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
