import CKeyValueProto
import KVCore
import KVStorage
import KVWire

/// The working set of one call (a client's request): the keys that it reads and writes, before its writes become an
/// entry in the shard's replication stream. A draft sees its own writes, and does not change the shard's table.
///
/// Keys and values are not copied, but point into the request or the table. A draft is therefore valid only under the
/// shard's lock.
struct Draft {
    /// The state of one key, as the call sees it.
    struct Item {
        let key: UnsafeRawBufferPointer
        let place: KeyPlace
        fileprivate(set) var value = UnsafeRawBufferPointer(start: nil, count: 0)
        /// The value's version, or `.none` if the key has no value.
        fileprivate(set) var version = Version.none
        /// The expiry time on the monotonic clock, or 0 for no expiry.
        fileprivate(set) var deadline: UInt64 = 0
        /// The version under which the table has `value`, or `.none` if the value is new or absent.
        fileprivate var storedVersion = Version.none
        /// The memory of the key's stored record, which may be a tombstone.
        fileprivate var storedBytes = 0
        /// Whether the call changes this key, so that the entry needs a record for it.
        fileprivate(set) var isWritten = false

        var hasValue: Bool { !version.isNone }
    }

    typealias Response = UnsafeMutablePointer<Kv__WriteResponse>

    /// A stored value that the call returns. The entry has only its key and version, because the replicas have the
    /// value.
    private struct Returned {
        let response: Response
        let reference: StreamEntry.Reference
    }

    /// The limit on the total size of the values that a call returns, because all replicas keep its result for retries.
    static let maxReturnedBytes = 1 << 20
    /// Shorter values are copied into the result, because a reference would save nothing.
    private static let minReferencedBytes = 32
    /// The maximum length of a counter in decimal: that of `Int64.min`.
    static let maxDigits = 20
    /// The memory overhead of a stored record, in addition to its key and value.
    private static let recordOverhead = 32
    /// An upper bound on an encoded response, excluding its value and nested results.
    private static let responseBytes = 72

    /// Returns the size of the scratch memory that `init` needs for a call with `steps` checks and operations.
    static func scratchBytes(steps: Int) -> Int {
        steps
            * (MemoryLayout<Item>.stride + MemoryLayout<Returned>.stride + MemoryLayout<Kv__WriteResponse>.stride + 32)
    }

    /// The version that the call's writes will have.
    let version: Version
    unowned(unsafe) let store: ShardStore
    let now: MonotonicTime
    /// The hashes of the first key that the call names.
    private let firstPlace: KeyPlace
    private(set) var items: UnsafeMutablePointer<Item>
    private(set) var count = 0
    private let returned: UnsafeMutablePointer<Returned>
    private var returnedCount = 0
    private var returnedBytes = 0
    /// The rest of the scratch memory.
    private var spare: UnsafeMutableRawPointer
    /// Which result is being filled in: 0 for the response itself, or n for that of a transaction's nth operation.
    var resultPlace = 0

    @inline(__always)
    init(
        version: Version,
        store: ShardStore,
        firstPlace: KeyPlace,
        steps: Int,
        scratch: UnsafeMutableRawPointer,
        now: MonotonicTime
    ) {
        self.version = version
        self.store = store
        self.firstPlace = firstPlace
        self.now = now
        items = scratch.bindMemory(to: Item.self, capacity: steps)
        returned = UnsafeMutableRawPointer(items + steps).bindMemory(to: Returned.self, capacity: steps)
        spare = UnsafeMutableRawPointer(returned + steps)
    }

    /// Allocates from the scratch memory, which has room for a response, a pointer and a counter's digits per
    /// operation.
    mutating func allocate<Element>(_: Element.Type, count: Int) -> UnsafeMutablePointer<Element> {
        defer { spare += (count * MemoryLayout<Element>.stride + 7) & ~7 }
        return spare.bindMemory(to: Element.self, capacity: count)
    }

    // MARK: Reading

    /// Returns a key's item, looking it up on first use. An expired value is marked for deletion, because the call's
    /// result relies on the key being absent.
    mutating func find(_ key: UnsafeRawBufferPointer) -> UnsafeMutablePointer<Item> {
        let place = count == 0 ? firstPlace : KeyPlace(key, store.pool)
        for index in 0..<count where items[index].place.hash == place.hash && items[index].key.hasSameBytes(as: key) {
            return items + index
        }
        return add(key, at: place).item
    }

