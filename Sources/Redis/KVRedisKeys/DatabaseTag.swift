package import KVWire

/// The hash tag by which a key belongs to a Redis database: `{db3}`, or `{db3.1207}` for a slot of a sharded one.
///
/// Access control, memory limits, feeds and backups all ask this parser. It accepts exactly what `RedisPartition.tag`
/// writes, so `{db3.7`, `{db3.}` and `{db03}` begin ordinary keys of no database.
package struct DatabaseTag {
    package let database: Int
    package let slot: Int?
    /// The tag's length in bytes, with its braces.
    package let count: Int

    /// Returns nil unless the key begins with such a tag. It allocates nothing, because it sees each stored record.
    @inline(__always)
    package init?(of key: UnsafeRawBufferPointer) {
        guard key.count >= 5, key[0] == UInt8(ascii: "{"), key[1] == UInt8(ascii: "d"), key[2] == UInt8(ascii: "b")
        else { return nil }
        var index = 3
        guard let database = Self.number(in: key, at: &index, below: RedisPartition.databaseCount) else { return nil }
        self.database = database
        if key[index] == UInt8(ascii: ".") {
            index += 1
            guard let slot = Self.number(in: key, at: &index, below: RedisPartition.slotCount) else { return nil }
            self.slot = slot
        } else {
            slot = nil
        }
        guard key[index] == UInt8(ascii: "}") else { return nil }
        count = index + 1
    }

    package var partition: RedisPartition {
        slot == nil ? RedisPartition(whole: database) : RedisPartition(sharded: database, slot: slot)
    }

    /// The database whose slots all begin with these bytes, which are `{dbN.`. Nil for any other bytes.
    package static func database(ofSlotPrefix prefix: some Collection<UInt8>) -> Int? {
        slotPrefixes.firstIndex(of: Array(prefix))
    }

    package static func slotPrefix(of database: Int) -> [UInt8] { slotPrefixes[database] }

    private static let slotPrefixes = (0..<RedisPartition.databaseCount).map { Array("{db\($0).".utf8) }

    /// Reads a decimal number without leading zeros. Another byte must follow it, at which `index` then points.
    @inline(__always)
    private static func number(in key: UnsafeRawBufferPointer, at index: inout Int, below limit: Int) -> Int? {
        let start = index
        var value = 0
        while index < key.count, case let digit = key[index] &- UInt8(ascii: "0"), digit < 10 {
            if value == 0, index > start { return nil }
            value = 10 * value + Int(digit)
            if value >= limit { return nil }
            index += 1
        }
        return index > start && index < key.count ? value : nil
    }
}
