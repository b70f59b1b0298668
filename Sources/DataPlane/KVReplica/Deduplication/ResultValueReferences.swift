import Glibc
import KVCore
import KVStorage

/// Tracks the stored values that appear in write results which a shard keeps to answer retries (rule S5 of
/// docs/internals/replication.md).
///
/// Such a result refers to the value instead of keeping a copy. The value is copied only when a write replaces it, and
/// all results that refer to it share that copy.
struct ResultValueReferences: ~Copyable {
    /// The header of a shared value. The key's bytes follow it in memory.
    struct Value {
        enum Place {
            case table
            case copy(UnsafeMutableRawBufferPointer)
            /// There was no memory for a copy.
            case lost
        }

        /// The next value in the same hash bucket. It is used only while `place` is `.table`.
        fileprivate var next: Pointer?
        fileprivate let hash: UInt64
        fileprivate let keyBytes: Int
        fileprivate var users = 1
        fileprivate(set) var place = Place.table
    }

    typealias Pointer = UnsafeMutablePointer<Value>

    /// The memory of the index, the keys and the copied values, in bytes.
    private(set) var bytes = 0
    /// The number of values that are still in the shard's table, and have not been copied.
    private(set) var count = 0
    private var buckets = UnsafeMutableBufferPointer<Pointer?>(start: nil, count: 0)

    /// Frees only the index. The deduplication table that owns this struct frees the values.
    deinit { buckets.deallocate() }

    /// Returns a counted reference to the key's current value. Balance it with `release`.
    mutating func share(_ key: UnsafeRawBufferPointer, hash: UInt64) -> Pointer {
        if count >= buckets.count { resize(to: max(8, 2 * buckets.count)) }
        let link = link(to: key, hash: hash)
        if let known = link.pointee {
            known.pointee.users += 1
            return known
        }
        let value = allocate(MemoryLayout<Value>.stride + key.count, counting: &bytes)
            .initializeMemory(as: Value.self, to: Value(hash: hash, keyBytes: key.count))
        UnsafeMutableRawPointer(value + 1).copyMemory(from: key.baseAddress!, byteCount: key.count)
        link.pointee = value
        count += 1
        return value
    }

    mutating func release(_ value: Pointer) {
        if value.pointee.users == 1, case .table = value.pointee.place {
            unlink(link(to: value.key, hash: value.pointee.hash))
        }
        value.release(counting: &bytes)
    }

    /// Copies a shared value before a write overwrites or deletes it.
    /// - Parameter old: returns the key's value, or nil if it has none or there is no memory for a copy.
    @inline(__always)
    mutating func willReplace(_ key: UnsafeRawBufferPointer, hash: UInt64, old: () -> UnsafeRawBufferPointer?) {
        guard count > 0, case let link = link(to: key, hash: hash), let value = link.pointee else { return }
        unlink(link)
        guard let old = old() else {
            value.pointee.place = .lost
            return
        }
        let copy = UnsafeMutableRawBufferPointer(start: allocate(old.count, counting: &bytes), count: old.count)
        copy.copyMemory(from: old)
        value.pointee.place = .copy(copy)
    }

    /// Frees the index if it is empty.
    mutating func trim() { if count == 0 { resize(to: 0) } }

    /// Returns the link in the bucket's chain that points to the key's value, or the chain's final nil link.
    private func link(to key: UnsafeRawBufferPointer, hash: UInt64) -> UnsafeMutablePointer<Pointer?> {
        var link = buckets.baseAddress.unsafelyUnwrapped + Int(hash >> 32) & (buckets.count - 1)
        while let value = link.pointee, value.pointee.hash != hash || !value.key.hasSameBytes(as: key) {
            link = value.pointer(to: \.next).unsafelyUnwrapped
        }
        return link
    }

    private mutating func unlink(_ link: UnsafeMutablePointer<Pointer?>) {
        link.pointee = link.pointee?.pointee.next
        count -= 1
    }

    private mutating func resize(to bucketCount: Int) {
        let old = buckets
        buckets = bucketCount == 0 ? .init(start: nil, count: 0) : .allocate(capacity: bucketCount)
        buckets.initialize(repeating: nil)
        for var next in old {
            while let value = next {
                next = exchange(&value.pointee.next, with: nil)
                link(to: value.key, hash: value.pointee.hash).pointee = value
            }
        }
        bytes += (bucketCount - old.count) * MemoryLayout<Pointer?>.stride
        old.deallocate()
    }
}

extension ResultValueReferences.Pointer {
    var key: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: self + 1, count: pointee.keyBytes) }

    /// Drops one reference, and frees the value after the last one. It does not update the index.
    func release(counting bytes: inout Int) {
        pointee.users -= 1
        guard pointee.users == 0 else { return }
        if case .copy(let copy) = pointee.place {
            KVReplica.deallocate(copy.baseAddress!, copy.count, counting: &bytes)
        }
        KVReplica.deallocate(
            self,
            MemoryLayout<ResultValueReferences.Value>.stride + pointee.keyBytes,
            counting: &bytes
        )
    }

    /// Returns the key's record, unless the value has been overwritten. It is valid while the shard is locked.
    func record(in store: ShardStore?) -> RecordView? {
        guard case .table = pointee.place else { return nil }
        return store?.liveRecord(key, hash: pointee.hash)
    }

    /// Returns the value's bytes, or nil if the value is lost. They are valid while the shard is locked.
    func bytes(in store: ShardStore?) -> UnsafeRawBufferPointer? {
        if case .copy(let copy) = pointee.place { UnsafeRawBufferPointer(copy) } else { record(in: store)?.value }
    }
}

extension ShardStore {
    /// Returns the key's record unless it is a tombstone, even if it has expired. The caller must hold the shard's
    /// lock, which keeps records from changing.
    @inline(__always)
    func liveRecord(_ key: UnsafeRawBufferPointer, hash: UInt64) -> RecordView? {
        stripe(hash).find(key, hash: hash).flatMap { $0.kind == .live ? $0 : nil }
    }
}

extension UnsafeRawBufferPointer {
    @inline(__always)
    func hasSameBytes(as other: UnsafeRawBufferPointer) -> Bool {
        count == other.count && (count == 0 || memcmp(baseAddress!, other.baseAddress!, count) == 0)
    }
}

/// The estimated overhead of `malloc` for each block, in bytes.
private let blockOverhead = 16

/// Allocates heap memory, and adds its size, including the overhead, to `bytes`.
@inline(__always)
func allocate(_ byteCount: Int, counting bytes: inout Int) -> UnsafeMutableRawPointer {
    guard let memory = malloc(byteCount) else { fatalError("out of memory for \(byteCount) bytes") }
    bytes += byteCount + blockOverhead
    return memory
}

@inline(__always)
func deallocate(_ memory: UnsafeMutableRawPointer, _ byteCount: Int, counting bytes: inout Int) {
    bytes -= byteCount + blockOverhead
    free(memory)
}
