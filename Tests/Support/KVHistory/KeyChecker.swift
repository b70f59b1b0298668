/// Brings the operations on one key into the form in which `OrderSearch` looks for an order, and says in words where
/// there is none.
///
/// Values are numbered; 0 = there is none. What nobody knows the outcome of counts as done if its value was seen, and
/// ends when that was. Else it matters only if it may have left the key without a value.
struct KeyChecker {
    private let operations: [Operation]
    private let tolerance: History.ExpiryTolerance
    private var numbers: [[UInt8]: Int] = [:]
    private var search = OrderSearch()
    /// Which operation a step is; -1 = a loss.
    private var origins: [Int] = []
    /// Of the Deletes in doubt that the search has as steps.
    private var closedDeletes: [Span] = []

    init(_ operations: [Operation], losses: [Span], _ tolerance: History.ExpiryTolerance) {
        self.operations = operations
        self.tolerance = tolerance
        // A replica that was about to join may have had this key.
        for loss in losses { add(OrderSearch.Step(value: 0, isOptional: true, span: loss), -1) }
        var open: [Int] = []
        for (index, operation) in operations.enumerated() {
            switch operation.action {
            case .read(let value):
                add(OrderSearch.Step(value: number(value), isRead: true, span: operation.span), index)
            case .write where operation.outcome == .done: addWrite(index, end: operation.span.end)
            case .write where operation.outcome == .unknown: open.append(index)
            case .write: break
            }
        }
        // One that was seen may show by its condition that another one was.
        while let place = open.firstIndex(where: { firstSeen($0) != nil }) {
            let index = open.remove(at: place)
            addWrite(index, end: min(firstSeen(index)!, operations[index].span.end))
        }
        let removals = earliestRemovals(among: open)
        for index in open { if let time = removals[index] { addRemoval(index, from: time) } }
    }

    /// When somebody first saw what a write wrote.
    private mutating func firstSeen(_ index: Int) -> UInt64? {
        guard case .write(let value?, _) = operations[index].action else { return nil }
        return search.firstSeen[number(value)]
    }

    private mutating func number(_ value: [UInt8]?) -> Int {
        guard let value else { return 0 }
        if let number = numbers[value] { return number }
        numbers[value] = numbers.count + 1
        return numbers.count
    }

    private mutating func add(_ step: OrderSearch.Step, _ origin: Int) {
        search.add(step)
        origins.append(origin)
    }

    private mutating func addWrite(_ index: Int, end: UInt64) {
        let operation = operations[index]
        guard case .write(let value, let condition) = operation.action else { return }
        let number = number(value)
        let step = OrderSearch.Step(
            expected: expected(condition),
            value: number,
            span: Span(operation.span.begin, max(operation.span.begin, end))
        )
        add(step, index)
        if operation.ttlMilliseconds > 0 { search.canVanish(number, from: earliestEnd(of: operation)) }
    }

    /// A write that nobody saw: all that it can have done is to leave the key without a value.
    private mutating func addRemoval(_ index: Int, from time: UInt64) {
        guard case .write(_, let condition) = operations[index].action else { return }
        let span = operations[index].span
        // Each of them that is under way doubles the search. Beyond a few, they may take effect at any later time.
        let isCheap = closedDeletes.count { !$0.precedes(span) && !span.precedes($0) } < 4
        switch condition {
        case .none where operations[index].value == nil && span.end != Span.never && isCheap:
            closedDeletes.append(span)
            add(OrderSearch.Step(value: 0, isOptional: true, span: span), index)
        case .none: search.spareRemovals.append(time)
        case .absent: break
        case .value(let value): search.canVanish(number(value), from: time)
        }
    }

    /// When what each write wrote may be gone: by itself, or by other unseen writes that have it as their condition.
    private func earliestRemovals(among unseen: [Int]) -> [Int: UInt64] {
        let writers = Dictionary(grouping: unseen) { operations[$0].value }
        var times: [Int: UInt64] = [:]
        var changed: [Int] = []
        func lower(_ index: Int, to time: UInt64) {
            guard time < times[index] ?? .max else { return }
            times[index] = time
            changed.append(index)
        }
        for index in unseen {
            let operation = operations[index]
            if operation.value == nil {
                lower(index, to: operation.span.begin)
            } else if operation.ttlMilliseconds > 0 {
                lower(index, to: earliestEnd(of: operation))
            }
        }
        while let index = changed.popLast() {
            guard case .write(_, .value(let expected)) = operations[index].action else { continue }
            for writer in writers[expected] ?? [] {
                lower(writer, to: max(times[index]!, operations[writer].span.begin))
            }
        }
        return times
    }

    private mutating func expected(_ condition: Operation.Condition) -> Int? {
        switch condition {
        case .none: nil
        case .absent: 0
        case .value(let value): number(value)
        }
    }

    private func earliestEnd(of write: Operation) -> UInt64 {
        let life = Double(write.ttlMilliseconds) * (1 - tolerance.drift) * 1000
        return write.span.begin + UInt64(life) - min(UInt64(life), tolerance.earlyMilliseconds * 1000)
    }

    // MARK: The verdict

    mutating func violation() -> Violation? {
        if let late = expiredRead() { return late }
        guard let failure = search.run() else { return nil }
        let index = origins[failure.step]
        let names = Dictionary(uniqueKeysWithValues: numbers.map { ($1, text(of: $0)) })
        let values = failure.values.sorted().map { names[$0] ?? "nothing" }.joined(separator: " or ")
        let subject = index < 0 ? "the loss of all records" : operations[index].description
        return Violation(
            operation: operations[max(0, index)],
            description: "no order explains \(subject): before it ended, the key had \(values)"
        )
    }

    /// A value that was read though its time was over. That time has begun when the write is known to be committed.
    private func expiredRead() -> Violation? {
        var ends: [[UInt8]: UInt64] = [:]
        for operation in operations where operation.ttlMilliseconds > 0 && operation.outcome == .done {
            guard let value = operation.value else { continue }
            let life = Double(operation.ttlMilliseconds) * (1 + tolerance.drift) * 1000
            let late = tolerance.lateMilliseconds + tolerance.lateValues[value, default: 0]
            ends[value] = operation.span.end + UInt64(life) + late * 1000
        }
        for operation in operations {
            if case .read(let value?) = operation.action, let end = ends[value], operation.span.begin > end {
                return Violation(operation: operation, description: "\(operation) saw a value that had expired")
            }
        }
        return nil
    }
}
