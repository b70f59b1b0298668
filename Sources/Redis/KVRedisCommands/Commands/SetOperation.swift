import KVRedisKeys

/// The commands that combine several sets or sorted sets. Caches use them to invalidate tags.
enum SetOperation {
    case union, intersection, difference

    /// SUNION, SINTER and SDIFF.
    func reply(to call: Call) throws {
        let result = try combine(call.arguments.dropFirst().map { try call.collection(.set, at: $0) }, call)
        call.reply.set(result.count)
        for item in result.items { try call.replyWithinLimit(item.name) }
    }

    /// SUNIONSTORE, SINTERSTORE and SDIFFSTORE.
    func store(_ call: Call) throws {
        try store(combine(call.arguments.dropFirst(2).map { try call.collection(.set, at: $0) }, call), call)
    }

    /// ZUNIONSTORE and ZINTERSTORE. Their sources may also be plain sets, whose members have the score 1.
    func storeSorted(_ call: Call) throws {
        let count = try call.integer(2)
        guard count > 0 else {
            throw CommandError("ERR at least 1 input key is needed for '\(call.info.name)' command")
        }
        guard count <= call.count - 3 else { throw CommandError.syntax }
        let sources = try call.arguments[3..<3 + count].map { key in
            // The command table names only the destination as a key.
            if let obstacle = call.keyspace.obstacle(to: key, writing: false) {
                throw obstacle.error
            }
            let isPlain = call.find(key).map { ValueType.split($0.value).type == .set } ?? false
            return try call.collection(isPlain ? .set : .zset, at: key)
        }
        try store(combine(sources, call, scores: Scores(call, sourceCount: count)), call)
    }

    /// - Parameter scores: nil for a result that is a plain set.
    private func combine(_ sources: [StoredCollection], _ call: Call, scores: Scores? = nil) throws -> StoredCollection
    {
        var result = StoredCollection(scores == nil ? .set : .zset, replacing: call.key, budget: call.budget)
        func score(of item: StoredCollection.Item, from index: Int) -> Double {
            scores?.weighted(sources[index].type == .set ? 1 : item.score, ofSource: index) ?? 0
        }
        if self == .union, sources.count > 1 {
            for (index, source) in sources.enumerated() {
                try source.visit(0..<source.count) { item in
                    var sum = score(of: item, from: index)
                    if let scores, let old = try result.item(named: item.name) {
                        sum = scores.aggregate(old.score, sum)
                    }
                    try result.put(.init(name: item.name, score: sum))
                    return true
                }
            }
            return result
        }
        // Visit one source, and look its members up in the others. So a large source costs little beside a small one.
        let smallest = sources.indices.min { sources[$0].count < sources[$1].count } ?? 0
        let first = self == .intersection ? smallest : 0
        var others = sources
        var members = [StoredCollection.Item]()
        try sources[first].visit(0..<sources[first].count) { item in
            var sum = 0.0
            for index in others.indices {
                try call.budget.spend(4)
                let found = index == first ? item : try others[index].item(named: item.name)
                guard index == first || (found == nil) == (self == .difference) else { return true }
                guard let scores, let found else { continue }
                sum = index == 0 ? score(of: found, from: 0) : scores.aggregate(sum, score(of: found, from: index))
            }
            members.append(.init(name: item.name, score: sum))
            return true
        }
        try result.insert(members, at: 0)
        return result
    }

    private func store(_ result: StoredCollection, _ call: Call) throws {
        let event: KeyEvent =
            switch self {
            case .union: result.type == .set ? .sunionstore : .zunionstore
            case .intersection: result.type == .set ? .sinterstore : .zinterstore
            case .difference: .sdiffstore
            }
        if !result.isEmpty {
            try call.store(result, after: event)
        } else if call.find(call.key) != nil {
            call.delete(call.key)
        }
        call.reply.integer(result.count)
    }
}

/// The options WEIGHTS and AGGREGATE. As in Redis, a score that would be NaN becomes 0.
private struct Scores {
    private var weights: [Double]
    private var merge: (Double, Double) -> Double = (+)

    init(_ call: Call, sourceCount: Int) throws {
        weights = Array(repeating: 1, count: sourceCount)
        var index = 3 + sourceCount
        while index < call.count {
            if call[index].spells("weights"), index + sourceCount < call.count {
                weights = try call.arguments[(index + 1)...].prefix(sourceCount).map { text in
                    try call.budget.spend(WorkBudget.floatSteps + text.count)
                    guard let weight = FloatText(text)?.double() else {
                        throw CommandError("ERR weight value is not a float")
                    }
                    return weight
                }
                index += 1 + sourceCount
            } else if call[index].spells("aggregate"), index + 1 < call.count {
                switch call[index + 1] {
                case "sum": merge = (+)
                case "min": merge = min
                case "max": merge = max
                default: throw CommandError.syntax
                }
                index += 2
            } else {
                throw CommandError.syntax
            }
        }
    }

    func weighted(_ score: Double, ofSource index: Int) -> Double { Self.zeroIfNaN(score * weights[index]) }
    func aggregate(_ first: Double, _ second: Double) -> Double { Self.zeroIfNaN(merge(first, second)) }

    private static func zeroIfNaN(_ score: Double) -> Double { score.isNaN ? 0 : score }
}
