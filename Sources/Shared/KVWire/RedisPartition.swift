/// The part of a Redis database that one Run request (a batch of commands) can reach. All its records begin with one
/// hash tag, so they share a shard.
///
/// An ordinary database is one partition, `{db3}`. A sharded database has one for each hash slot, such as `{db3.1207}`,
/// and keeps only its scripts under `{db3}`.
package struct RedisPartition: Sendable, Hashable {
    package static var databaseCount: Int { 16 }
    package static var slotCount: Int { 16384 }
    /// The length of `{db15.16383}`.
    package static var maxTagBytes: Int { 12 }

    package let database: Int
    /// The value of `RunRequest.partition`: 0 for an ordinary database, and 1 + the hash slot for a sharded one.
    /// Commands without keys use `slotCount + 1`.
    package let number: Int

    /// Returns nil if either number is out of range.
    package init?(database: Int, number: Int) {
        guard (0..<Self.databaseCount).contains(database), (0...Self.slotCount + 1).contains(number) else { return nil }
        self.database = database
        self.number = number
    }

    /// The only partition of an ordinary database.
    package init(whole database: Int) {
        self.database = database
        number = 0
    }

    /// A partition of a sharded database.
    /// - Parameter slot: nil for commands without keys.
    package init(sharded database: Int, slot: Int?) {
        self.database = database
        number = 1 + (slot ?? Self.slotCount)
    }

    package var isSharded: Bool { number > 0 }
    package var slot: Int? { (1...Self.slotCount).contains(number) ? number - 1 : nil }

    /// The hash tag, with its braces.
    package var tag: [UInt8] {
        [UInt8](unsafeUninitializedCapacity: Self.maxTagBytes) { tag, count in
            count = writeTag(to: UnsafeMutableRawBufferPointer(tag))
        }
    }

    /// Writes `tag` into a buffer of `maxTagBytes`, and returns its length.
    package func writeTag(to buffer: UnsafeMutableRawBufferPointer) -> Int {
        var count = 0
        func append(_ character: Unicode.Scalar) {
            buffer[count] = UInt8(ascii: character)
            count += 1
        }
        func append(number: Int) {
            var rest = UInt32(number)
            repeat {
                count += 1
                rest /= 10
            } while rest > 0
            rest = UInt32(number)
            var index = count
            repeat {
                index -= 1
                buffer[index] = UInt8(ascii: "0") + UInt8(rest % 10)
                rest /= 10
            } while rest > 0
        }
        append("{")
        append("d")
        append("b")
        append(number: database)
        if let slot {
            append(".")
            append(number: slot)
        }
        append("}")
        return count
    }
}
