import KVHistory
import KVShardMap

/// Small histories of one key: first as a real register would answer, then perhaps with one thing changed.
struct RandomOperations {
    private var random: SeededRandom
    private(set) var operations: [Operation] = []
    private(set) var losses: [Span] = []

    init(seed: UInt64) {
        random = SeededRandom(seed: seed)
        let count = random.number(2...8)
        let length = random.number(5...30)
        var moments: [(time: Int, isLoss: Bool, span: Span)] = []
        for _ in 0..<count {
            let begin = random.number(0...length)
            let end = begin + random.number(0...6)
            let isLoss = random.chance(0.05)
            moments.append((random.number(begin...end), isLoss, Self.span(begin, end)))
        }
        var value: [UInt8]?
        for (number, moment) in moments.sorted(by: { $0.time < $1.time }).enumerated() {
            if moment.isLoss {
                losses.append(moment.span)
                value = nil
            } else {
                operations.append(call(number, moment.span, &value))
            }
        }
        if random.chance(0.6) { spoil() }
        // Of writes in doubt that nobody saw, the fast search keeps the end only for plain Deletes.
        for index in operations.indices where operations[index].outcome == .unknown {
            if operations[index].action != .write(nil, .none) || random.chance(0.5) {
                operations[index].span.end = Span.never
            }
        }
    }

    /// In milliseconds.
    private static func span(_ begin: Int, _ end: Int) -> Span { Span(UInt64(begin) * 1000, UInt64(end) * 1000) }

    private mutating func call(_ number: Int, _ span: Span, _ value: inout [UInt8]?) -> Operation {
        func operation(_ action: Operation.Action, _ outcome: Operation.Outcome = .done, ttl: UInt64 = 0) -> Operation {
            Operation(
                client: "c\(number)",
                key: [1],
                action: action,
                ttlMilliseconds: ttl,
                outcome: outcome,
                span: span
            )
        }
        if random.chance(0.5) { return operation(.read(value)) }
        let next: [UInt8]? = random.chance(0.3) ? nil : [UInt8(number)]
        var condition = Operation.Condition.none
        if random.chance(0.3) { condition = random.chance(0.5) ? .absent : .value([UInt8(random.number(0...number))]) }
        let holds =
            switch condition {
            case .none: true
            case .absent: value == nil
            case .value(let expected): value == expected
            }
        if random.chance(0.25) {
            if holds && random.chance(0.5) { value = next }
            return operation(.write(next, condition), .unknown)
        }
        if !holds { return operation(.read(value)) }
        value = next
        return operation(
            .write(next, condition),
            ttl: next != nil && random.chance(0.2) ? UInt64(random.number(1...8)) : 0
        )
    }

    private mutating func spoil() {
        guard let index = operations.indices.randomElement(using: &random) else { return }
        if case .read = operations[index].action, random.chance(0.7) {
            operations[index].action = .read(random.chance(0.3) ? nil : [UInt8(random.number(0...operations.count))])
        } else {
            let begin = random.number(0...30)
            operations[index].span = Self.span(begin, begin + random.number(0...3))
        }
    }
}
