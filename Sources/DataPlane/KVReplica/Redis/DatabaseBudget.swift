import KVCore
package import KVMetadata
import KVRedisCommands
import KVRedisKeys
import KVStorage
import KVWire

/// Says how much of a node's memory each Redis database takes, and may take (docs/reference/redis.md#memory-limits).
///
/// Suppose that database 1 has filled the node, and a client of database 0 releases a lock by a script that wakes the
/// waiters. The script's source and its message are records, but no data of the application. So each database has an
/// *allowance* for either, which does not count against any limit.
package struct DatabaseBudget {
    /// Writes that a full node still takes. The raw value says how far they may exceed its limit, in sixty-fourths. The
    /// less important ones stop first.
    enum Headroom: Int {
        /// A write that only moves items of large collections, but splits a page.
        case move = 1
        /// Messages for which their database's allowance is too small.
        case excessMessages = 2
        /// A deletion that leaves a small, short-lived key behind.
        case release = 3
        /// A write that adds no data. Even a smaller value needs a new block, and the old block's memory is returned
        /// only when its entire slab is free.
        case resizing = 4
    }

    let pool: MemoryPool
    let settings: NodeSettings

    private static var databases: Range<Int> { 0..<RedisPartition.databaseCount }
    /// The memory of which the allowances are fractions.
    private var recordBytes: Int { pool.limitBytes == 0 ? 2 << 30 : pool.limitBytes }

    /// Beyond this size, the scripts of a database count as its data.
    var scriptAllowance: Int { min(2 << 20, recordBytes / 64) }

    /// Beyond this size, the oldest messages of a database are dropped.
    func messageAllowance(isNodeFull: Bool) -> Int { max(64 << 10, recordBytes / (isNodeFull ? 256 : 16)) }

    func bytes(of kind: RecordGroup.Kind, in database: Int, _ state: RecordKind = .live) -> Int {
        bytes(of: kind, in: database, inSlots: false, state) + bytes(of: kind, in: database, inSlots: true, state)
    }

    private func bytes(of kind: RecordGroup.Kind, in database: Int, inSlots: Bool, _ state: RecordKind = .live) -> Int {
        pool.bytes(inGroup: RecordGroup(database: database, kind: kind, isInSlot: inSlots).number, state)
    }

    /// The bytes that count against a database's limit. While it is being sharded, its keys count only once (M6).
    package func dataBytes(of database: Int) -> Int {
        func layoutBytes(inSlots: Bool) -> Int {
            bytes(of: .key, in: database, inSlots: inSlots) + bytes(of: .structure, in: database, inSlots: inSlots)
        }
        let ordinary = layoutBytes(inSlots: false)
        let sharded = layoutBytes(inSlots: true)
        let marker = bytes(of: .marker, in: database, inSlots: false)
        return (marker > 0 ? marker + max(ordinary, sharded) : ordinary + sharded)
            + max(0, bytes(of: .script, in: database) - scriptAllowance)
    }

    /// Whether this node has keys of the database in the sharded layout.
    package func hasShardedKeys(in database: Int) -> Bool { bytes(of: .key, in: database, inSlots: true) > 0 }

    /// A cheap test that is true if this node has the database's layout record.
    package func mayHaveLayoutRecord(_ database: Int) -> Bool {
        bytes(of: .structure, in: database, inSlots: false) > 0
    }

    /// The databases whose sharding has begun, and is not finished.
    package var beingSharded: [Int] { Self.databases.filter { bytes(of: .marker, in: $0) > 0 } }

    /// Whether a full node can take so many more bytes. What the allowances hold does not count, so that no database
    /// can use up the headroom of the others.
    @inline(never)
    func hasHeadroom(_ headroom: Headroom, for growth: Int = 0) -> Bool {
        let limit = pool.limitBytes
        let excess = pool.allocatedBytes + growth - limit - limit / 64 * headroom.rawValue
        if limit == 0 || excess <= 0 { return true }
        let allowed = Self.databases.reduce(0) { sum, database in
            sum + min(bytes(of: .script, in: database), scriptAllowance)
                + min(bytes(of: .message, in: database), messageAllowance(isNodeFull: true))
        }
        // A few records of different sizes may each have begun a slab.
        let slabBytes = allowed == 0 || headroom == .excessMessages ? 0 : min(8 << 20, limit / 8)
        return excess <= allowed + slabBytes
    }

    /// Whether a release or a move may add so many bytes, even if the node or the database is full. Moves get only half
    /// of the margin. If a limit was lowered below the database's size, the margin begins at that size.
    func admits(_ headroom: Headroom, of growth: Int, in database: Int) -> Bool {
        guard hasHeadroom(headroom) else { return false }
        guard case let limit = settings.limit(ofDatabase: database), limit > 0 else { return true }
        let bytes = dataBytes(of: database)
        let start = max(limit, settings.leastUsedBytes(ofDatabase: database, noting: bytes))
        return bytes + growth - start <= max(64 << 10, start / 16) / (headroom == .move ? 2 : 1)
    }

    /// A mask with bit N set if database N has used this share of its limit.
    package func databases(fullTo percent: Int) -> Int {
        guard settings.limitsDatabases else { return 0 }
        return Self.databases.reduce(0) { mask, database in
            let limit = settings.limit(ofDatabase: database)
            return limit > 0 && 100 * dataBytes(of: database) / limit >= percent ? mask | 1 << database : mask
        }
    }

    /// The databases that have records.
    package var usage: [DatabaseMemory] {
        Self.databases.map { database in
            DatabaseMemory(
                database: database,
                bytes: dataBytes(of: database),
                messageBytes: bytes(of: .message, in: database),
                scriptBytes: bytes(of: .script, in: database)
            )
        }.filter { $0.bytes + $0.messageBytes + $0.scriptBytes > 0 }
    }
}

