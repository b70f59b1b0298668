/// The shards that have entries in some part of the log, and so the shards that damage to that part affects.
///
/// Shards whose numbers are equal modulo 256 share a bit. So a mask may contain too many shards, but never too few.
package struct ShardMask: Sendable, Hashable {
    private var low: UInt128 = 0
    private var high: UInt128 = 0

    package static var empty: ShardMask { ShardMask() }
    package static var all: ShardMask { ShardMask(low: .max, high: .max) }
    /// The size in a file, in bytes.
    static let size = 32

    package func contains(_ shard: Int) -> Bool { (shard & 128 == 0 ? low : high) & Self.bit(shard) != 0 }

    /// Adds a shard, or all shards if it is unknown.
    @inline(always)
    mutating func insert(_ shard: Int?) {
        guard let shard else {
            self = .all
            return
        }
        if shard & 128 == 0 { low |= Self.bit(shard) } else { high |= Self.bit(shard) }
    }

    mutating func formUnion(_ other: ShardMask) {
        low |= other.low
        high |= other.high
    }

    @inline(always)
    private static func bit(_ shard: Int) -> UInt128 { 1 &<< UInt128(UInt64(shard & 127)) }
}

// MARK: Encoding

extension ShardMask {
    init(_ bytes: UnsafeRawPointer) {
        low = UInt128(littleEndian: bytes.loadUnaligned(as: UInt128.self))
        high = UInt128(littleEndian: bytes.loadUnaligned(fromByteOffset: 16, as: UInt128.self))
    }

    func write(to bytes: UnsafeMutableRawPointer) {
        bytes.storeBytes(of: low.littleEndian, as: UInt128.self)
        bytes.storeBytes(of: high.littleEndian, toByteOffset: 16, as: UInt128.self)
    }

    /// The form in the manifest.
    var text: String { "\(String(high, radix: 16)):\(String(low, radix: 16))" }

    init?(text: Substring) {
        let halves = text.split(separator: ":").compactMap { UInt128($0, radix: 16) }
        guard halves.count == 2 else { return nil }
        high = halves[0]
        low = halves[1]
    }
}
