/// A decoded node of a `BTree`. Its entries point into its record, or into the memory of the `PageCache`.
///
/// The record has the height, the number of entries, and the entries. A leaf's entry is a key and a value, and an inner
/// page's is a key, a child's page number and that child's count of items. Numbers and lengths are varints.
final class Page {
    struct Entry {
        /// In an inner page, no key of the child is below this one, and all keys of the earlier children are. It is
        /// empty for the first child.
        var key: Bytes
        var value = Bytes.empty
        var child = 0
        /// The number of items in or below this entry.
        var count = 1

        /// An estimate of the encoded size. The overhead also bounds the number of entries in a page.
        var bytes: Int { key.count + value.count + 8 }
    }

    // These bound the work and the depth of recursion that a forged page can cause.
    private static var maxEntries: Int { 512 }
    private static var maxHeight: Int { 48 }

    let number: Int
    /// The record from which the page was decoded. It is empty for a new page.
    let stored: Bytes
    /// 0 for a leaf.
    var height: Int
    private(set) var entries: [Entry] = []
    /// The number of items in or below this page.
    private(set) var count = 0
    private(set) var bytes = 0
    var isChanged = false
    var isDeleted = false

    init(number: Int, height: Int) {
        self.number = number
        self.height = height
        stored = .empty
    }

    init(number: Int, decoding record: Bytes) throws {
        var reader = PageReader(record)
        let height = try reader.number(upTo: Self.maxHeight)
        let entryCount = try reader.number(upTo: Self.maxEntries)
        var entries = [Entry]()
        var count = 0
        var bytes = 0
        entries.reserveCapacity(entryCount + 1)
        for _ in 0..<entryCount {
            var entry = Entry(key: try reader.bytes())
            if height == 0 {
                entry.value = try reader.bytes()
            } else {
                entry.child = try reader.number()
                entry.count = try reader.number(upTo: Int(UInt32.max))
                guard entry.count > 0 else { throw ExceededLimit.damagedTree }
            }
            entries.append(entry)
            count += entry.count
            bytes += entry.bytes
        }
        guard reader.isAtEnd, height == 0 || entryCount > 0 else { throw ExceededLimit.damagedTree }
        self.number = number
        self.height = height
        stored = record
        self.entries = entries
        self.count = count
        self.bytes = bytes
    }

    /// Passes the page's record to `body`, in a temporary buffer.
    func withRecord(_ body: (Bytes) throws -> Void) rethrows {
        try withUnsafeTemporaryAllocation(byteCount: 16 + bytes + 16 * entries.count, alignment: 1) { record in
            var writer = PageWriter(position: record.baseAddress!)
            writer.write(height)
            writer.write(entries.count)
            for entry in entries {
                writer.write(entry.key)
                if height == 0 {
                    writer.write(entry.value)
                } else {
                    writer.write(entry.child)
                    writer.write(entry.count)
                }
            }
            try body(Bytes(start: record.baseAddress, count: writer.position - record.baseAddress!))
        }
    }

    func replace(_ range: Range<Int>, with newEntries: some Collection<Entry>) {
        for index in range {
            count -= entries[index].count
            bytes -= entries[index].bytes
        }
        for entry in newEntries {
            count += entry.count
            bytes += entry.bytes
        }
        entries.replaceSubrange(range, with: newEntries)
    }

    func remove(_ range: Range<Int>) { replace(range, with: EmptyCollection()) }

    func setCount(_ newCount: Int, at index: Int) {
        count += newCount - entries[index].count
        entries[index].count = newCount
    }

    func setKey(_ key: Bytes, at index: Int) {
        bytes += key.count - entries[index].key.count
        entries[index].key = key
    }

    /// The index of the first entry whose key is not below `key`, and whether it is equal.
    func search(_ key: Bytes) -> (index: Int, isFound: Bool) {
        var low = 0
        var high = entries.count
        while low < high {
            let middle = (low + high) / 2
            let order = entries[middle].key.compare(key)
            if order == 0 { return (middle, true) }
            if order < 0 { low = middle + 1 } else { high = middle }
        }
        return (low, false)
    }

