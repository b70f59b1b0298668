/// A hash, set, list or sorted set that is stored as a `BTree`.
///
/// | type | key | value |
/// |---|---|---|
/// | list | none | the element |
/// | hash, set | the name's hash, and the name | the field's value |
/// | sorted set | the score, and the name | one byte if the score is -0 |
/// | its index, a second tree | the name's hash, and the name | the score |
///
/// The members of a range of scores are scattered over the whole index, so removing a long range would rewrite all of
/// it. Their entries therefore stay there. Such a *stale* entry is recognized because the first tree lacks its member.
/// Once there are many, the `TreeCollector` sweeps the index in small steps.
final class LargeCollection {
    typealias Item = StoredCollection.Item

    let pages: TreePages
    let type: ValueType
    private(set) var count: Int

    /// The tree whose ranks are those of the items.
    private let items: BTree
    /// The tree that is ordered by the hashes of names. Except in a sorted set, it is `items`.
    private let index: BTree

    init(_ pages: TreePages) throws {
        let type = pages.root.type
        let tops = pages.root.tops
        guard tops.count == (type == .zset ? 2 : 1) else { throw ExceededLimit.damagedTree }
        let items = BTree(pages: pages, slot: 0)
        count = try items.count
        self.pages = pages
        self.type = type
        self.items = items
        index = BTree(pages: pages, slot: tops.count - 1)
    }

    /// Fills a new root with pages for these items. There must be at least one, and only a list may have duplicates.
    static func build(from items: [Item], in pages: TreePages) throws {
        let type = pages.root.type
        let cache = pages.cache
        guard items.count <= cache.shape.maxItems else { throw ExceededLimit(.collection, cache.shape.maxItems) }
        func addTree(_ makeEntry: (Item) throws -> BTree.Entry) throws {
            var entries = try items.map { item in
                try cache.spend(WorkBudget.hashSteps + (item.name.count + item.value.count) / 8)
                return try makeEntry(item)
            }
            if type != .list { entries.sort { $0.key.compare($1.key) < 0 } }
            let top = try BTree.build(from: entries, in: pages)
            pages.root.tops.append(top)
        }
        if type == .list { return try addTree { BTree.Entry(key: .empty, value: try cache.copy($0.name)) } }
        if type == .zset {
            try addTree {
                BTree.Entry(
                    key: try withKey(ordered($0.score), bytes: 8, $0.name, cache.copy),
                    value: sign(of: $0.score)
                )
            }
        }
        try addTree { item in
            let key = try withKey(NameHash.of(item.name), bytes: NameHash.bytes, item.name, cache.copy)
            let value =
                try type == .zset
                ? withUnsafeBytes(of: item.score.bitPattern.littleEndian, cache.copy) : cache.copy(item.value)
            return BTree.Entry(key: key, value: value)
        }
    }

    // MARK: By rank

    /// Visits the items with these ranks, for as long as `body` returns true.
    func visit(_ range: Range<Int>, reversed: Bool = false, _ body: (Item) throws -> Bool) throws {
        try items.visit(range, reversed: reversed) { entry in
            switch type {
            case .list: return try body(Item(name: entry.value))
            case .zset:
                let (number, name) = try Self.split(entry.key, numberBytes: 8)
                return try body(Item(name: name, score: entry.value.isEmpty ? Self.score(ordered: number) : -0.0))
            default: return try body(item(inIndex: entry).item)
            }
        }
    }

    /// Inserts an element into a list, or replaces one.
    func put(element: Bytes, _ place: BTree.Place) throws {
        try items.put(key: .empty, value: element, place)
        try recount()
    }

    func remove(_ range: Range<Int>) throws {
        if type == .zset, range.count <= pages.cache.shape.maxEagerRemovals {
            var names: [Bytes] = []
            try visit(range) {
                names.append($0.name)
                return true
            }
            for name in names { try withIndexKey(of: name) { try remove(key: $0, from: index) } }
        }
        try items.remove(range)
        try recount()
        guard type == .zset, try hasManyStaleEntries else { return }
        if pages.root.unswept > 0 { pages.root.needsAnotherSweep = true } else { pages.root.unswept = try index.count }
    }

