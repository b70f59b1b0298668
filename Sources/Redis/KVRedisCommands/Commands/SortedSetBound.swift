/// One end of a range of scores or names in a sorted set, such as `(1.5`, `[a` or `+`.
struct SortedSetBound {
    enum Limit {
        case score(Double)
        case name(Bytes)
        case lowest, highest
    }

    let limit: Limit
    let isExclusive: Bool

    init(score text: Bytes) throws {
        isExclusive = text.first == UInt8(ascii: "(")
        guard let score = FloatText(isExclusive ? text.part(1..<text.count) : text)?.double(strict: false) else {
            throw CommandError("ERR min or max is not a float")
        }
        limit = .score(score)
    }

    init(name text: Bytes) throws {
        isExclusive = text.first == UInt8(ascii: "(")
        if isExclusive || text.first == UInt8(ascii: "[") {
            limit = .name(text.part(1..<text.count))
        } else if text.spells("-") || text.spells("+") {
            limit = text.spells("-") ? .lowest : .highest
        } else {
            throw CommandError("ERR min or max not valid string range item")
        }
    }

    func isAbove(_ item: StoredCollection.Item) -> Bool { isExclusive ? order(item) <= 0 : order(item) < 0 }
    func isBelow(_ item: StoredCollection.Item) -> Bool { isExclusive ? order(item) >= 0 : order(item) > 0 }

    /// Negative, zero or positive for an item before, at or after the bound.
    private func order(_ item: StoredCollection.Item) -> Int {
        switch limit {
        case .score(let score): item.score < score ? -1 : item.score > score ? 1 : 0
        case .name(let name): item.name.compare(name)
        case .lowest: 1
        case .highest: -1
        }
    }
}
