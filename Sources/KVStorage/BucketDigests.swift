import CLinux
import Glibc
import KVCore
import Synchronization

/// For each bucket of a store (`BucketLayout`) a word, the XOR of a hash of each live record in it: replicas that hold
/// the same have the same words, and every write changes one of them. Stripes and buckets are chosen by different
/// hashes, so words belong to no stripe's lock: they are atomic.
///
/// A trivial reference in 8 bytes, for the stripes' cache lines: bits 63…56 logarithm of the buckets | 55…0 address.
struct BucketDigests {
    private let bits: UInt64

    /// Zeroed words. A large array costs no physical memory until it is touched.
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

    /// The current words. Each word is read at a different moment.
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

    /// Starts loading the word of a record.
    @inline(__always)
    func prefetch(_ fingerprint: UInt64) { linux_prefetch(words + layout.bucket(fingerprint)) }

    /// Adds a record, or takes it out. Only live ones count.
    @inline(__always)
    func toggle(_ header: StoredRecordHeader, _ fingerprint: UInt64) {
        if header.isLive { change(fingerprint, by: Self.element(header.version, fingerprint)) }
    }

    /// A record has taken the place of another one of its key.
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

    /// A version identifies one value of one key. The key counts too, in case one write gave several keys its version;
    /// and all 64 bits of it, since two such keys of one routing hash would cancel each other out.
    @inline(__always)
    private static func element(_ version: Version, _ fingerprint: UInt64) -> UInt64 {
        let key = fingerprint &* 0x9E37_79B9_7F4A_7C15
        let folded = KeyHash.fold(version.rawValue ^ key, 0xA076_1D64_78BD_642F)
        return KeyHash.fold(folded ^ 0xE703_7ED1_A0B4_28DB, 0x8EBC_6AF0_9C88_C6E3)
    }
}