    /// Looks up a key that has no item yet. `items` must have room for it.
    /// - Returns: the new item, and the version of the key's record, even if that is a tombstone or has expired.
    @inline(__always)
    mutating func add(_ key: UnsafeRawBufferPointer, at place: KeyPlace) -> (
        item: UnsafeMutablePointer<Item>, recordVersion: Version
    ) {
        var (item, recordVersion) = (Item(key: key, place: place), Version.none)
        if let record = store.stripe(place.hash).find(key, hash: place.hash) {
            recordVersion = record.version
            item.storedBytes = Self.recordOverhead + key.count + record.value.count
            if record.hasValue(at: now) {
                (item.value, item.deadline) = (record.value, record.expiresAt)
                (item.version, item.storedVersion) = (record.version, record.version)
            } else {
                item.isWritten = record.kind == .live
            }
        }
        (items + count).initialize(to: item)
        count += 1
        return (items + count - 1, recordVersion)
    }

    /// Moves the items to larger memory, for a call that learns its keys only as it runs.
    mutating func moveItems(to memory: UnsafeMutablePointer<Item>) {
        memory.moveInitialize(from: items, count: count)
        items = memory
    }

    /// Puts bytes that the call has computed into its result. They are not checked against `maxReturnedBytes`, only
    /// against the size limit of an entry.
    mutating func returnBytes(_ bytes: UnsafeRawBufferPointer, in response: Response) {
        returnedBytes += bytes.count
        response.pointee.value = .init(viewing: bytes)
    }

    /// Puts the key's value into a result.
    mutating func returnValue(of item: UnsafePointer<Item>, in response: Response) throws(Refusal) {
        let (value, stored) = (item.pointee.value, item.pointee.storedVersion)
        returnedBytes += value.count
        guard returnedBytes <= Self.maxReturnedBytes else { throw .longResult(bytes: returnedBytes) }
        response.pointee.value = .init(viewing: value)
        guard !stored.isNone, value.count >= Self.minReferencedBytes else { return }
        let reference = StreamEntry.Reference(key: item.pointee.key, version: stored, place: resultPlace)
        (returned + returnedCount).initialize(to: Returned(response: response, reference: reference))
        returnedCount += 1
    }

    func ttlMillisecondsRemaining(of item: UnsafePointer<Item>) -> Int64 {
        TimeToLive.remainingMilliseconds(deadline: item.pointee.deadline, now: now.milliseconds)
    }

    // MARK: Writing

    /// Gives a key a new value.
    ///
    /// - Parameter keepsDeadline: whether an existing value's expiry time is kept instead of `ttlMilliseconds`.
    func set(
        _ item: UnsafeMutablePointer<Item>,
        to value: UnsafeRawBufferPointer,
        ttlMilliseconds: Int64,
        keepsDeadline: Bool = false
    ) {
        if !keepsDeadline || !item.pointee.hasValue { renew(item, ttlMilliseconds: ttlMilliseconds) }
        (item.pointee.value, item.pointee.storedVersion) = (value, .none)
        (item.pointee.version, item.pointee.isWritten) = (version, true)
    }

    /// Sets a new time to live on the key's value.
    func renew(_ item: UnsafeMutablePointer<Item>, ttlMilliseconds: Int64) {
        item.pointee.deadline = StreamEntry.Record.deadline(ttlMilliseconds: ttlMilliseconds, now: now)
        (item.pointee.version, item.pointee.isWritten) = (version, true)
    }

    /// Like `renew`, but keeps a later deadline. So an attempt that arrives after its retry was answered as a read,
    /// which leaves no result in the call table, cannot end a value early.
    func extend(_ item: UnsafeMutablePointer<Item>, toAtLeast ttlMilliseconds: Int64) {
        let old = item.pointee.deadline
        renew(item, ttlMilliseconds: ttlMilliseconds)
        if old == 0 || old > item.pointee.deadline { item.pointee.deadline = old }
    }

    func delete(_ item: UnsafeMutablePointer<Item>) {
        let old = item.pointee
        item.pointee = Item(key: old.key, place: old.place, storedBytes: old.storedBytes)
        item.pointee.isWritten = old.hasValue || old.isWritten
    }

    // MARK: The entry

    /// The sizes of the call's writes, for checking against the limits.
    struct Totals {
        var recordCount = 0
        /// An upper bound on the size of the encoded entry.
        var entryBytes = 0
        /// By how many bytes the records in the table would grow.
        var growth = 0
        /// Whether some value changes its size, and so may need a new block of memory.
        var resizesValue = false
    }

