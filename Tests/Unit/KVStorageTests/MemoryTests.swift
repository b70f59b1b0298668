import KVCore
import TestTiers
import Testing

@testable import KVStorage

@Suite
struct MemoryTests {
    @Test
    func everySizeClassFitsItsRequestsWithLittleWaste() {
        let pool = MemoryPool(hashSeed: 1)
        defer { withExtendedLifetime(pool) {} }
        let allocator = pool.allocator
        for size in 32...200_000 {
            let capacity = allocator.capacity(size)
            #expect(capacity >= size)
            #expect(capacity - size <= max(size / 7, 7))
        }
        for index in 0..<SizeClass.count {
            #expect(SizeClass(bytes: SizeClass(index: index).requestBytes).index == index)
        }
    }

    @Test
    func aKeyOf16BytesWithAValueOf32Takes72() {
        let pool = MemoryPool(hashSeed: 1)
        defer { withExtendedLifetime(pool) {} }
        #expect(MemoryLayout<StoredRecordHeader>.size == StoredRecordHeader.bytes)
        #expect(MemoryLayout<SegmentHeader>.size == SegmentHeader.bytes)
        #expect(pool.allocator.capacity(StoredRecordHeader.bytes + 16 + 32) == 72)
    }

    @Test
    func blocksOfRandomSizesDoNotOverlapAndAllMemoryReturns() {
        var generator = SeededGenerator(seed: 9)
        let pool = MemoryPool(hashSeed: 1)
        var blocks: [(address: UnsafeMutableRawPointer, size: Int, mark: UInt8)] = []
        for step in 0..<20_000 {
            if blocks.count > 400 || step % 3 == 2 {
                let block = blocks.remove(at: Int.random(in: 0..<blocks.count, using: &generator))
                let bytes = UnsafeRawBufferPointer(start: block.address, count: block.size)
                #expect(bytes.first == block.mark && bytes.last == block.mark)
                pool.allocator.free(block.address, bytes: block.size)
            } else {
                let size = 32 + Int.random(in: 0..<(1 << Int.random(in: 3...18, using: &generator)), using: &generator)
                let address = pool.allocator.allocate(size, headroom: .none)!
                let mark = UInt8(truncatingIfNeeded: step)
                address.initializeMemory(as: UInt8.self, repeating: mark, count: size)
                blocks.append((address, size, mark))
            }
        }
        for block in blocks { pool.allocator.free(block.address, bytes: block.size) }
        // What stays is at most one small slab a class.
        #expect(pool.allocatedBytes <= SizeClass.firstLarge * SlabSource.smallSlabBytes)
    }

    @Test
    func valuesThatChangeTheirSizeReturnAllMemory() {
        var generator = SeededGenerator(seed: 3)
        let pool = MemoryPool(hashSeed: 5)
        let store = ShardStore(pool: pool, stripeCount: 1)
        for step in 1...5000 {
            // Around the largest size class, and into pages.
            let value = [UInt8](repeating: 1, count: Int.random(in: 30_000...70_000, using: &generator))
            let key = bytes("\(Int.random(in: 0..<50, using: &generator))")
            store.merge(Record(key: key, value: value, version: Version(rawValue: UInt64(step))), now: 1)
        }
        for number in 0..<50 {
            let version = Version(rawValue: 10_000)
            store.merge(Record(key: bytes("\(number)"), value: [], version: version, kind: .deleted), now: 1)
        }
        store.sweepAll(now: 100_000)
        #expect(store.statistics == ShardStatistics())
        #expect(pool.allocatedBytes < 10 * SlabSource.smallSlabBytes)
    }

    @Test
    func theMemoryOfExpiredValuesReturns() {
        let pool = MemoryPool(hashSeed: 5)
        let store = ShardStore(pool: pool, stripeCount: 8)
        let value = [UInt8](repeating: 1, count: 1 << 20)
        for number in 0..<100 {
            let version = Version(view: 1, count: UInt32(number))
            store.merge(Record(key: bytes("\(number)"), value: value, version: version, expiresAt: 10_000), now: 1)
        }
        let before = pool.allocatedBytes
        #expect(before >= 100 << 20)
        #expect(store.sweepAll(now: 9_999).expired == 0)
        #expect(store.sweepAll(now: 10_000).expired == 100)
        #expect(pool.allocatedBytes < before / 5)
        #expect(store.statistics.tombstoneCount == 100)
        #expect(store.sweepAll(now: 70_001).dropped == 100)
        #expect(store.statistics == ShardStatistics())
    }

