/// A 128-bit hash with a random seed, which represents a key of any length in an in-memory index.
struct KeyDigest: Hashable, BitwiseCopyable {
    private let first: Int
    private let second: Int

    init(_ key: UnsafeRawBufferPointer) {
        var hasher = Hasher()
        hasher.combine(bytes: key)
        first = hasher.finalize()
        hasher.combine(UInt8(1))
        second = hasher.finalize()
    }

    /// The key's partition, from 0 to `count - 1`.
    func bucket(of count: Int) -> Int { Int(first.magnitude % UInt(count)) }
}
