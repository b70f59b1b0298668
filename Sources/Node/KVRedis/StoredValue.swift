/// The type of a Redis value.
///
/// A typed value begins with the magic number `FF 52 44 53` and this byte. A string is stored plain, so that native
/// clients can use it, unless it begins with the magic number itself.
package enum ValueType: UInt8, Sendable {
    case string, hash, set, list, zset

    static var headerBytes: Int { 5 }
    private static var magic: UInt32 { UInt32(0xFF52_4453).bigEndian }

    /// Splits a stored value into its type and its content. A value without a valid header is a string.
    package static func split(_ value: Bytes) -> (type: ValueType, content: Bytes) {
        guard value.count >= headerBytes, hasMagic(value), let type = ValueType(rawValue: value[4]) else {
            return (.string, value)
        }
        return (type, value.part(headerBytes..<value.count))
    }

    static func hasMagic(_ value: Bytes) -> Bool { value.count >= 4 && value.loadUnaligned(as: UInt32.self) == magic }

    /// Builds a value of this type in a temporary buffer, and passes it to `body`. `fill` must write exactly
    /// `contentBytes` bytes of content.
    func withValue(contentBytes: Int, fill: (inout ValueWriter) -> Void, _ body: (Bytes) -> Void) {
        withUnsafeTemporaryAllocation(byteCount: Self.headerBytes + contentBytes, alignment: 1) { value in
            var writer = ValueWriter(position: value.baseAddress!)
            writer.write(Self.magic.littleEndian)
            writer.write(rawValue)
            fill(&writer)
            body(Bytes(value))
        }
    }
}

struct ValueWriter {
    fileprivate var position: UnsafeMutableRawPointer

    mutating func write(_ bytes: Bytes) {
        if let start = bytes.baseAddress { position.copyMemory(from: start, byteCount: bytes.count) }
        position += bytes.count
    }

    fileprivate mutating func write(_ number: some FixedWidthInteger) {
        withUnsafeBytes(of: number.littleEndian) { write($0) }
    }

    fileprivate mutating func writeWithLength(_ bytes: Bytes) {
        write(UInt32(bytes.count))
        write(bytes)
    }
}

private struct ValueReader {
    static let damaged = CommandError("ERR the key holds a damaged collection, which a native client wrote; delete it")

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

/// A hash, set, list or sorted set, decoded for one command. Its items point into the record and into the arguments.
///
/// The stored content is the number of items, and then each item: its name, followed in a hash by its value and in a
/// sorted set by its score, a double. Names and values begin with their lengths. Counts and lengths have 4 bytes, and
/// all numbers are little-endian. Items are in the order of insertion, except in a sorted set.
package struct StoredCollection {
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
    private static var maxItems: Int { 1 << 20 }

    package let type: ValueType
    package private(set) var items: [Item] = []

    private let key: Bytes
    private let record: KeyspaceRecord?
    private let budget: WorkBudget
    private var linearSearches = 0
    /// The index of each item by name. It is built after a few linear searches, so that a command with many arguments
    /// does not take quadratic time.
    private var positions: [Name: Int]?

    /// Returns nil unless the bytes are a valid collection.
    package init?(decoding value: Bytes) {
        let (type, record) = (ValueType.split(value).type, KeyspaceRecord(value: value, expiresAt: 0, version: 0))
        guard type != .string else { return nil }
        try? self.init(type, key: .empty, record: record, budget: WorkBudget())
    }

    init(_ type: ValueType, key: Bytes, record: KeyspaceRecord?, budget: WorkBudget) throws {
        (self.type, self.key, self.record, self.budget) = (type, key, record, budget)
        guard let record else { return }
        guard case (type, let content) = ValueType.split(record.value) else { throw CommandError.wrongType }
        var reader = ValueReader(rest: content)
        let count = try reader.length()
        guard count > 0, count <= min(content.count / 4, Self.maxItems) else { throw ValueReader.damaged }
        try budget.spend(count + content.count / 64)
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
    }

    /// An empty collection that replaces the key's value and expiry when it is stored.
    init(_ type: ValueType, replacing key: Bytes, budget: WorkBudget) {
        (self.type, self.key, self.record, self.budget) = (type, key, nil, budget)
    }

    var count: Int { items.count }
    var isEmpty: Bool { items.isEmpty }

    /// The positions from `start` through `stop`, which count from the end if they are negative.
    func range(from start: Int, through stop: Int) -> Range<Int> {
        let first = start < 0 ? max(count + start, 0) : start
        let last = stop < 0 ? count + stop : min(stop, count - 1)
        return first <= last ? first..<last + 1 : 0..<0
    }

    mutating func position(of name: Bytes) throws -> Int? {
        if positions == nil {
            linearSearches += 1
            try budget.spend(linearSearches <= 16 ? count / 2 : count * WorkBudget.hashSteps)
            if linearSearches <= 16 { return items.firstIndex { $0.name.equals(name) } }
            positions = Dictionary(zip(items.lazy.map { Name(bytes: $0.name) }, 0...)) { first, _ in first }
        }
        try budget.spend(2 * WorkBudget.hashSteps + name.count / 8)
        return positions?[Name(bytes: name)]
    }

    mutating func item(named name: Bytes) throws -> Item? { try position(of: name).map { items[$0] } }

    /// Replaces the item of the same name, or else appends this one.
    mutating func put(_ item: Item) throws {
        if let position = try position(of: item.name) { return items[position] = item }
        positions?[Name(bytes: item.name)] = items.count
        items.append(item)
    }

    mutating func replace(_ range: Range<Int>, with newItems: [Item] = []) {
        items.replaceSubrange(range, with: newItems)
        positions = nil
    }

    /// Removes the items at these positions, which may contain duplicates. Returns the number of items removed.
    @discardableResult
    mutating func remove(at removed: some Sequence<Int>) -> Int {
        var isKept = [Bool](repeating: true, count: count)
        for position in removed { isKept[position] = false }
        replace(items.indices, with: items.indices.compactMap { isKept[$0] ? items[$0] : nil })
        return isKept.count - count
    }

    /// Writes the collection back, or deletes its key if it is empty. Throws if it would grow beyond `maxBytes`. A
    /// collection that already exceeds a lowered limit may still shrink.
    func store(in keyspace: any Keyspace, maxBytes: Int) throws {
        if isEmpty { return keyspace.delete(key, in: .key) }
        let overhead = type == .zset ? 12 : type == .hash ? 8 : 4
        var contentBytes = 4 + overhead * count
        for item in items { contentBytes += item.name.count + item.value.count }
        let size = ValueType.headerBytes + contentBytes
        guard size <= max(maxBytes, record?.value.count ?? 0), count <= Self.maxItems else {
            throw ExceededLimit(.collection, maxBytes)
        }
        type.withValue(contentBytes: contentBytes, fill: encode) {
            keyspace.set(key, in: .key, to: $0, expiresAt: record?.expiresAt ?? 0)
        }
    }

    private func encode(to writer: inout ValueWriter) {
        writer.write(UInt32(count))
        for item in type == .zset ? items.sorted(by: { $0.precedes($1) }) : items {
            writer.writeWithLength(item.name)
            if type == .hash { writer.writeWithLength(item.value) }
            if type == .zset { writer.write(item.score.bitPattern) }
        }
    }
}
