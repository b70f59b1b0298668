import KVCore
import KVStorage
import KVWire

/// The keys that one call reads and writes, before they become an entry. It sees its own writes, and changes no table.
/// It holds under the shard's lock.
struct Draft {
    /// What the call knows of one key.
    struct Item {
        let key: [UInt8]
        fileprivate let hash: UInt64
        /// None = the key has no value.
        fileprivate(set) var version = Version.none
        /// By the monotonic clock; 0 = never.
        fileprivate(set) var deadline: UInt64 = 0
        fileprivate(set) var valueBytes = 0
        /// Nil = the table has it, or there is none.
        fileprivate var newValue: [UInt8]?
        /// The key and the value that the table has, in bytes.
        fileprivate var storedBytes = 0
        /// The entry has a record of it.
        fileprivate var isWritten = false

        var hasValue: Bool { !version.isNone }
    }

    /// All replicas keep a call's result, so the values in it are limited.
    static let maxReturnedBytes = 1 << 20

    /// That of the entry.
    let version: Version
    let isDurable: Bool
    private let store: ShardStore
    private let pool: MemoryPool
    private let now: MonotonicTime
    private let maxBytes: Int
    private(set) var items: [Item] = []
    private var returnedBytes = 0
    private var copiedBytes = 0

    /// - Parameter maxBytes: of an entry.
    init(version: Version, isDurable: Bool, store: ShardStore, pool: MemoryPool, maxBytes: Int, now: MonotonicTime) {
        self.version = version
        self.isDurable = isDurable
        self.store = store
        self.pool = pool
        self.maxBytes = maxBytes
        self.now = now
    }

    // MARK: Reading

    /// The index of a key's item. The call's result depends on a value's expiry, so the entry ends such a value.
    mutating func find(_ key: [UInt8]) -> Int {
        var item = Item(key: key, hash: key.withUnsafeBytes { pool.hash($0) })
        if let index = items.firstIndex(where: { $0.hash == item.hash && $0.key == key }) { return index }
        withRecord(of: item) { record in
            item.storedBytes = key.count + record.value.count
            if record.isExpired(at: now) { return item.isWritten = true }
            (item.version, item.deadline, item.valueBytes) = (record.version, record.expiresAt, record.value.count)
        }
        items.append(item)
        return items.count - 1
    }

    /// Empty if the key has no value.
    func value(_ index: Int) -> [UInt8] {
        if let value = items[index].newValue { return value }
        var value: [UInt8] = []
        if items[index].hasValue { withRecord(of: items[index]) { value = Array($0.value) } }
        return value
    }

    /// A value for the call's result.
    mutating func returnedValue(_ index: Int) throws(Refusal) -> [UInt8] {
        returnedBytes += items[index].valueBytes
        guard returnedBytes <= Self.maxReturnedBytes else { throw .longResult(bytes: returnedBytes) }
        return value(index)
    }

    func ttlMillisecondsRemaining(_ index: Int) -> Int64 {
        TimeToLive.remainingMilliseconds(deadline: items[index].deadline, now: now.milliseconds)
    }

    /// A missing condition holds.
    func holds(_ condition: WriteCondition?, _ index: Int) -> Bool {
        let item = items[index]
        return switch condition?.test {
        case nil: true
        case .absent: !item.hasValue
        case .present: item.hasValue
        case .version(let wanted): item.version == wanted
        case .value(let wanted): item.hasValue && item.valueBytes == wanted.count && value(index) == wanted
        }
    }

    private func withRecord(of item: Item, _ body: (RecordView) -> Void) {
        let stripe = store.stripe(item.hash)
        stripe.lock()
        defer { stripe.unlock() }
        item.key.withUnsafeBytes { key in
            if let record = stripe.find(key, hash: item.hash), record.kind == .live { body(record) }
        }
    }

    // MARK: Writing

    /// - Parameter keepsDeadline: the time to live counts only if the key has no value.
    mutating func set(_ index: Int, to value: [UInt8], ttlMilliseconds: Int64, keepsDeadline: Bool = false) {
        if !keepsDeadline || !items[index].hasValue {
            items[index].deadline = StreamEntry.Record.deadline(ttlMilliseconds: ttlMilliseconds, now: now)
        }
        items[index].newValue = value
        items[index].valueBytes = value.count
        items[index].version = version
        items[index].isWritten = true
    }

    /// Writes a key's value again, with another time to live.
    mutating func renew(_ index: Int, ttlMilliseconds: Int64) throws(Refusal) {
        if items[index].newValue == nil { copiedBytes += items[index].valueBytes }
        guard copiedBytes <= maxBytes else { throw .longEntry(bytes: copiedBytes) }
        set(index, to: value(index), ttlMilliseconds: ttlMilliseconds)
    }

    mutating func delete(_ index: Int) {
        let old = items[index]
        // A durable Delete writes its tombstone all the same: a disk may have dropped an earlier one.
        let isWritten = old.hasValue || old.isWritten || isDurable
        items[index] = Item(key: old.key, hash: old.hash, storedBytes: old.storedBytes, isWritten: isWritten)
    }

    // MARK: The entry

    /// Whether the entry has a record.
    var hasWrites: Bool { items.contains { $0.isWritten } }

    /// By how many bytes the keys and values in the table would grow.
    var growth: Int {
        items.reduce(0) { $0 + ($1.isWritten ? ($1.hasValue ? $1.key.count + $1.valueBytes : 0) - $1.storedBytes : 0) }
    }

    /// The entry's bytes: the header, a record for each key that was written, and the result.
    func entry(_ header: StreamEntry.Header, result: MutationResponse) throws(Refusal) -> [UInt8] {
        var end = StreamEntry.headerBytes
        let recordBytes = MemoryLayout<StreamEntry.RecordHeader>.size
        let size = items.reduce(end + result.maxEncodedBytes) {
            $0 + ($1.isWritten ? recordBytes + $1.key.count + $1.valueBytes : 0)
        }
        guard size <= maxBytes else { throw .longEntry(bytes: size) }
        return [UInt8](unsafeUninitializedCapacity: size) { buffer, count in
            let start = UnsafeMutableRawPointer(buffer.baseAddress!)
            for item in items where item.isWritten {
                item.key.withUnsafeBytes { key in
                    (item.newValue ?? []).withUnsafeBytes { value in
                        let kind: RecordKind = item.hasValue ? .live : .deleted
                        let record = StreamEntry.Record(key: key, value: value, deadline: item.deadline, kind: kind)
                        record.write(to: start + end)
                        end += record.bytes
                    }
                }
            }
            count = end + result.encode(to: start + end)
            var header = header
            (header.bytes, header.resultBytes) = (UInt32(count), UInt64(count - end))
            start.storeBytes(of: header, as: StreamEntry.Header.self)
        }
    }
}
