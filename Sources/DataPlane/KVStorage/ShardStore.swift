import Glibc
public import KVCore
public import Synchronization

/// The in-memory records of one shard. They are divided among stripes: hash tables that each have their own lock.
public final class ShardStore: Sendable {
    package let pool: MemoryPool
    @usableFromInline package let stripeCount: Int
    @usableFromInline nonisolated(unsafe) let stripes: UnsafeMutableRawPointer
    let digests: BucketDigests
    nonisolated(unsafe) private let groups: GroupCounts
    @usableFromInline let purgeVersionWord = Atomic<UInt64>(0)
    /// Whether the store's owner has given it up, and is about to release its records.
    package let isRetired = Atomic(false)
    package let bookmarks = Mutex(TrackedKeys())
    /// Numbered lists of keys, which the store's owner keeps up to date.
    package let recentKeys = Mutex<[Int: RecentKeys]>([:])
    /// The holder of the shard's lock, from the moment at which a replica first has the store.
    package let shardLock = AtomicLazyReference<LockHolder>()
    let sweepPosition = Mutex(SweepPosition())
    let releasePosition = Mutex(ScanCursor.start)

    /// An empty store of `stripeCount` stripes (a power of two), whose digests have `bucketCount` words
    /// (see `BucketLayout`). It takes 64 bytes a stripe and 8 bytes a bucket until something is stored.
    package init(pool: MemoryPool, stripeCount: Int, bucketCount: Int, counting keyGroups: KeyGroups = .none) {
        precondition(stripeCount > 0 && stripeCount & (stripeCount - 1) == 0, "stripes are chosen by bits of the hash")
        precondition(MemoryLayout<StripeState>.size <= StripeState.onlyReferenceOffset, "a stripe is one cache line")
        self.pool = pool
        self.stripeCount = stripeCount
        digests = BucketDigests(BucketLayout(bucketCount: bucketCount))
        groups = GroupCounts(keyGroups, bytes: pool.groupBytes)
        stripes = .allocate(byteCount: stripeCount * StripeState.bytes, alignment: StripeState.bytes)
        for index in 0..<stripeCount {
            let address = stripes + index * StripeState.bytes
            let directory = Stripe.emptyDirectory(address)
            address.initializeMemory(
                as: StripeState.self,
                to: StripeState(directory: directory, allocator: pool.allocator, digests: digests, groups: groups)
            )
        }
    }

    deinit {
        while !release(budget: .max) {}
        stripes.deallocate()
        digests.deallocate()
        groups.deallocate()
    }

    /// Presizes a new store for about `count` records, so that its tables need not grow during loading.
    package func expect(_ count: Int) { forEachStripe { $0.expect(count / stripeCount) } }

    /// Returns the stripe of the key with this `MemoryPool.hash`.
    @inlinable
    public func stripe(_ hash: UInt64) -> Stripe {
        stripe(at: Int(truncatingIfNeeded: hash) & (stripeCount - 1))
    }

    @inlinable
    func stripe(at index: Int) -> Stripe {
        Stripe(state: (stripes + index * StripeState.bytes).assumingMemoryBound(to: StripeState.self), of: self)
    }

    /// The greatest version among the removed tombstones. A key without a record may have been deleted at any version
    /// up to this one. A sweep raises the tombstone purge version before it unlocks the stripe from which it removed a
    /// tombstone.
    @inlinable
    public var purgeVersion: Version { Version(rawValue: purgeVersionWord.load(ordering: .relaxed)) }

    package func raisePurgeVersion(to version: Version) { updatePurgeVersion { max($0, version.rawValue) } }

    /// Records that the store has been given all tombstones above this version.
    package func lowerPurgeVersion(to version: Version) { updatePurgeVersion { min($0, version.rawValue) } }

    /// In Swift 6.3, `max` and `min` of `Atomic<UInt64>` compare as signed integers, but a version may use all 64 bits.
    private func updatePurgeVersion(_ transform: (UInt64) -> UInt64) {
        while true {
            let old = purgeVersionWord.load(ordering: .relaxed)
            let result = purgeVersionWord.compareExchange(expected: old, desired: transform(old), ordering: .relaxed)
            if result.exchanged { return }
        }
    }

    /// The store's counters. They are not an atomic snapshot, because the stripes are read one by one.
    package var statistics: ShardStatistics {
        var total = ShardStatistics()
        forEachStripe { stripe in
            total.liveCount += Int(stripe.state.pointee.liveCount)
            total.tombstoneCount += Int(stripe.state.pointee.tombstoneCount)
            total.liveBytes += stripe.state.pointee.liveBytes
        }
        return total
    }

    /// How many live keys the store has in one of its `KeyGroups`, and how many have a deadline, which may have passed.
    package func keyCount(inGroup group: Int) -> (keys: Int, expiring: Int) { groups[group] }

    /// Acquires and releases each stripe's lock, and so waits for all operations that held one of the locks at the time
    /// of the call.
    package func fence() {
        forEachStripe { _ in }
    }

    func forEachStripe(_ body: (Stripe) -> Void) {
        for index in 0..<stripeCount {
            let stripe = stripe(at: index)
            stripe.lock()
            body(stripe)
            stripe.unlock()
        }
    }
}

/// The counts and sizes of a store's records.
package struct ShardStatistics: Hashable, Sendable {
    /// Live records, also those whose deadline has passed.
    package var liveCount = 0
    package var tombstoneCount = 0
    /// Key and value bytes of the live records.
    package var liveBytes = 0

    package init() {}
}