    @Test
    func fewDueRecordsOfAFullSegmentMayWait() {
        let store = ShardStore(pool: MemoryPool(hashSeed: 5), stripeCount: 1)
        for number in 0..<256 {
            let version = Version(rawValue: 1)
            let expiresAt: UInt64 = number == 0 ? 10_000 : 0
            store.merge(Record(key: bytes("\(number)"), value: [1], version: version, expiresAt: expiresAt), now: 1)
        }
        func expired(_ now: UInt64) -> Int {
            store.sweepSlice(now: now, lag: 4_000, budget: .max).expired
        }
        #expect(expired(11_999) == 0)
        #expect(expired(12_000) == 1)
    }

    @Test
    func tombstonesMayWaitLonger() {
        let store = ShardStore(pool: MemoryPool(hashSeed: 5), stripeCount: 1)
        for number in 0..<256 {
            let version = Version(rawValue: 1)
            let kind = number == 0 ? RecordKind.deleted : .live
            store.merge(Record(key: bytes("\(number)"), value: [], version: version, kind: kind), now: 1_000)
        }
        func dropped(_ now: UInt64) -> Int {
            store.sweepSlice(now: now, lag: 4_000, budget: .max).dropped
        }
        #expect(dropped(69_000) == 0)
        #expect(dropped(69_001) == 1)
    }

    /// One of the segments that wait is looked at, which tells that much is due in all.
    @Test
    func muchThatIsDueIsNoticedBeforeTheLongestWait() {
        let store = ShardStore(pool: MemoryPool(hashSeed: 5), stripeCount: 64)
        for number in 0..<64 * 256 {
            let version = Version(rawValue: 1)
            store.merge(Record(key: bytes("\(number)"), value: [1], version: version, expiresAt: 10_000), now: 1)
        }
        let result = store.sweepSlice(now: 10_000, lag: 7_000, budget: .max)
        #expect(result.expired > 128)
        #expect(result.expired < 64 * 256)
    }

    @Test
    func purgeVersionUsesAll64Bits() {
        let store = ShardStore(pool: MemoryPool(hashSeed: 5), stripeCount: 1)
        let low = Version(view: 1, count: 1)
        let high = Version(view: 1 << 35, count: 1)
        for version in [low, high, low] { store.raisePurgeVersion(to: version) }
        #expect(store.purgeVersion == high)
        for version in [low, high] { store.lowerPurgeVersion(to: version) }
        #expect(store.purgeVersion == low)
    }

    @Test
    func aTombstoneGoesWhenItIsOldAndRemovable() {
        let store = ShardStore(pool: MemoryPool(hashSeed: 5), stripeCount: 1)
        let version = Version(rawValue: 7)
        store.merge(Record(key: [1], value: [], version: version, kind: .deleted), now: 1_000)
        for removable in [Version.none, Version(rawValue: 6)] {
            #expect(store.sweepAll(now: 100_000, removable: removable).dropped == 0)
        }
        #expect(store.sweepAll(now: 61_000, removable: version).dropped == 0)
        #expect(store.purgeVersion == .none)
        #expect(store.sweepAll(now: 61_001, removable: version).dropped == 1)
        #expect(store.find([1]) == nil && store.purgeVersion == version)
        store.raisePurgeVersion(to: Version(rawValue: 6))
        #expect(store.purgeVersion == version)
    }

    /// A replica waits for its primary's tombstone, however long that takes.
    @Test(arguments: [false, true])
    func aValuePastItsDeadlineStaysAndIsReportedInEachPass(isTaken: Bool) {
        let store = ShardStore(pool: MemoryPool(hashSeed: 5), stripeCount: 1)
        let record = Record(key: [1], value: [2], version: Version(rawValue: 1), expiresAt: 10_000)
        store.merge(record, now: 20_000)
        store.merge(Record(key: [2], value: [2], version: Version(rawValue: 2)), now: 20_000)
        for now: UInt64 in [20_000, 20_001, 1_500_000, 9_000_000, 1 << 40] {
            var keys: [[UInt8]] = []
            let result = store.sweep(now: now, tombstoneRetentionMilliseconds: 0, removable: .none, budget: .max) {
                keys.append(Array($0))
                return isTaken
            }
            #expect(keys == [[1]] && result.expired == (isTaken ? 1 : 0))
            #expect(store.find([1]) == record)
        }
    }