    /// Measures the call's writes.
    ///
    /// - Parameter renews: whether a changed expiry time is replicated without its value, which all replicas must
    ///   already have.
    @inline(__always)
    func totals(_ response: Response, renews: Bool) -> Totals {
        var totals = Totals(entryBytes: StreamEntry.headerBytes + maxBytes(of: response))
        for index in 0..<count where items[index].isWritten {
            let item = items[index]
            let growth = Self.recordOverhead + item.key.count + item.value.count - item.storedBytes
            totals.recordCount += 1
            totals.entryBytes += record(of: item, renews: renews).bytes
            totals.growth += growth
            if item.hasValue, growth != 0 { totals.resizesValue = true }
        }
        for index in 0..<returnedCount {
            totals.entryBytes += returned[index].reference.bytes - returned[index].response.pointee.value.len
        }
        return totals
    }

    /// Returns an upper bound on the size of the encoded response.
    func maxBytes(of response: Response) -> Int {
        Self.responseBytes * (1 + response.pointee.n_results) + returnedBytes
    }

    /// Whether the response has stored values that the entry refers to instead of carrying them.
    var hasReferences: Bool { returnedCount > 0 }

    /// Encodes the entry: the header, a record for each written key, the references, and the result. As a side effect,
    /// it clears the referenced values in `response`.
    @inline(__always)
    func write(_ header: StreamEntry.Header, _ response: Response, renews: Bool, to start: UnsafeMutableRawPointer) {
        var (header, end) = (header, StreamEntry.headerBytes)
        for index in 0..<count where items[index].isWritten {
            let record = record(of: items[index], renews: renews)
            record.write(to: start + end)
            end += record.bytes
        }
        let recordsEnd = end
        for index in 0..<returnedCount {
            returned[index].reference.write(to: start + end)
            end += returned[index].reference.bytes
            returned[index].response.pointee.value = .init()
        }
        let resultBytes = response.pointee.isEmpty ? 0 : response.pack(to: start + end)
        (header.referenceBytes, header.resultBytes) = (UInt32(end - recordsEnd), UInt32(resultBytes))
        header.bytes = UInt32(end + resultBytes)
        start.storeBytes(of: header, as: StreamEntry.Header.self)
    }

    @inline(__always)
    private func record(of item: Item, renews: Bool) -> StreamEntry.Record {
        guard item.hasValue else { return StreamEntry.Record(key: item.key) }
        var record = StreamEntry.Record(key: item.key, deadline: item.deadline, kind: .live)
        if renews, !item.storedVersion.isNone { record.renewed = item.storedVersion } else { record.value = item.value }
        return record
    }
}

extension Draft.Item {
    /// Whether the key satisfies a condition. A nil condition always holds.
    func meets(_ condition: UnsafePointer<Kv__Condition>?) -> Bool {
        guard let condition = condition?.pointee else { return true }
        return switch condition.test_case {
        case KV__CONDITION__TEST_ABSENT: !hasValue
        case KV__CONDITION__TEST_PRESENT: hasValue
        case KV__CONDITION__TEST_VERSION: version.rawValue == condition.version
        default: hasValue && value.hasSameBytes(as: condition.value.view)
        }
    }
}

extension Kv__WriteResponse {
    /// Whether no field is set, so that the encoding is empty. That is the case for a plain Set.
    fileprivate var isEmpty: Bool {
        condition_failed | was_found == 0 && version == 0 && value.len == 0 && fitsSetResponse
    }

    /// Whether all fields that are set also exist in the smaller SetResponse.
    fileprivate var fitsSetResponse: Bool { ticket == 0 && counter | ttl_ms_remaining == 0 && n_results == 0 }
}

extension Draft.Response {
    /// Encodes the response into `bytes`, and returns the encoded size.
    func pack(to bytes: UnsafeMutableRawPointer) -> Int {
        let bytes = bytes.assumingMemoryBound(to: UInt8.self)
        guard pointee.fitsSetResponse else { return kv__write_response__pack(self, bytes) }
        // Pack the smaller message type. The bytes are the same, and it is faster, as protobuf-c visits even unset
        // fields.
        var short = Kv__SetResponse()
        kv__set_response__init(&short)
        (short.condition_failed, short.version) = (pointee.condition_failed, pointee.version)
        (short.was_found, short.value) = (pointee.was_found, pointee.value)
        return kv__set_response__pack(&short, bytes)
    }
}
