import KVCore
import KVMembership
import KVRedisKeys
import KVReplica
import KVServerProtocol
import KVStorage
import KVWire

/// One step of a Scan's page. It encodes the records that the request asks for straight from the table.
struct ScanSlice {
    /// Which records a request asks for, and how much of their values.
    struct Selection {
        let prefix: [UInt8]
        fileprivate let namePrefix: [UInt8]
        /// The caller, if it may not read all keys with the prefix.
        fileprivate let limitedCaller: Caller?
        /// Whether the caller may read all keys of a sharded Redis database whose names have `namePrefix`.
        fileprivate let mayReadNames: Bool
        /// Nil if values of any Redis type are wanted.
        fileprivate let type: RedisTypeFilter?
        fileprivate let maxValueBytes: Int
        /// Whether items have their TTL, version and size. The Redis port reads none of them.
        fileprivate let withMetadata: Bool
        let withDeleted: Bool

        init(_ request: ScanRequest, for caller: Caller) {
            prefix = request.prefix
            namePrefix = request.namePrefix
            limitedCaller = request.prefix.withUnsafeBytes(caller.mayRead(record:)) ? nil : caller
            let names = DatabaseTag.database(ofSlotPrefix: request.prefix).map {
                RecordSpace.aclPrefix(of: $0) + request.namePrefix
            }
            mayReadNames = names?.withUnsafeBytes(caller.mayRead(record:)) ?? false
            type = RedisTypeFilter(name: request.redisType)
            let askedValueBytes = type == nil ? Int.max : RedisTypeFilter.headerBytes
            maxValueBytes = request.keysOnly ? 0 : askedValueBytes
            withMetadata = !NumericCursor.isUsed(by: request)
            withDeleted = request.withDeleted
        }

        fileprivate func includes(_ key: UnsafeRawBufferPointer) -> Bool {
            guard key.begins(with: prefix), RecordSpace.record(key, hasNamePrefix: namePrefix) else { return false }
            guard let limitedCaller else { return true }
            return mayReadNames && RecordGroup(ofRecord: key)?.kind == .key || limitedCaller.mayRead(record: key)
        }
    }

    private let selection: Selection
    private let now: MonotonicTime
    /// The size of the keys and values that were added.
    private(set) var bytes = 0
    /// The newest version of the selected records, also of those that were left out: a key's absence must not be
    /// revealed before its deletion is committed.
    private(set) var newest = Version.none
    /// The keys that were left out because of their deadlines.
    private(set) var expired: [[UInt8]] = []

    init(_ selection: Selection, now: MonotonicTime) {
        self.selection = selection
        self.now = now
    }

    /// Appends the record if it belongs to the page, and returns whether it did.
    mutating func add(_ record: RecordView, to parts: borrowing ResponseParts<ScanResponse>) -> Bool {
        guard selection.includes(record.key) else { return false }
        newest = max(newest, record.version)
        guard record.hasValue(at: now) || selection.withDeleted && record.kind == .deleted else {
            if record.kind == .live { expired.append(Array(record.key)) }
            return false
        }
        if selection.type?.includes(record.value) == false { return false }
        let value = UnsafeRawBufferPointer(rebasing: record.value.prefix(selection.maxValueBytes))
        var item = BorrowedScanItem(key: record.key, value: value, isDeleted: record.kind != .live)
        if selection.withMetadata {
            let ttl = TimeToLive.remainingMilliseconds(deadline: record.expiresAt, now: now.milliseconds)
            item.describe(ttlMillisecondsRemaining: ttl, version: record.version, valueBytes: record.value.count)
        }
        parts.append(item)
        bytes += record.key.count + value.count
        return true
    }
}
