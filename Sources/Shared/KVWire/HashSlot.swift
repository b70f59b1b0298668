#if canImport(Glibc)
    internal import Glibc
#else
    internal import Darwin
#endif

/// The hash slots of Redis Cluster, which distribute the keys of a sharded database over the shards.
package enum HashSlot {
    /// The CRC16 of the key, or of its hash tag if it has one, modulo 16,384.
    package static func of(key: UnsafeRawBufferPointer) -> Int {
        var hashed = key
        if let start = key.baseAddress, let brace = memchr(start, Int32(UInt8(ascii: "{")), key.count),
            case let open = UnsafeRawPointer(brace) - start,
            let close = key[open...].firstIndex(of: UInt8(ascii: "}")), close > open + 1
        {
            hashed = UnsafeRawBufferPointer(rebasing: key[open + 1..<close])
        }
        return Int(crc(of: hashed)) % RedisPartition.slotCount
    }

    /// It takes four bytes at a time, whose lookups do not wait for each other.
    private static func crc(of bytes: UnsafeRawBufferPointer) -> UInt16 {
        let table = table
        var crc: UInt16 = 0
        var index = 0
        while bytes.count &- index >= 4 {
            let word = bytes.loadUnaligned(fromByteOffset: index, as: UInt32.self).bigEndian ^ UInt32(crc) << 16
            crc = table[768 + Int(word >> 24)] ^ table[512 + Int(word >> 16 & 255)]
            crc ^= table[256 + Int(word >> 8 & 255)] ^ table[Int(word & 255)]
            index &+= 4
        }
        for byte in bytes[index...] { crc = advance(crc, by: byte) }
        return crc
    }

    private static func advance(_ crc: UInt16, by byte: UInt8) -> UInt16 {
        var mixed = (crc >> 8) ^ UInt16(byte)
        mixed ^= mixed >> 4
        return (crc << 8) ^ (mixed << 12) ^ (mixed << 5) ^ mixed
    }

    /// The CRC of each byte, and then of each byte with one, two and three zeros after it. It never changes.
    private nonisolated(unsafe) static let table: UnsafePointer<UInt16> = {
        let table = UnsafeMutablePointer<UInt16>.allocate(capacity: 1024)
        for index in 0..<1024 {
            table[index] = index < 256 ? advance(0, by: UInt8(index)) : advance(table[index - 256], by: 0)
        }
        return UnsafePointer(table)
    }()
}
