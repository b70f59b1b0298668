import CLinux
import Glibc
package import KVCore

/// Replays many records into stores that no other thread can access yet. The last record of a key wins, whatever its
/// version. A tombstone removes its key and raises the store's tombstone purge version,
/// so dead keys take no memory.
///
/// A node that stopped at its memory limit must be able to restart. So loading fails only if the live records alone
/// exceed the limit by more than an eighth. Values that change their size leave free blocks behind, so the loader
/// compacts the slabs whenever it reaches the limit.
///
/// Records are buffered in bins, one for each stripe (one of a store's hash tables). A full bin is merged in one go,
/// while its table is in the CPU cache. Its records are then adjacent in memory, which makes the table cheaper to grow.
package struct BulkLoader: ~Copyable {
    /// The header that precedes the key and the value in a bin.
    private struct Header {
        let entry: StoredRecordHeader
        let stripe: Stripe
        let hash: UInt64
        let fingerprint: UInt64

        /// The size including key, value and padding.
        var bytes: Int { MemoryLayout<Self>.stride + (entry.keyCount + Int(entry.valueCount) + 7) & ~7 }
    }

    package private(set) var stores: [ShardStore]
    private let pool: MemoryPool
    private let keyHash: KeyHash
    /// The staging buffers. Only touched pages cost memory. If memory is short, this is nil and records are merged at
    /// once.
    private var bins = Pages.map(bytes: allBinsBytes)
    /// The bytes added since the memory limit was last checked.
    private var uncheckedBytes = 0
    /// The pool's size after the last compaction.
    private var compactedBytes = 0
    private let checkIntervalBytes: Int
    private var usedBytes = [Int](repeating: 0, count: binCount)
    /// False if a record was lost because the system ran out of memory.
    package private(set) var isComplete = true
    /// Whether the values have exceeded the pool's limit. If so, later records are ignored.
    package private(set) var isOverLimit = false

    private static let binCount = 256
    /// The size of a bin. Bins fill at the same rate, so if this were a multiple of the page size, their write
    /// positions would compete for the same sets of the CPU cache.
    private static let binBytes = 192 << 10 + 320
    private static let allBinsBytes = Pages.roundedUp(binCount * binBytes)
    /// The maximum number of compaction passes. Several are needed, as each empties only slabs sparser than the
    /// average.
    private static let maxCompactions = 4
    /// Larger records bypass the bins, because copying them costs more than the cache misses that it saves.
    private static let maxRecordBytes = 512
    /// The number of records whose cache misses overlap.
    private static let prefetchCount = 32
    /// The prefetch distance while a bin is emptied.
    private static let aheadBytes = 4096

    /// - Parameter stores: the store of each shard, in shard order.
    package init(stores: [ShardStore], pool: MemoryPool) {
        self.stores = stores
        self.pool = pool
        keyHash = pool.keyHash
        checkIntervalBytes = pool.limitBytes == 0 ? .max : min(1 << 20, pool.limitBytes / 64)
    }

    deinit { if let bins { Pages.unmap(bins, bytes: Self.allBinsBytes) } }

    /// Adds a record to the store at `index`. It may not be visible there until `finish` is called.
    package mutating func add(
        to index: Int,
        key: UnsafeRawBufferPointer,
        value: UnsafeRawBufferPointer,
        version: Version,
        expiresAt: UInt64,
        kind: RecordKind
    ) {
        uncheckedBytes += MemoryLayout<StoredRecordHeader>.size + key.count + value.count
        if uncheckedBytes >= checkIntervalBytes { checkLimit() }
        if isOverLimit { return }
        if kind != .live { stores[index].raisePurgeVersion(to: version) }
        let fingerprint = RoutingHash.fingerprint(key)
        let hash = keyHash(key)
        let stripe = stores[index].stripe(hash)
        let entry = StoredRecordHeader(
            version: version,
            deadline: expiresAt,
            kind: kind,
            keyCount: key.count,
            valueCount: value.count
        )
        let header = Header(entry: entry, stripe: stripe, hash: hash, fingerprint: fingerprint)
        let bin = Self.bin(stripe, hash)
        guard let bins, header.bytes <= Self.maxRecordBytes else {
            // Empty the bin first, because it may hold an earlier record of this key.
            empty(bin)
            return merge(header, key: key, value: value)
        }
        if usedBytes[bin] + header.bytes > Self.binBytes { empty(bin) }
        let start = bins + bin * Self.binBytes + usedBytes[bin]
        let text = UnsafeMutableRawPointer(start.initializeMemory(as: Header.self, to: header) + 1)
        if let source = key.baseAddress { memcpy(text, source, key.count) }
        if let source = value.baseAddress { memcpy(text + key.count, source, value.count) }
        usedBytes[bin] += header.bytes
        for line in 1...2 { linux_prefetch(start + header.bytes + 64 * line) }
    }

    /// Gives a key's value a new version and deadline, if it has the version `previous`.
    package mutating func renew(
        in index: Int,
        key: UnsafeRawBufferPointer,
        from previous: Version,
        to version: Version,
        expiresAt: UInt64
    ) {
        let fingerprint = RoutingHash.fingerprint(key)
        let hash = keyHash(key)
        let stripe = stores[index].stripe(hash)
        empty(Self.bin(stripe, hash))
        stripe.renew(key, hash: hash, fingerprint: fingerprint, from: previous, to: version, expiresAt: expiresAt)
    }

    /// Replaces the store at `index`, after merging all buffered records.
    package mutating func replaceStore(at index: Int, with store: ShardStore) {
        emptyAll()
        stores[index] = store
    }

    /// Merges the records that are still in the bins, then shrinks and compacts the tables.
    package mutating func finish() {
        emptyAll()
        compact()
    }

    private mutating func compact() {
        defer { compactedBytes = pool.allocatedBytes }
        for store in stores { store.forEachStripe { $0.shrinkAll() } }
        for _ in 0..<Self.maxCompactions {
            pool.planCompaction()
            guard pool.allocator.isCompacting else { break }
            for store in stores {
                _ = store.sweep(now: 0, tombstoneRetentionMilliseconds: 0, removable: .none, budget: .max) { _ in false
                }
            }
        }
    }

    private mutating func checkLimit() {
        uncheckedBytes = 0
        let limit = pool.limitBytes
        // Stop using the bins near the limit, because their records take memory twice while the bins are being emptied.
        if let memory = bins, pool.allocatedBytes + 2 * Self.allBinsBytes > limit {
            emptyAll()
            Pages.unmap(memory, bytes: Self.allBinsBytes)
            bins = nil
        }
        // A compaction visits all records, so the next one waits for some growth.
        compactedBytes = min(compactedBytes, pool.allocatedBytes)
        guard pool.allocatedBytes > max(limit - limit / 64, compactedBytes + limit / 64) else { return }
        compact()
        let leastBytes = stores.lazy.map(\.statistics).reduce(0) {
            $0 + Self.leastBytes(of: $1.liveBytes, count: $1.liveCount)
        }
        isOverLimit = leastBytes > limit + limit / 8
    }

    /// The least memory that `count` records take whose keys and values have so many bytes together.
    package static func leastBytes(of bytes: Int, count: Int = 1) -> Int {
        bytes + count * (MemoryLayout<StoredRecordHeader>.size + MemoryLayout<Slot>.size)
    }

    /// Returns a record's bin. Each stripe uses four bins, and the top two bits of the hash choose among them.
    private static func bin(_ stripe: Stripe, _ hash: UInt64) -> Int {
        (Int(bitPattern: stripe.state) / StripeState.bytes * 4 + Int(hash >> 62)) % binCount
    }

    private mutating func emptyAll() { for bin in 0..<Self.binCount { empty(bin) } }

    private mutating func empty(_ bin: Int) {
        guard let bins else { return }
        var next = bins + bin * Self.binBytes
        let end = next + exchange(&usedBytes[bin], with: 0)
        while next < end {
            Self.visitSome(next..<end) { header, text in
                linux_prefetch(text + Self.aheadBytes)
                linux_prefetch(text + Self.aheadBytes + 64)
                header.stripe.prefetchSlot(header.hash)
                header.stripe.prefetchSegment(header.hash)
                header.stripe.prefetchDigest(header.fingerprint)
            }
            Self.visitSome(next..<end) { header, _ in header.stripe.prefetchRecord(header.hash) }
            next = Self.visitSome(next..<end) { header, text in
                let key = UnsafeRawBufferPointer(start: text, count: header.entry.keyCount)
                let value = UnsafeRawBufferPointer(start: text + key.count, count: Int(header.entry.valueCount))
                merge(header, key: key, value: value)
            }
        }
    }

    /// Visits the first `prefetchCount` records, and returns where the next one begins.
    @inline(__always) @discardableResult
    private static func visitSome(
        _ records: Range<UnsafeMutableRawPointer>,
        _ visit: (Header, _ text: UnsafeRawPointer) -> Void
    ) -> UnsafeMutableRawPointer {
        var next = records.lowerBound
        for _ in 0..<Self.prefetchCount where next < records.upperBound {
            let header = next.load(as: Header.self)
            visit(header, next + MemoryLayout<Header>.stride)
            next += header.bytes
        }
        return next
    }

    private mutating func merge(_ header: Header, key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer) {
        let stripe = header.stripe
        let hash = header.hash
        if !header.entry.isLive {
            stripe.remove(key, hash: hash)
        } else if !stripe.overwrite(header.entry, key: key, hash: hash, fingerprint: header.fingerprint, value: value) {
            isComplete = false
        }
    }
}
