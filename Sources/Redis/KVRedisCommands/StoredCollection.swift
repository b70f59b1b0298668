import KVRedisKeys

/// A hash, set, list or sorted set, as one command uses it. Commands need not know which of two forms it has.
///
/// A small collection is one record. Its content is the number of items, and then each item: its name, followed in a
/// hash by its value and in a sorted set by its score, a double. Names and values begin with their lengths. Counts and
/// lengths have 4 bytes, and all numbers are little-endian. Items are in the order of insertion, except in a sorted
/// set.
///
/// When it outgrows `TreeShape.smallBytes`, it becomes a `LargeCollection` for good, and its key holds only a head.
package struct StoredCollection {
    /// An item points into a record, or into the command's arguments.
    package struct Item {
        /// A field, a member, or an element of a list.
        package var name: Bytes
        package var value = Bytes.empty
        package var score = 0.0

        func precedes(_ other: Item) -> Bool {
            score == other.score ? name.compare(other.name) < 0 : score < other.score
        }
    }

    private struct Name: Hashable {
        let bytes: Bytes

        static func == (left: Name, right: Name) -> Bool { left.bytes.equals(right.bytes) }
        func hash(into hasher: inout Hasher) { hasher.combine(bytes: bytes) }
    }

    /// Bounds the memory for decoding a value that a native client has written.
    private static var maxSmallItems: Int { 1 << 20 }

    /// For collections outside a Run, which are only decoded or encoded.
    nonisolated(unsafe) private static let unusedBudget = WorkBudget()

    package let type: ValueType
    /// The items of a small collection. Commands use `visit` instead.
    package private(set) var items: [Item]
    let large: LargeCollection?

    private let key: Bytes
    private let record: KeyspaceRecord?
    /// The interpreter owns it. A strong reference would cost each command a retain and a release.
    private unowned(unsafe) let budget: WorkBudget
    private var linearSearches = 0
    /// The index of each item by name. It is built after a few linear searches, so that a command with many arguments
    /// does not take quadratic time.
    private var positions: [Name: Int]?

    /// Returns nil unless the bytes are a valid collection in one record.
    package init?(decoding value: Bytes) {
        let (type, content) = ValueType.split(value)
        guard type != .string else { return nil }
        self.init(type, replacing: .empty, budget: Self.unusedBudget)
        guard let items = try? Self.decode(type, content, maxItems: .max) else { return nil }
        self.items = items
    }

    /// A small collection, which is empty if the key has no record.
    @inline(__always)
    init(_ type: ValueType, key: Bytes, record: KeyspaceRecord?, budget: WorkBudget) throws {
        if let record {
            guard case (type, let content) = ValueType.split(record.value) else { throw CommandError.wrongType }
            items = try Self.decode(type, content, maxItems: Self.maxSmallItems)
            try budget.spend(items.count + content.count / 64)
        } else {
            items = []
        }
        self.type = type
        self.key = key
        self.record = record
        self.budget = budget
        large = nil
    }

    /// - Parameter head: the key's record.
    init(_ large: LargeCollection, key: Bytes, head: KeyspaceRecord, budget: WorkBudget) {
        type = large.type
        items = []
        self.key = key
        record = head
        self.budget = budget
        self.large = large
    }

    /// An empty collection that replaces the key's value and expiry when it is stored.
    init(_ type: ValueType, replacing key: Bytes, budget: WorkBudget) {
        self.type = type
        items = []
        self.key = key
        record = nil
        self.budget = budget
        large = nil
    }

    var count: Int { large?.count ?? items.count }
    var isEmpty: Bool { count == 0 }

    // MARK: By rank

    /// The ranks from `start` through `stop`, which count from the end if they are negative.
    func range(from start: Int, through stop: Int) -> Range<Int> {
        let count = count
        let first = start < 0 ? max(count + start, 0) : start
        let last = stop < 0 ? count + stop : min(stop, count - 1)
        return first <= last ? first..<last + 1 : 0..<0
    }

    /// The ranks of a sorted set's members between two bounds.
    func range(from lower: SortedSetBound, to upper: SortedSetBound) throws -> Range<Int> {
        guard let large else { return items.drop(while: lower.isAbove).prefix { !upper.isBelow($0) }.indices }
        let start = try large.rank(of: lower.limit, inclusive: lower.isExclusive)
        return start..<max(start, try large.rank(of: upper.limit, inclusive: !upper.isExclusive))
    }

    /// Visits the items with these ranks, for as long as `body` returns true.
    @inline(__always)
    func visit(_ range: Range<Int>, reversed: Bool = false, _ body: (Item) throws -> Bool) throws {
        if let large { return try large.visit(range, reversed: reversed, body) }
        for step in 0..<range.count {
            guard try body(items[reversed ? range.upperBound - 1 - step : range.lowerBound + step]) else { return }
        }
    }

    /// Inserts elements into a list, or adds members that a small collection lacks.
    mutating func insert(_ newItems: [Item], at rank: Int) throws {
        guard let large else { return replace(rank..<rank, with: newItems) }
        for (offset, item) in newItems.enumerated() { try large.put(element: item.name, .before(rank: rank + offset)) }
    }

    mutating func replace(at rank: Int, with element: Bytes) throws {
        guard let large else { return replace(rank..<rank + 1, with: [Item(name: element)]) }
        try large.put(element: element, .instead(ofRank: rank))
    }

    mutating func remove(_ range: Range<Int>) throws {
        if range.isEmpty { return }
        guard let large else {
            try budget.spend((items.count - range.upperBound) / 8)
            return replace(range, with: [])
        }
        try large.remove(range)
    }

    /// Removes the items with these ranks, which may contain duplicates. Returns the number of items removed.
    @discardableResult
    mutating func remove(at ranks: [Int]) throws -> Int {
        let oldCount = count
        if let large {
            var rest = ranks.sorted()[...]
            while let last = rest.popLast() {
                var first = last
                while let next = rest.last, next >= first - 1 { first = rest.removeLast() }
                try large.remove(first..<last + 1)
            }
        } else {
            var isKept = [Bool](repeating: true, count: oldCount)
            for rank in ranks { isKept[rank] = false }
            replace(items.indices, with: items.indices.compactMap { isKept[$0] ? items[$0] : nil })
        }
        return oldCount - count
    }

    private mutating func replace(_ range: Range<Int>, with newItems: [Item]) {
        items.replaceSubrange(range, with: newItems)
        positions = nil
    }

    // MARK: By name

    /// The rank of a field or a member. A small sorted set must not have changed, because it is sorted only when it is
    /// stored.
    mutating func rank(of name: Bytes) throws -> Int? {
        if let large { return try large.rank(ofName: name) }
        return try position(of: name)
    }

    mutating func item(named name: Bytes) throws -> Item? {
        if let large { return try large.item(named: name) }
        return try position(of: name).map { items[$0] }
    }

    /// Replaces the item of the same name, or else adds this one.
    mutating func put(_ item: Item) throws {
        if let large { return try large.put(item) }
        if let position = try position(of: item.name) {
            items[position] = item
            return
        }
        positions?[Name(bytes: item.name)] = items.count
        items.append(item)
    }

    private mutating func position(of name: Bytes) throws -> Int? {
        if positions == nil {
            linearSearches += 1
            try budget.spend(linearSearches <= 16 ? items.count / 2 : items.count * WorkBudget.hashSteps)
            if linearSearches <= 16 { return items.firstIndex { $0.name.equals(name) } }
            positions = Dictionary(zip(items.lazy.map { Name(bytes: $0.name) }, 0...)) { first, _ in first }
        }
        try budget.spend(2 * WorkBudget.hashSteps + name.count / 8)
        return positions?[Name(bytes: name)]
    }

    // MARK: Records

    /// Writes the collection back, or deletes its key if it is empty. Every change of a large collection rewrites its
    /// head, so that WATCH and native watchers notice it.
    func store(in keyspace: any Keyspace, by interpreter: Interpreter) throws {
        if isEmpty { return keyspace.delete(key, in: .key) }
        func set(_ value: Bytes) { keyspace.set(key, in: .key, to: value, expiresAt: record?.expiresAt ?? 0) }
        if large != nil, let record { return set(record.value) }
        var contentBytes = 4 + Self.overhead(of: type) * items.count
        for item in items { contentBytes += item.name.count + item.value.count }
        // A record that shrinks keeps its form, because a tree needs more memory, and the node may be full.
        let maxBytes = max(interpreter.shape.smallBytes, record?.value.count ?? 0)
        guard ValueType.headerBytes + contentBytes <= min(maxBytes, keyspace.maxValueBytes) else {
            return try makeLarge(in: interpreter.pages(in: keyspace), version: keyspace.version).withHead(of: type, set)
        }
        type.withValue(contentBytes: contentBytes, fill: encode, set)
    }

    private func makeLarge(in pages: PageCache, version: UInt64) throws -> TreeID {
        let tree = try pages.makeTree(of: type, at: key, version: version)
        try LargeCollection.build(from: items, in: tree)
        return tree.id
    }

    /// Reads a large collection from its records, and returns it in the form of one record, of any size.
    /// - Parameters:
    ///   - head: the value of the Redis key `key`.
    ///   - maxBytes: the total size of the collection's records. Only forged pages can yield many times as much.
    ///   - read: returns a record of `RecordSpace.tree`, whose bytes must stay valid during this call.
    /// - Returns: nil if a record is missing or damaged.
    package static func joined(
        head: Bytes,
        key: Bytes,
        maxBytes: Int,
        read: @escaping (_ name: Bytes) -> Bytes?
    ) -> [UInt8]? {
        let type = ValueType.split(head).type
        let cache = PageCache(shape: .standard, maxValueBytes: .max, budget: nil, read: read)
        defer { extendLifetime(cache) }
        var whole = StoredCollection(type, replacing: key, budget: unusedBudget)
        var contentBytes = 4
        do {
            guard let id = TreeID(head: head) else { return nil }
            let large = try cache.collection(id, of: type, at: key)
            try large.visit(0..<large.count) { item in
                whole.items.append(item)
                contentBytes += overhead(of: type) + item.name.count + item.value.count
                guard contentBytes <= 4 * maxBytes else { throw ExceededLimit.damagedTree }
                return true
            }
        } catch { return nil }
        var value: [UInt8] = []
        type.withValue(contentBytes: contentBytes, fill: whole.encode) { value = Array($0) }
        return value
    }

    /// The bytes that an item takes in a small collection beyond its name and value.
    private static func overhead(of type: ValueType) -> Int { type == .zset ? 12 : type == .hash ? 8 : 4 }

    private static func decode(_ type: ValueType, _ content: Bytes, maxItems: Int) throws -> [Item] {
        var reader = ValueReader(rest: content)
        let count = try reader.length()
        guard count > 0, count <= min(content.count / 4, maxItems) else { throw ValueReader.damaged }
        var items: [Item] = []
        items.reserveCapacity(count + 1)
        for _ in 0..<count {
            var item = Item(name: try reader.take(reader.length()))
            if type == .hash { item.value = try reader.take(reader.length()) }
            if type == .zset {
                item.score = try reader.score()
                guard items.last?.precedes(item) ?? !item.score.isNaN else { throw ValueReader.damaged }
            }
            items.append(item)
        }
        guard reader.rest.isEmpty else { throw ValueReader.damaged }
        return items
    }

    private func encode(to writer: inout ValueWriter) {
        writer.write(UInt32(items.count))
        for item in type == .zset ? items.sorted(by: { $0.precedes($1) }) : items {
            writer.writeWithLength(item.name)
            if type == .hash { writer.writeWithLength(item.value) }
            if type == .zset { writer.write(item.score.bitPattern) }
        }
    }
}

private struct ValueReader {
    static let damaged = CommandError(
        "LIMIT the key holds a damaged collection, which a native client wrote; delete it"
    )

    var rest: Bytes

    mutating func take(_ count: Int) throws -> Bytes {
        guard count <= rest.count else { throw Self.damaged }
        defer { rest = rest.part(count..<rest.count) }
        return rest.part(0..<count)
    }

    mutating func length() throws -> Int { Int(try take(4).loadUnaligned(as: UInt32.self).littleEndian) }
    mutating func score() throws -> Double {
        .init(bitPattern: try take(8).loadUnaligned(as: UInt64.self).littleEndian)
    }
}