    @Test
    func theLimitHoldsAndDeletesMakeRoom() {
        let limit = 8 << 20
        let pool = MemoryPool(limitBytes: limit, hashSeed: 5)
        let store = ShardStore(pool: pool, stripeCount: 4)
        func record(_ number: Int, _ time: UInt64, _ kind: RecordKind = .live) -> Record {
            let value = kind == .live ? [UInt8](repeating: 1, count: 300) : []
            return Record(key: bytes("\(number)"), value: value, version: Version(rawValue: time), kind: kind)
        }
        var stored = 0
        while store.merge(record(stored, 1), now: 1) == .stored { stored += 1 }
        #expect(stored > 20_000)
        #expect(pool.allocatedBytes <= limit)
        #expect(store.statistics.liveCount == stored)
        // A refused write leaves what is there; one of the same size needs nothing.
        #expect(store.merge(record(stored, 1), now: 1) == .outOfMemory)
        #expect(store.find(bytes("\(stored)")) == nil)
        #expect(store.merge(record(0, 2), now: 1) == .stored)
        for number in 0..<stored { #expect(store.merge(record(number, 3, .deleted), now: 1) == .stored) }
        #expect(store.statistics.liveCount == 0)
        store.sweepAll(now: 100_000)
        #expect(pool.allocatedBytes < limit / 4)
        for number in 0..<stored { #expect(store.merge(record(number, 4), now: 1) == .stored) }
    }

    @Test
    func aTombstoneOfAnUnknownKeyIsKeptOnAFullNode() {
        let pool = MemoryPool(limitBytes: 4 << 20, hashSeed: 5)
        let store = ShardStore(pool: pool, stripeCount: 1)
        var number = 0
        while true {
            let record = Record(
                key: bytes("\(number)"),
                value: [UInt8](repeating: 1, count: 1_000),
                version: Version(rawValue: 1)
            )
            if store.merge(record, now: 1) == .outOfMemory { break }
            number += 1
        }
        let tombstone = Record(key: bytes("new"), value: [], version: Version(rawValue: 1), kind: .deleted)
        #expect(store.merge(tombstone, now: 1) == .stored)
    }

    @Test(arguments: [0, 1, 15, 16, 17, 255, 65_536], [0, 1, 31, 4_000, 57_000, 60_000, 300_000])
    func keysAndValuesOfEverySizeComeBack(keyCount: Int, valueCount: Int) {
        expectToComeBack(keyCount: keyCount, valueCount: valueCount)
    }

    @Test(.slow)
    func theLargestKeyAndValueComeBack() {
        expectToComeBack(keyCount: Limits.defaultMaxKeyBytes, valueCount: 64 << 20)
    }

    private func expectToComeBack(keyCount: Int, valueCount: Int) {
        let pool = MemoryPool(hashSeed: 5)
        let store = ShardStore(pool: pool, stripeCount: 1)
        let key = (0..<keyCount).map { UInt8(truncatingIfNeeded: $0 &* 7) }
        var record = Record(
            key: key,
            value: [UInt8](repeating: 0xAB, count: valueCount),
            version: Version(rawValue: 1)
        )
        #expect(store.merge(record, now: 1) == .stored)
        #expect(store.find(key) == record)
        // A little larger or smaller: in place, or elsewhere.
        for delta in [1, 3, 200, -2] where valueCount + delta >= 0 {
            record.value = [UInt8](repeating: UInt8(truncatingIfNeeded: delta), count: valueCount + delta)
            record.version.rawValue += 1
            #expect(store.merge(record, now: 1) == .stored)
            #expect(store.find(key) == record)
        }
        #expect(store.release(budget: .max))
        // One kept slab for the segment, and one for each size that the record had.
        #expect(pool.allocatedBytes <= 6 * SlabSource.smallSlabBytes)
    }
}

extension Allocator {
    /// The bytes that a request really takes.
    fileprivate func capacity(_ bytes: Int) -> Int {
        bytes <= SizeClass.largestBytes ? list(SizeClass(bytes: bytes)).pointee.blockBytes : Pages.roundedUp(bytes)
    }
}