/// What the writes of one call add to the Redis databases, in bytes.
struct DatabaseGrowth {
    /// The largest key and value that a release may leave behind.
    private static var maxSignalBytes: Int { 512 }

    /// For each database, the growth of what counts against its limit, except for scripts.
    private(set) var live = SIMD16<Int>()
    /// The growth of all but messages and scripts. Unlike `live`, it counts tombstones.
    private(set) var data = 0
    private(set) var messages = 0
    private(set) var scripts = 0
    /// The database of the last record. A Run has no other.
    private(set) var database = 0
    /// Whether a value of `data` changes its size.
    private(set) var resizesValue = false
    /// Whether the call only swaps keys for small ones with a time to live. Some libraries release a lock that way:
    /// they delete it, and push to a list for which the others wait.
    private(set) var isRelease: Bool
    /// Whether the call would be a release, or add nothing, except that the pages of large collections grow.
    private(set) var growsOnlyPages = false

    /// Messages and scripts count as data unless the draft may use allowances.
    init(_ draft: borrowing Draft) {
        let mayUseAllowances = draft.mayUseAllowances
        isRelease = mayUseAllowances
        var addedKeys = 0
        var growthOfValues = 0
        var growthOfPages = 0
        for index in 0..<draft.count {
            let item = draft.item(at: index)
            guard item.isWritten, let group = RecordGroup(ofRecord: item.key) else { continue }
            database = group.database
            if mayUseAllowances, group.kind == .message {
                messages += item.growth
            } else if mayUseAllowances, group.kind == .script {
                scripts += item.liveGrowth
            } else {
                data += item.growth
                live[database] += item.liveGrowth
                if item.hasValue, item.growth != 0 { resizesValue = true }
                if group.kind != .key {
                    growthOfPages += item.growth
                } else if item.hadValue && item.hasValue {
                    growthOfValues += item.growth
                } else if item.hasValue {
                    addedKeys += 1
                    if item.deadline == 0 || item.key.count + item.value.count > Self.maxSignalBytes {
                        isRelease = false
                    }
                } else if item.hadValue {
                    addedKeys -= 1
                }
            }
        }
        growsOnlyPages = isRelease && addedKeys <= 0 && growthOfValues <= 0 && growthOfPages > 0
        if addedKeys > 0 || growthOfValues + growthOfPages > 0 { isRelease = false }
    }

    /// Whether the items of large collections grow. They do not if a lease in a sorted set gets a new score, although
    /// that moves it to another page, which may have to be split. It decodes the pages.
    static func addsItems(_ draft: borrowing Draft) -> Bool {
        var growth = 0
        for index in 0..<draft.count {
            let item = draft.item(at: index)
            guard item.isWritten, let record = TreeRecordKey(item.key) else { continue }
            growth += record.itemBytes(in: item.value)
            growth -= draft.store.withRecord(Array(item.key)) { record.itemBytes(in: $0.value) } ?? 0
        }
        return growth > 0
    }
}
