/// The hash that orders the names of a large collection, and serves as the cursor of its scans.
///
/// It is SipHash-2-4 with a key of zeros, cut to 48 bits so that a cursor fits into a double. A secret key is
/// unnecessary: equal hashes do not slow a B-tree down, and only put their names into one page of a scan.
struct NameHash {
    static var bytes: Int { 6 }
    static var end: UInt64 { 1 << 48 }

    private var v0: UInt64 = 0x736F_6D65_7073_6575
    private var v1: UInt64 = 0x646F_7261_6E64_6F6D
    private var v2: UInt64 = 0x6C79_6765_6E65_7261
    private var v3: UInt64 = 0x7465_6462_7974_6573

    static func of(_ name: Bytes) -> UInt64 {
        var state = NameHash()
        var offset = 0
        while offset + 8 <= name.count {
            state.absorb(name.loadUnaligned(fromByteOffset: offset, as: UInt64.self).littleEndian)
            offset += 8
        }
        var last = UInt64(truncatingIfNeeded: name.count) << 56
        for index in offset..<name.count { last |= UInt64(name[index]) << UInt64(8 * (index - offset)) }
        state.absorb(last)
        state.v2 ^= 0xFF
        for _ in 0..<4 { state.round() }
        return (state.v0 ^ state.v1 ^ state.v2 ^ state.v3) >> 16
    }

    private mutating func absorb(_ word: UInt64) {
        v3 ^= word
        round()
        round()
        v0 ^= word
    }

    private mutating func round() {
        func rotated(_ word: UInt64, by bits: UInt64) -> UInt64 { word &<< bits | word &>> (64 - bits) }
        v0 &+= v1
        v1 = rotated(v1, by: 13) ^ v0
        v0 = rotated(v0, by: 32)
        v2 &+= v3
        v3 = rotated(v3, by: 16) ^ v2
        v0 &+= v3
        v3 = rotated(v3, by: 21) ^ v0
        v2 &+= v1
        v1 = rotated(v1, by: 17) ^ v2
        v2 = rotated(v2, by: 32)
    }
}
