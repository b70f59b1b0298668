/// The hash slots of Redis Cluster, which distribute the keys of a sharded database over the shards.
package enum HashSlot {
    /// The CRC16 of the key, or of its hash tag if it has one, modulo 16,384.
    package static func of(key: UnsafeRawBufferPointer) -> Int {
        var hashed = key
        if let open = key.firstIndex(of: UInt8(ascii: "{")),
            let close = key[open...].firstIndex(of: UInt8(ascii: "}")), close > open + 1
        {
            hashed = UnsafeRawBufferPointer(rebasing: key[open + 1..<close])
        }
        var crc: UInt16 = 0
        for byte in hashed {
            var mixed = (crc >> 8) ^ UInt16(byte)
            mixed ^= mixed >> 4
            crc = (crc << 8) ^ (mixed << 12) ^ (mixed << 5) ^ mixed
        }
        return Int(crc) % RedisPartition.slotCount
    }
}
