public import CLinux
import KVCore
import Synchronization

/// The state of a stripe. Its lock, directory pointer, counters and digest reference share one cache line.
@usableFromInline
struct StripeState: ~Copyable {
    @usableFromInline let lock = SpinLock()
    /// The directory has 2^`directoryDepth` references, chosen by the leading bits of the hash.
    @usableFromInline var directoryDepth: UInt32 = 0
    @usableFromInline var directory: UnsafeMutablePointer<SegmentReference>
    let allocator: Allocator
    /// The store's digests, which all its stripes share.
    let digests: BucketDigests
    let groups: GroupCounts
    @usableFromInline var liveCount: Int32 = 0
    var tombstoneCount: Int32 = 0
    /// Key and value bytes of the live records.
    @usableFromInline var liveBytes = 0

    /// The size of a stripe: one cache line. Its last word holds the directory of depth 0, so a small table needs only
    /// this line and one segment.
    @inlinable static var bytes: Int { 64 }
    static let onlyReferenceOffset = 56
}

/// One of a store's tables, an extendible hash table: a directory of segments. Splitting a full segment moves only its
/// own records, so that no insert waits for a whole table to be rehashed.
///
/// The struct is an unmanaged reference: use it only while its store lives.
///
/// Once a replica has the store, a change needs both the shard's lock and the stripe's, and a read needs either. So a
/// Get locks only its stripe, and a write keeps pointers to records under the shard's lock alone. Debug builds assert
/// this. `prefetch` and `prefetchDigest` need no lock, nor does a store that only one thread knows.
public struct Stripe {
    @usableFromInline let state: UnsafeMutablePointer<StripeState>
    #if DEBUG
        @usableFromInline let store: Unmanaged<ShardStore>
    #endif

    @inlinable
    init(state: UnsafeMutablePointer<StripeState>, of store: ShardStore) {
        self.state = state
        #if DEBUG
            self.store = .passUnretained(store)
        #endif
    }

    #if DEBUG
        @usableFromInline
        func assertMayRead() {
            guard !state.pointee.lock.isLocked, let holder = store.takeUnretainedValue().shardLock.load() else {
                return
            }
            assert(holder.isCurrentThread, "a read needs the shard's lock or the stripe's")
        }
    #endif

    func assertMayChange() {
        #if DEBUG
            guard let holder = store.takeUnretainedValue().shardLock.load() else { return }
            assert(holder.isCurrentThread, "a change needs the shard's lock")
            assert(state.pointee.lock.isLocked, "a change needs the stripe's lock")
        #endif
    }

    /// Waits until no other thread holds the lock. Not recursive.
    @inlinable
    public func lock() { state.pointee.lock.lock() }

    /// Releases the lock.
    @inlinable
    public func unlock() { state.pointee.lock.unlock() }

    /// Prefetches the cache line with the stripe's lock and state.
    @inlinable
    public func prefetch() { linux_prefetch(state) }

    /// Starts loading the cache line where the search for `hash` begins.
    @inlinable
    public func prefetchSlot(_ hash: UInt64) {
        let reference = reference(hash)
        guard let slots = reference.slots else { return }
        linux_prefetch(slots + reference.home(hash))
    }

    /// Starts loading the record that `find` would look at first.
    @inlinable @inline(__always)
    public func prefetchRecord(_ hash: UInt64) {
        let reference = reference(hash)
        guard let slots = reference.slots else { return }
        let capacity = reference.capacity
        let tag = Slot.tag(hash)
        var index = reference.home(hash)
        while !slots[index].isEmpty {
            if slots[index].tag == tag {
                // Most records of small values span two cache lines.
                let address = slots[index].entry.address
                linux_prefetch(address)
                linux_prefetch(address + 64)
                if state.pointee.liveBytes > Int(state.pointee.liveCount) &* Self.smallBytes { prefetchRest(address) }
                return
            }
            index &+= 1
            if index == capacity { index = 0 }
        }
    }

    /// If a key and its value average at most this many bytes, only a record's first two cache lines are prefetched.
    @inlinable static var smallBytes: Int { 128 }

    /// Prefetches as many bytes as an average record has, up to about 1 KiB. The record's real size is not in the cache
    /// yet.
    @usableFromInline @inline(never)
    func prefetchRest(_ address: UnsafeMutableRawPointer) {
        let bytes = min(state.pointee.liveBytes / Int(state.pointee.liveCount), 1088)
        for offset in stride(from: Self.smallBytes, to: StoredRecordHeader.bytes + bytes, by: 64) {
            linux_prefetch(address + offset)
        }
    }

    /// Prefetches the segment's header and the slots after the home slot, which an insertion needs.
    func prefetchSegment(_ hash: UInt64) {
        guard let segment = Segment(reference(hash)) else { return }
        linux_prefetch(segment.header)
        linux_prefetch(segment.slots + segment.reference.home(hash) + 8)
    }

    /// Starts loading the segment's header, which a write changes.
    public func prefetchHeader(_ hash: UInt64) {
        if let slots = reference(hash).slots { linux_prefetch(slots - 1) }
    }

    /// Starts loading the digest that a write changes.
    public func prefetchDigest(_ fingerprint: UInt64) { state.pointee.digests.prefetch(fingerprint) }

    /// Returns the record of `key`, or nil. The record may be a tombstone, or a value that has expired.
    @inlinable @inline(__always)
    public func find(_ key: UnsafeRawBufferPointer, hash: UInt64) -> RecordView? {
        #if DEBUG
            assertMayRead()
        #endif
        return slot(key, hash: hash)?.pointee.entry.view
    }

    @inlinable
    func reference(_ hash: UInt64) -> SegmentReference {
        state.pointee.directory[directoryIndex(hash)]
    }

    @inlinable
    func directoryIndex(_ hash: UInt64) -> Int {
        // Shift in two steps, because a masking shift by 64 does nothing.
        Int((hash >> 1) &>> (63 &- UInt64(state.pointee.directoryDepth)))
    }

    /// The slot of `key`, or nil.
    @inlinable @inline(__always)
    func slot(_ key: UnsafeRawBufferPointer, hash: UInt64) -> UnsafeMutablePointer<Slot>? {
        let reference = reference(hash)
        guard let slots = reference.slots else { return nil }
        let capacity = reference.capacity
        let tag = Slot.tag(hash)
        var index = reference.home(hash)
        while !slots[index].isEmpty {
            if slots[index].tag == tag {
                // Prefetch the record's second cache line, so that it loads while the key is compared.
                linux_prefetch(slots[index].entry.address + 64)
                if slots[index].entry.hasKey(key) { return slots + index }
            }
            index &+= 1
            if index == capacity { index = 0 }
        }
        return nil
    }
}
