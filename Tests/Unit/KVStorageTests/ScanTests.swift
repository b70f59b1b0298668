import KVCore
import TestTiers
import Testing

@testable import KVStorage

@Suite
struct ScanTests {
    /// Between pages, records that are not watched come and go, so that segments split, shrink and vanish.
    @Test(.slow, arguments: [UInt64.max, 0xFFC0_0000_0000_0001, 0x0000_0000_000F_FF00], [1, 64, 4_000])
    func everyRecordThatStaysIsVisitedWhileTheTableChanges(mask: UInt64, maxBytes: Int) {
        var generator = SeededGenerator(seed: UInt64(maxBytes))
        let store = ShardStore(pool: MemoryPool(hashMask: mask), stripeCount: 2)
        let staying = Set((0..<300).map { bytes("stays-\($0)") })
        for key in staying { store.merge(Record(key: key, value: key, version: Version(rawValue: 1)), now: 1) }
        var visited: Set<[UInt8]> = []
        var now = UInt64(1)
        var cursor: ScanCursor? = .start
        while let from = cursor {
            cursor = store.scan(from: from, maxBytes: maxBytes, budget: .max) {
                visited.insert(Array($0.key))
                return true
            }
            now += 1
            for _ in 0..<40 {
                let key = bytes("passes-\(Int.random(in: 0..<4_000, using: &generator))")
                let expiresAt = now + UInt64.random(in: 1...60, using: &generator)
                let version = Version(rawValue: now)
                store.merge(Record(key: key, value: key, version: version, expiresAt: expiresAt), now: now)
            }
            if now % 16 == 0 { store.sweepAll(now: now, retention: 0) }
        }
        #expect(visited.isSuperset(of: staying))
    }

    @Test(arguments: [UInt64.max, 0xFFC0_0000_0000_0001], [1, 1_000, .max])
    func aScanOfAPrefixVisitsEachOfItsKeysOnceAndFewOthers(mask: UInt64, budget: Int) {
        let store = ShardStore(pool: MemoryPool(hashMask: mask), stripeCount: 2)
        let wanted = (0..<100).map { bytes("lock:\($0)") }
        for key in wanted + (0..<3_000).map({ bytes("user:\($0)") }) + [bytes("lo")] {
            store.merge(Record(key: key, value: key, version: Version(rawValue: 1)), now: 1)
        }
        var visited: [[UInt8]] = []
        var cursor: ScanCursor? = .start
        while let from = cursor {
            cursor = store.scan(from: from, prefix: bytes("lock:"), maxBytes: 300, budget: budget) {
                visited.append(Array($0.key))
                return true
            }
        }
        let found = visited.filter { $0.starts(with: bytes("lock:")) }
        #expect(found.count == wanted.count && Set(found) == Set(wanted))
        #expect(visited.count < 1_500)
    }

    @Test
    func aPageEndsWhenItsBytesAreReachedAndHoldsAtLeastOneRecord() {
        let store = ShardStore(pool: MemoryPool(hashSeed: 3), stripeCount: 4)
        for number in 0..<500 {
            let record = Record(
                key: bytes("\(1_000 + number)"),
                value: [UInt8](repeating: 1, count: 96),
                version: Version(rawValue: 1)
            )
            store.merge(record, now: 1)
        }
        // A record has 124 bytes with its header.
        for (maxBytes, expected) in [(1, 1), (124, 1), (125, 2), (1_240, 10)] {
            var cursor: ScanCursor? = .start
            var total = 0
            while let from = cursor {
                var count = 0
                cursor = store.scan(from: from, maxBytes: maxBytes, budget: .max) { _ in
                    count += 1
                    return true
                }
                total += count
                if cursor != nil { #expect(count == expected) }
            }
            #expect(total == 500)
        }
    }

    @Test
    func recordsThatAreNotTakenFillNoPageButCostTime() {
        let store = ShardStore(pool: MemoryPool(hashSeed: 3), stripeCount: 4)
        for number in 0..<500 {
            store.merge(Record(key: bytes("\(number)"), value: [1], version: Version(rawValue: 1)), now: 1)
        }
        #expect(store.scan(from: .start, maxBytes: 1, budget: .max) { _ in false } == nil)
        #expect(store.scan(from: .start, maxBytes: 1, budget: 1_000) { _ in false } != nil)
    }
}