    /// The number of a sorted set's members below a bound, or also at it if `inclusive` is set.
    func rank(of limit: SortedSetBound.Limit, inclusive: Bool) throws -> Int {
        switch limit {
        case .lowest: return 0
        case .highest: return count
        case .score(let score):
            return try Self.withKey(Self.ordered(score) + (inclusive ? 1 : 0), bytes: 8, .empty, items.find).rank
        case .name(let name):
            // Redis defines a range of names only for members of equal scores.
            var score = 0.0
            try visit(0..<min(count, 1)) {
                score = $0.score
                return false
            }
            let (rank, value) = try withKey(of: Item(name: name, score: score), items.find)
            return inclusive && value != nil ? rank + 1 : rank
        }
    }

    // MARK: By name

    func item(named name: Bytes) throws -> Item? {
        guard let value = try withIndexKey(of: name, index.find).value else { return nil }
        let item = try item(named: name, indexValue: value)
        return try isStale(item) ? nil : item
    }

    func rank(ofName name: Bytes) throws -> Int? {
        let (rank, value) = try withIndexKey(of: name, index.find)
        guard let value else { return nil }
        return type == .zset ? try self.rank(ofMember: item(named: name, indexValue: value)) : rank
    }

    /// Adds an item, or replaces the one of the same name.
    func put(_ item: Item) throws {
        guard type == .zset else {
            try withIndexKey(of: item.name) { try index.put(key: $0, value: item.value, .byKey) }
            return try recount()
        }
        if let rank = try rank(ofName: item.name) { try items.remove(rank..<rank + 1) }
        try withUnsafeBytes(of: item.score.bitPattern.littleEndian) { score in
            try withIndexKey(of: item.name) { try index.put(key: $0, value: score, .byKey) }
        }
        try withKey(of: item) { try items.put(key: $0, value: Self.sign(of: item.score), .byKey) }
        try recount()
    }

    /// Returns the items in the order of their hashes, from `cursor` on, and the next cursor, which is 0 at the end.
    ///
    /// It stops before the entry that would exceed a limit, even a stale one, so a large item comes alone. But items of
    /// one hash stay together, because a cursor cannot tell them apart.
    func scan(from cursor: UInt64, maxEntries: Int, maxBytes: Int) throws -> (items: [Item], next: UInt64) {
        guard cursor < NameHash.end else { return ([], 0) }
        let start = try Self.withKey(cursor, bytes: NameHash.bytes, .empty, index.find).rank
        var found = [Item]()
        var lastHash = UInt64?.none
        var next = UInt64(0)
        var entries = 0
        var bytes = 0
        try index.visit(start..<index.count) { entry in
            let (hash, item) = try item(inIndex: entry)
            entries += 1
            bytes += 32 + item.name.count + item.value.count
            if let lastHash, hash != lastHash, entries > maxEntries || bytes > maxBytes {
                next = hash
                return false
            }
            lastHash = hash
            if try !isStale(item) { found.append(item) }
            return true
        }
        return (found, next)
    }

    // MARK: Stale entries

    private var hasManyStaleEntries: Bool { get throws { try index.count - count > count / 8 } }

    /// Checks the next entries of a sorted set's index, from its end downwards, and removes those that are stale.
    /// It checks fewer if their names are large.
    func sweep(maxEntries: Int) throws {
        let end = min(pages.root.unswept, try index.count)
        let start = max(end - maxEntries, 0)
        var rank = end
        var bytes = 0
        var stale = [Int]()
        try index.visit(start..<end, reversed: true) { entry in
            rank -= 1
            bytes += entry.key.count
            if try isStale(item(inIndex: entry).item) { stale.append(rank) }
            return bytes < maxEntries * pages.cache.shape.pageBytes
        }
        // The step ends early if it would write too much.
        var checked = rank
        for rank in stale {
            try index.remove(rank..<rank + 1)
            if pages.cache.isFull {
                checked = rank
                break
            }
        }
        pages.root.unswept = checked
        if checked == 0, exchange(&pages.root.needsAnotherSweep, with: false), try hasManyStaleEntries {
            pages.root.unswept = try index.count
        }
    }

