import Glibc
import KVRedisKeys
import KVWire

/// Notices that dumps come from only some nodes of a Cluster. A dump does not say which slots its node had, but the
/// keys of a whole source are spread over all slots.
struct SlotCoverage {
    private var slots: Set<Int> = []

    mutating func add(_ name: [UInt8]) { slots.insert(name.withUnsafeBytes(HashSlot.of(key:))) }

    /// The ranges of slots without a key that are too long to be chance.
    var gaps: [ClosedRange<Int>] {
        let total = RedisPartition.slotCount
        let used = slots.sorted()
        guard let first = used.first else { return [] }
        var gaps: [ClosedRange<Int>] = []
        // The last gap goes on at slot 0.
        for (before, after) in zip(used, used.dropFirst() + [first + total]) {
            let length = after - before - 1
            let chance = Double(used.count) * pow(1 - Double(length) / Double(total), Double(used.count - 1))
            // Similar names have similar checksums, which leaves short gaps more often than chance would.
            guard length >= 128, used.count >= 10, chance < 1e-6 else { continue }
            if before + 1 < total { gaps.append(before + 1...min(after, total) - 1) }
            if after > total { gaps.insert(0...first - 1, at: 0) }
        }
        return gaps
    }
}
