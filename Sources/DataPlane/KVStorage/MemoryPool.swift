package import KVCore
import Synchronization

/// The memory of one node: every shard's tables and records come out of it, and its limit bounds them all.
public final class MemoryPool: Sendable {
    nonisolated(unsafe) let allocator: Allocator
    nonisolated(unsafe) let groupBytes = GroupBytes()
    @usableFromInline let keyHash: KeyHash
    /// The seed of `hash`. Only the cluster's nodes may learn it.
    package let hashSeed: UInt64

    /// A pool that takes at most about `limitBytes` from the system (0 means no limit). `hashSeed` should be random, so
    /// that nobody can choose keys that collide.
    package convenience init(limitBytes: Int = 0, hashSeed: UInt64, shape: StorageShape = StorageShape()) {
        self.init(limitBytes: limitBytes, keyHash: KeyHash(seed: hashSeed), hashSeed: hashSeed, shape: shape)
    }

    init(limitBytes: Int, keyHash: KeyHash, hashSeed: UInt64 = 0, shape: StorageShape = StorageShape()) {
        self.keyHash = keyHash
        self.hashSeed = hashSeed
        allocator = Allocator(keyHash: keyHash, limitBytes: limitBytes, shape: shape)
    }

    deinit {
        allocator.destroy()
        groupBytes.deallocate()
    }

    /// An estimate of the memory that a record takes, with its share of the hash table.
    package static func bytesOfRecord(key: Int, value: Int) -> Int {
        StoredRecordHeader.bytes + key + value + 2 * MemoryLayout<Slot>.size
    }

    /// The sum of `bytesOfRecord` over the live records, or the tombstones, of one of the stores' `KeyGroups`.
    package func bytes(inGroup group: Int, _ kind: RecordKind = .live) -> Int {
        groupBytes.counter(of: group, kind).pointee.load(ordering: .relaxed)
    }

    package var shape: StorageShape { allocator.state.pointee.shape }

    /// How many segments the pool's tables have split.
    package var splitCount: Int { allocator.state.pointee.splitCount.load(ordering: .relaxed) }

    /// The bytes that the pool has taken from the system, counting whole slabs and pages even if partly unused.
    package var allocatedBytes: Int { allocator.allocatedBytes }

    /// An estimate of the part of `allocatedBytes` that tombstones (the records of deleted keys) occupy.
    package var tombstoneBytes: Int { allocator.state.pointee.tombstoneBytes.load(ordering: .relaxed) }

    /// The most that the pool takes from the system, in bytes, or 0 for no limit. Lowering it below `allocatedBytes`
    /// frees nothing, but new values are refused until enough memory has been freed.
    package var limitBytes: Int {
        get { allocator.state.pointee.limitBytes.load(ordering: .relaxed) }
        set { allocator.state.pointee.limitBytes.store(newValue, ordering: .relaxed) }
    }

    /// Decides how many sparsely used slabs to free; later sweeps move their records elsewhere. Call it periodically.
    /// It takes a few microseconds.
    package func planCompaction() { allocator.planCompaction() }

    /// Whether the last plan has found slabs to free.
    package var isCompacting: Bool { allocator.isCompacting }

    /// The hash that `ShardStore.stripe` and every call on a `Stripe` expect for `key`.
    @inlinable @inline(__always)
    public func hash(_ key: UnsafeRawBufferPointer) -> UInt64 {
        keyHash(key)
    }
}