    private func isStale(_ item: Item) throws -> Bool {
        try type == .zset && index.count != count && rank(ofMember: item) == nil
    }

    private func rank(ofMember item: Item) throws -> Int? {
        let (rank, value) = try withKey(of: item, items.find)
        return value == nil ? nil : rank
    }

    private func remove(key: Bytes, from tree: BTree) throws {
        let (rank, value) = try tree.find(key)
        guard value != nil else { throw ExceededLimit.damagedTree }
        try tree.remove(rank..<rank + 1)
    }

    private func recount() throws {
        count = try items.count
        let limit = pages.cache.shape.maxItems
        guard count <= limit else { throw ExceededLimit(.collection, limit) }
    }

    // MARK: Keys

    private func item(inIndex entry: BTree.Entry) throws -> (hash: UInt64, item: Item) {
        let (hash, name) = try Self.split(entry.key, numberBytes: NameHash.bytes)
        return (hash, try item(named: name, indexValue: entry.value))
    }

    private func item(named name: Bytes, indexValue value: Bytes) throws -> Item {
        guard type == .zset else { return Item(name: name, value: value) }
        guard value.count == 8, case let score = Double(bitPattern: value.loadUnaligned(as: UInt64.self).littleEndian),
            !score.isNaN
        else { throw ExceededLimit.damagedTree }
        return Item(name: name, score: score)
    }

    private func withIndexKey<Result>(of name: Bytes, _ body: (Bytes) throws -> Result) throws -> Result {
        try pages.cache.spend(8 + name.count / 8)
        return try Self.withKey(NameHash.of(name), bytes: NameHash.bytes, name, body)
    }

    private func withKey<Result>(of member: Item, _ body: (Bytes) throws -> Result) throws -> Result {
        try pages.cache.spend(8 + member.name.count / 16)
        return try Self.withKey(Self.ordered(member.score), bytes: 8, member.name, body)
    }

    /// Passes `body` a key that consists of a big-endian number and a name.
    private static func withKey<Result>(
        _ number: UInt64,
        bytes: Int,
        _ name: Bytes,
        _ body: (Bytes) throws -> Result
    ) throws -> Result {
        try withUnsafeTemporaryAllocation(byteCount: 8 + name.count, alignment: 8) { key in
            key.storeBytes(of: number.bigEndian, as: UInt64.self)
            UnsafeMutableRawBufferPointer(rebasing: key[8...]).copyMemory(from: name)
            return try body(Bytes(rebasing: key[(8 - bytes)...]))
        }
    }

    private static func split(_ key: Bytes, numberBytes: Int) throws -> (number: UInt64, name: Bytes) {
        guard key.count >= numberBytes else { throw ExceededLimit.damagedTree }
        return (key.prefix(numberBytes).reduce(0) { $0 << 8 | UInt64($1) }, key.part(numberBytes..<key.count))
    }

    private static func sign(of score: Double) -> Bytes {
        score == 0 && score.sign == .minus ? Bytes(literal: "-") : .empty
    }

    /// A number that sorts as the score does. -0 equals 0.
    private static func ordered(_ score: Double) -> UInt64 {
        score < 0 ? ~score.bitPattern : score.magnitude.bitPattern | 1 << 63
    }

    private static func score(ordered number: UInt64) throws -> Double {
        let score = Double(bitPattern: number >> 63 == 1 ? number ^ 1 << 63 : ~number)
        guard !score.isNaN else { throw ExceededLimit.damagedTree }
        return score
    }
}
