import CLinux
import Glibc
import KVCore
import Synchronization

/// A 64-bit digest for each bucket of a store's keys (`BucketLayout`): the XOR of the hashes of its live records.
/// Replicas with the same records have the same digests. The words are atomic, because a bucket's keys are spread over
/// several separately locked stripes.
///
/// The struct is an unmanaged reference of 8 bytes, so that it fits in a stripe's cache line. Bits 63…56 hold log2 of
/// the bucket count, and bits 55…0 the address.
struct BucketDigests {
    private let bits: UInt64

    /// Allocates zeroed digests. A large array costs no physical memory until it is touched.
    init(_ layout: BucketLayout) {
        guard let address = calloc(layout.bucketCount, MemoryLayout<UInt64>.stride) else {
            preconditionFailure("no memory for the digests of a shard")
        }
        bits = layout.bucketCountLog2 << 56 | UInt64(UInt(bitPattern: address))
    }

    func deallocate() { free(words) }

    @inline(__always)
    var layout: BucketLayout { BucketLayout(bucketCountLog2: bits >> 56) }

    @inline(__always)
    private var words: UnsafeMutablePointer<Atomic<UInt64>> {
        unsafe UnsafeMutablePointer(bitPattern: UInt(bits & (1 << 56 - 1))).unsafelyUnwrapped
    }

    /// Returns a copy of all digests. It is not an atomic snapshot.
    func read() -> [UInt64] {
        [UInt64](unsafeUninitializedCapacity: layout.bucketCount) { copy, count in
            count = layout.bucketCount
            for index in 0..<count { copy[index] = words[index].load(ordering: .relaxed) }
        }
    }

    /// Calls `body` with the words that are not 0.
    @inline(__always)
    func forEach(in buckets: Range<Int>, _ body: (_ index: Int, _ word: UInt64) -> Void) {
        for index in buckets {
            let word = words[index].load(ordering: .relaxed)
            if word != 0 { body(index, word) }
        }
    }

    /// Prefetches the digest of the bucket that a key's fingerprint selects.
    @inline(__always)
    func prefetch(_ fingerprint: UInt64) { linux_prefetch(words + layout.bucket(fingerprint)) }

    /// Adds a record to its bucket's digest, or removes it; with XOR these are the same. Tombstones are ignored.
    @inline(__always)
    func toggle(_ header: StoredRecordHeader, _ fingerprint: UInt64) {
        if header.isLive { change(fingerprint, by: Self.element(header.version, fingerprint)) }
    }

    /// Updates the digest after a key's record was overwritten.
    @inline(always)
    func replace(_ old: StoredRecordHeader, with new: StoredRecordHeader, _ fingerprint: UInt64) {
        let oldElement = old.isLive ? Self.element(old.version, fingerprint) : 0
        let newElement = new.isLive ? Self.element(new.version, fingerprint) : 0
        change(fingerprint, by: oldElement ^ newElement)
    }

    @inline(__always)
    private func change(_ fingerprint: UInt64, by bits: UInt64) {
        words[layout.bucket(fingerprint)].bitwiseXor(bits, ordering: .relaxed)
    }

    /// Hashes a record by its version, which identifies the value, and its key. A transaction gives several keys the
    /// same version, so all 64 bits of the fingerprint are used to keep their hashes from cancelling out.
    @inline(__always)
    private static func element(_ version: Version, _ fingerprint: UInt64) -> UInt64 {
        let key = fingerprint &* 0x9E37_79B9_7F4A_7C15
        let folded = KeyHash.fold(version.rawValue ^ key, 0xA076_1D64_78BD_642F)
        return KeyHash.fold(folded ^ 0xE703_7ED1_A0B4_28DB, 0x8EBC_6AF0_9C88_C6E3)
    }
}
