import CKeyValueProto
import KVCore
import KVRedisKeys
import KVStorage
import KVWire

/// The working set of one call: the keys that it reads and writes, before its writes become an
/// entry in the shard's replication log. A draft sees its own writes, and does not change the shard's table.
///
/// Keys and values are not copied, but point into the request or the table. A draft is therefore valid only under the
/// shard's lock.
package struct Draft {
    /// The state of one key, as the call sees it.
    struct ItemState {
        let key: UnsafeRawBufferPointer
        let hashes: KeyHashes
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
        /// Whether the key had a value before the call.
        fileprivate var hadValue = false

        var hasValue: Bool { !version.isNone }
    }

    /// A key of the call. It shows the key's current state, and is valid until the draft's items move.
    struct Item {
        fileprivate let state: UnsafeMutablePointer<ItemState>

        @inline(__always) var key: UnsafeRawBufferPointer { state.pointee.key }
        @inline(__always) var hashes: KeyHashes { state.pointee.hashes }
        @inline(__always) var value: UnsafeRawBufferPointer { state.pointee.value }
        @inline(__always) var version: Version { state.pointee.version }
        @inline(__always) var storedVersion: Version { state.pointee.storedVersion }
        @inline(__always) var deadline: UInt64 { state.pointee.deadline }
        @inline(__always) var isWritten: Bool { state.pointee.isWritten }
        @inline(__always) var hasValue: Bool { state.pointee.hasValue }
        @inline(__always) var hadValue: Bool { state.pointee.hadValue }
        /// By how many bytes the key's record would grow if it were written.
        @inline(__always) var growth: Int { Draft.recordOverhead + key.count + value.count - state.pointee.storedBytes }
        /// The same for `MemoryPool.bytesOfRecord` of its live record.
        var liveGrowth: Int {
            let old = MemoryPool.bytesOfRecord(key: 0, value: state.pointee.storedBytes - Draft.recordOverhead)
            return (hasValue ? MemoryPool.bytesOfRecord(key: key.count, value: value.count) : 0) - (hadValue ? old : 0)
        }
    }

    typealias Response = MutationResponse.Builder

    /// A stored value that the call returns. The entry has only its key and version, because the replicas have the
    /// value.
    private struct Returned {
        let response: Response
        let reference: ReplicationEntry.Reference
    }

    /// The limit on the total size of the values that a call returns, because all replicas keep its result for retries.
    package static let maxReturnedBytes = 1 << 20
    /// Shorter values are copied into the result, because a reference would save nothing.
    private static let minReferencedBytes = 32
    /// The maximum length of a counter in decimal: that of `Int64.min`.
    static let maxDigits = 20
    /// The memory overhead of a stored record, in addition to its key and value.
    private static let recordOverhead = 32

    /// Returns the size of the scratch memory that `init` needs for a call with `steps` checks and operations.
    static func scratchBytes(steps: Int) -> Int {
        let responseBytes = MemoryLayout<Kv__WriteResponse>.stride
        return steps * (MemoryLayout<ItemState>.stride + MemoryLayout<Returned>.stride + responseBytes + 32)
    }

    /// The version that the call's writes will have.
    let version: Version
    private let records: Unmanaged<ShardStore>
    let now: MonotonicTime
    /// The hashes of the first key that the call names.
    private let firstKeyHashes: KeyHashes
    private(set) var items: UnsafeMutablePointer<ItemState>
    private(set) var count = 0
    private let returned: UnsafeMutablePointer<Returned>
    private var returnedCount = 0
    private var returnedBytes = 0
    /// The rest of the scratch memory.
    private var spare: UnsafeMutableRawPointer
    private let scratchEnd: UnsafeMutableRawPointer
    /// Which result is being filled in: 0 for the response itself, or n for that of a transaction's nth operation.
    private var resultPlace = 0
    /// Whether the call is a Run that has published a message, stored a script or a page, or deleted a key. A full
    /// node may then have to admit it although it grows (see `DatabaseBudget`).
    var mayUseAllowances = false
    /// For a call that only reads: the version of the entry in which the primary will delete the expired values.
    var expiryVersion = Version.none
    /// Whether the call is a Run that has set `Interpreter.mayUpdateLock`.
    var mayUpdateLock = false
    /// Whether the write names its key events itself. Otherwise the replica derives them from the records.
    var namesEvents = false
    /// The result that the entry of a Run has in place of its response, if that is shorter (see `RunResultEncoder`).
    var encodedResult: UnsafePointer<CallResult>?

    @inline(__always)
    init(
        version: Version,
        store: ShardStore,
        firstKeyHashes: KeyHashes,
        steps: Int,
        scratch: UnsafeMutableRawBufferPointer,
        now: MonotonicTime
    ) {
        self.version = version
        records = .passUnretained(store)
        self.firstKeyHashes = firstKeyHashes
        self.now = now
        scratchEnd = scratch.baseAddress.unsafelyUnwrapped + scratch.count
        items = scratch.baseAddress.unsafelyUnwrapped.bindMemory(to: ItemState.self, capacity: steps)
        returned = UnsafeMutableRawPointer(items + steps).bindMemory(to: Returned.self, capacity: steps)
        spare = UnsafeMutableRawPointer(returned + steps)
    }

    var store: ShardStore { records.takeUnretainedValue() }

    /// Allocates from the scratch memory, which has room for a response, a pointer and a counter's digits per
    /// operation.
    mutating func allocate<Element>(_: Element.Type, count: Int) -> UnsafeMutablePointer<Element> {
        let start = spare
        spare += (count * MemoryLayout<Element>.stride + 7) & ~7
        precondition(spare <= scratchEnd, "a larger value needs memory of its own, as in DraftKeyspace")
        return start.bindMemory(to: Element.self, capacity: count)
    }

    /// Allocates an empty response.
    @inline(__always)
    mutating func makeResponse() -> Response {
        let pointer = allocate(Kv__WriteResponse.self, count: 1)
        kv__write_response__init(pointer)
        return Response(pointer: pointer)
    }

    /// Makes room in a transaction's response for the results of `count` operations.
    mutating func reserveResults(_ count: Int, in response: Response) {
        response.pointer.pointee.results = allocate(UnsafeMutablePointer<Kv__WriteResponse>?.self, count: count)
    }

    /// Appends an empty result to a transaction's response, for its next operation to fill in.
    mutating func addResult(to response: Response) -> Response {
        let result = makeResponse()
        response.pointer.pointee.results[resultPlace] = result.pointer
        resultPlace += 1
        response.pointer.pointee.n_results = resultPlace
        return result
    }

    // MARK: Reading

    @inline(__always)
    func item(at index: Int) -> Item { Item(state: items + index) }

    /// Returns a key's item, looking it up on first use. An expired value is marked for deletion, because the call's
    /// result relies on the key being absent.
    mutating func find(_ key: UnsafeRawBufferPointer) -> Item {
        let hashes = count == 0 ? firstKeyHashes : KeyHashes(key, store.pool)
        for index in 0..<count where items[index].hashes.hash == hashes.hash && items[index].key.hasSameBytes(as: key) {
            return item(at: index)
        }
        return add(key, at: hashes).item
    }

    /// Looks up a key that has no item yet. `items` must have room for it.
    /// - Returns: the new item, and the version of the key's record, even if that is a tombstone or has expired.
    @inline(__always)
    mutating func add(_ key: UnsafeRawBufferPointer, at hashes: KeyHashes) -> (item: Item, recordVersion: Version) {
        var item = ItemState(key: key, hashes: hashes)
        var recordVersion = Version.none
        let stripe = records._withUnsafeGuaranteedRef { $0.stripe(hashes.hash) }
        if let record = stripe.find(key, hash: hashes.hash) {
            recordVersion = record.version
            item.storedBytes = Self.recordOverhead + key.count + record.value.count
            if record.hasValue(at: now) {
                item.value = record.value
                item.deadline = record.expiresAt
                item.version = record.version
                item.storedVersion = record.version
                item.hadValue = true
            } else {
                item.isWritten = record.kind == .live
            }
        }
        (items + count).initialize(to: item)
        count += 1
        return (self.item(at: count - 1), recordVersion)
    }

    /// Moves the items to larger memory, for a call that learns its keys only as it runs.
    mutating func moveItems(to memory: UnsafeMutablePointer<ItemState>) {
        memory.moveInitialize(from: items, count: count)
        items = memory
    }

    /// Puts bytes that the call has computed into its result. They are not checked against `maxReturnedBytes`, only
    /// against the size limit of an entry.
    mutating func returnBytes(_ bytes: UnsafeRawBufferPointer, in response: Response) {
        returnedBytes += bytes.count
        response.value = bytes
    }

    /// Puts the key's value into a result.
    mutating func returnValue(of item: Item, in response: Response) throws(Refusal) {
        let value = item.value
        let stored = item.state.pointee.storedVersion
        returnedBytes += value.count
        guard returnedBytes <= Self.maxReturnedBytes else { throw .longResult(bytes: returnedBytes) }
        response.value = value
        guard !stored.isNone, value.count >= Self.minReferencedBytes else { return }
        let reference = ReplicationEntry.Reference(key: item.key, version: stored, place: resultPlace)
        (returned + returnedCount).initialize(to: Returned(response: response, reference: reference))
        returnedCount += 1
    }

    func ttlMillisecondsRemaining(of item: Item) -> Int64 {
        TimeToLive.remainingMilliseconds(deadline: item.deadline, now: now.milliseconds)
    }

    // MARK: Writing

    /// Gives a key a new value.
    ///
    /// - Parameter keepsDeadline: whether an existing value's expiry time is kept instead of `ttlMilliseconds`.
    func set(_ item: Item, to value: UnsafeRawBufferPointer, ttlMilliseconds: Int64, keepsDeadline: Bool = false) {
        if !keepsDeadline || !item.hasValue { renew(item, ttlMilliseconds: ttlMilliseconds) }
        item.state.pointee.value = value
        item.state.pointee.storedVersion = .none
        item.state.pointee.version = version
        item.state.pointee.isWritten = true
    }

    /// Sets a new time to live on the key's value.
    func renew(_ item: Item, ttlMilliseconds: Int64) {
        item.state.pointee.deadline = ReplicationEntry.Record.deadline(ttlMilliseconds: ttlMilliseconds, now: now)
        item.state.pointee.version = version
        item.state.pointee.isWritten = true
    }

    /// Like `renew`, but keeps a later deadline. So an attempt that arrives after its retry was answered as a read,
    /// which leaves no result in the deduplication table, cannot end a value early.
    func extend(_ item: Item, toAtLeast ttlMilliseconds: Int64) {
        let old = item.deadline
        renew(item, ttlMilliseconds: ttlMilliseconds)
        if old == 0 || old > item.deadline { item.state.pointee.deadline = old }
    }

    func delete(_ item: Item) {
        let old = item.state.pointee
        item.state.pointee = ItemState(key: old.key, hashes: old.hashes, storedBytes: old.storedBytes)
        item.state.pointee.isWritten = old.hasValue || old.isWritten
        item.state.pointee.hadValue = old.hadValue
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
        /// Whether the store is to check its memory limit itself, which it can do only for a single record.
        var leavesLimitToStore = false
    }

    /// Measures the call's writes.
    ///
    /// - Parameter renews: whether a changed expiry time is replicated without its value, which all replicas must
    ///   already have.
    @inline(__always)
    func totals(_ response: Response, renews: Bool) -> Totals {
        var totals = Totals(
            entryBytes: ReplicationEntry.headerBytes + (encodedResult?.pointee.bytes ?? maxBytes(of: response)),
            leavesLimitToStore: count == 1
        )
        for index in 0..<count where items[index].isWritten {
            let item = items[index]
            let growth = self.item(at: index).growth
            totals.recordCount += 1
            totals.entryBytes += record(of: item, renews: renews).bytes
            totals.growth += growth
            if item.hasValue, growth != 0 { totals.resizesValue = true }
        }
        for index in 0..<returnedCount {
            totals.entryBytes += returned[index].reference.bytes - returned[index].response.value.count
        }
        return totals
    }

    /// Returns an upper bound on the size of the encoded response.
    func maxBytes(of response: Response) -> Int {
        Response.fixedBytes * (1 + response.pointer.pointee.n_results) + returnedBytes
    }

    var hasWrites: Bool { UnsafeBufferPointer(start: items, count: count).contains(where: \.isWritten) }

    /// Whether the call deletes a record that had a value.
    var deletesValue: Bool {
        for index in 0..<count where items[index].isWritten {
            if items[index].hadValue, !items[index].hasValue { return true }
        }
        return false
    }

    /// The total size of the call's new values, except for those that shrink, and for Redis scripts, which are stored
    /// only once.
    var rewrittenBytes: Int {
        var bytes = 0
        for index in 0..<count where items[index].isWritten && items[index].storedVersion.isNone {
            let item = item(at: index)
            if item.growth >= 0, RecordGroup(ofRecord: item.key)?.kind != .script { bytes += item.value.count }
        }
        return bytes
    }

    /// Whether the entry lacks parts of the response, such as stored values, to which it refers instead.
    var shortensResponse: Bool { returnedCount > 0 || encodedResult != nil }

    /// Encodes the entry: the header, a record for each written key, the references, and the result. As a side effect,
    /// it clears the referenced values in `response`.
    @inline(__always)
    func write(_ header: ReplicationEntry.Header, _ response: Response, renews: Bool, to start: UnsafeMutableRawPointer)
    {
        var header = header
        var end = ReplicationEntry.headerBytes
        for index in 0..<count where items[index].isWritten {
            let record = record(of: items[index], renews: renews)
            record.write(to: start + end)
            end += record.bytes
        }
        let recordsEnd = end
        for index in 0..<returnedCount {
            returned[index].reference.write(to: start + end)
            end += returned[index].reference.bytes
            returned[index].response.value = UnsafeRawBufferPointer(start: nil, count: 0)
        }
        let resultBytes: Int
        if let result = encodedResult?.pointee {
            UnsafeMutableRawBufferPointer(start: start + end, count: result.bytes).copyMemory(from: result.references)
            end += result.references.count
            resultBytes = result.response.count
            UnsafeMutableRawBufferPointer(start: start + end, count: resultBytes).copyMemory(from: result.response)
        } else {
            resultBytes = response.isEmpty ? 0 : response.pack(to: start + end)
        }
        header.referenceBytes = UInt32(end - recordsEnd)
        header.resultBytes = UInt32(resultBytes)
        header.bytes = UInt32(end + resultBytes)
        start.storeBytes(of: header, as: ReplicationEntry.Header.self)
    }

    @inline(__always)
    private func record(of item: ItemState, renews: Bool) -> ReplicationEntry.Record {
        guard item.hasValue else { return ReplicationEntry.Record(key: item.key) }
        var record = ReplicationEntry.Record(key: item.key, deadline: item.deadline, kind: .live)
        if renews, !item.storedVersion.isNone { record.renewed = item.storedVersion } else { record.value = item.value }
        return record
    }
}