    /// The index of the child that has this key, or would have it.
    func childIndex(for key: Bytes) -> Int {
        let (index, isFound) = search(key)
        return isFound ? index : max(index - 1, 0)
    }

    /// The child that has the item of this rank, and the rank within that child. The rank after the last item belongs
    /// to the last child.
    func locate(_ rank: Int) -> (index: Int, rank: Int) {
        var index = 0
        var rank = rank
        while index < entries.count - 1, rank >= entries[index].count {
            rank -= entries[index].count
            index += 1
        }
        return (index, rank)
    }

    func count(before index: Int) -> Int { entries[..<index].reduce(0) { $0 + $1.count } }

    /// Where to split the page so that the halves have about equal sizes, or nil if it has too few entries.
    var middle: Int? {
        let least = height == 0 ? 1 : 2
        guard entries.count >= 2 * least else { return nil }
        var index = 0
        var leftBytes = 0
        while 2 * leftBytes < bytes {
            leftBytes += entries[index].bytes
            index += 1
        }
        return min(max(index, least), entries.count - least)
    }

    /// Whether a leaf's entry comes from its record.
    func isStored(_ entry: Entry) -> Bool {
        guard let start = stored.baseAddress, let value = entry.value.baseAddress else { return false }
        return start <= value && value <= start + stored.count
    }
}

/// Reads the fields of a page or a root. All reads are bounds-checked, because a native client can write any bytes.
struct PageReader {
    private let record: Bytes
    private var offset = 0

    init(_ record: Bytes) { self.record = record }

    var isAtEnd: Bool { offset == record.count }

    /// Reads a varint: 7 bits in each byte, the lowest first. The highest bit says that another byte follows.
    @inline(__always)
    mutating func number(upTo limit: Int = 1 << 55) throws -> Int {
        var number = 0
        var shift = 0
        while offset < record.count, shift < 56 {
            let byte = record[offset]
            offset += 1
            number |= Int(byte & 0x7F) &<< shift
            if byte < 0x80 {
                if number <= limit { return number }
                break
            }
            shift += 7
        }
        throw ExceededLimit.damagedTree
    }

    @inline(__always)
    mutating func take(_ count: Int) throws -> Bytes {
        guard count <= record.count - offset else { throw ExceededLimit.damagedTree }
        offset += count
        return record.part(offset - count..<offset)
    }

    @inline(__always)
    mutating func bytes() throws -> Bytes { try take(number()) }
}

/// Writes what `PageReader` reads, into memory that is large enough.
private struct PageWriter {
    var position: UnsafeMutableRawPointer

    @inline(__always)
    mutating func write(_ number: Int) {
        var rest = number
        while rest >= 0x80 {
            position.storeBytes(of: UInt8(truncatingIfNeeded: rest) | 0x80, as: UInt8.self)
            position += 1
            rest >>= 7
        }
        position.storeBytes(of: UInt8(truncatingIfNeeded: rest), as: UInt8.self)
        position += 1
    }

    @inline(__always)
    mutating func write(_ bytes: Bytes) {
        write(bytes.count)
        if let start = bytes.baseAddress { position.copyMemory(from: start, byteCount: bytes.count) }
        position += bytes.count
    }
}

extension [UInt8] {
    mutating func append(number: Int) {
        withUnsafeTemporaryAllocation(byteCount: 10, alignment: 1) { buffer in
            var writer = PageWriter(position: buffer.baseAddress!)
            writer.write(number)
            append(contentsOf: buffer.prefix(writer.position - buffer.baseAddress!))
        }
    }

    mutating func append(withLength bytes: Bytes) {
        append(number: bytes.count)
        append(contentsOf: bytes)
    }
}
