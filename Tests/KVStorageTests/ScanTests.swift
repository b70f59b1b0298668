import KVCore
import Testing

@testable import KVStorage

@Suite
struct ScanTests {
    /// Between pages, records that are not watched come and go, so that segments split, shrink and vanish.
    @Test(arguments: [UInt64.max, 0xFFC0_0000_0000_0001, 0x0000_0000_000F_FF00], [1, 64, 4_000])
    func everyRecordThatStaysIsVisitedWhileTheTableChanges(mask: UInt64, maxBytes: Int) {
        var generator = SeededGenerator(seed: UInt64(maxBytes))
        let store = ShardStore(pool: MemoryPool(hashMask: mask), stripeCount: 2)
        let staying = Set((0..<300).map { bytes("stays-\($0)") })
        for key in staying { store.merge(Record(key: key, value: key, version: Version(time: 1, writer: 1)), now: 1) }
        var visited: Set<[UInt8]> = []
        var now = UInt64(1)
        var cursor: ScanCursor? = .start
        while let from = cursor {
            cursor = store.scan(from: from, maxBytes: maxBytes, withTombstones: false, now: now) {
                visited.insert(Array($0.key))
            }
            now += 1
            for _ in 0..<40 {
                let key = bytes("passes-\(Int.random(in: 0..<4_000, using: &generator))")
                let expiresAt = now + UInt64.random(in: 1...60, using: &generator)
                let version = Version(milliseconds: now, writer: 1)
                store.merge(Record(key: key, value: key, version: version, expiresAt: expiresAt), now: now)
            }
            if now % 16 == 0 { store.sweepAll(now: now, retention: 0) }
        }
        #expect(visited.isSuperset(of: staying))
    }

    @Test
    func aPageEndsWhenItsBytesAreReachedAndHoldsAtLeastOneRecord() {
        let store = ShardStore(pool: MemoryPool(hashSeed: 3), stripeCount: 4)
        for number in 0..<500 {
            let record = Record(
                key: bytes("\(1_000 + number)"),
                value: [UInt8](repeating: 1, count: 96),
                version: Version(time: 1, writer: 1)
            )
            store.merge(record, now: 1)
        }
        for (maxBytes, expected) in [(1, 1), (100, 1), (101, 2), (1_000, 10)] {
            var cursor: ScanCursor? = .start
            var total = 0
            while let from = cursor {
                var count = 0
                cursor = store.scan(from: from, maxBytes: maxBytes, withTombstones: false, now: 1) { _ in count += 1 }
                total += count
                if cursor != nil { #expect(count == expected) }
            }
            #expect(total == 500)
        }
    }

    @Test
    func expiredRecordsAreNeverShownAsLive() {
        let store = ShardStore(pool: MemoryPool(hashSeed: 3), stripeCount: 1)
        let record = Record(key: [1], value: [2], version: Version(time: 5, writer: 1), expiresAt: 100)
        store.merge(record, now: 50)
        #expect(store.contents(withTombstones: false, now: 99) == [[1]: record])
        #expect(store.contents(withTombstones: false, now: 100).isEmpty)
        let tombstone = Record(key: [1], value: [], version: record.version, expiresAt: 100, kind: .expired)
        #expect(store.contents(withTombstones: true, now: 100) == [[1]: tombstone])
    }

    @Test(arguments: [UInt64.max, 0xFFC0_0000_0000_0001, 0x0000_0000_000F_FF00], [1, 500])
    func pendingRecordsAreFoundUntilTheyAreCommitted(mask: UInt64, budget: Int) {
        var generator = SeededGenerator(seed: 9)
        let store = ShardStore(pool: MemoryPool(hashMask: mask), stripeCount: 2)
        var pending: [[UInt8]: Version] = [:]
        for now in UInt64(1)...4_000 {
            let record = Record.random(keyCount: 900, now: now, &generator)
            let isPending = now % 3 == 0
            guard store.merge(record, isPending: isPending, now: now) == .stored else { continue }
            pending[record.key] = isPending ? record.version : nil
        }
        for (key, version) in pending where key.reduce(0, ^) % 2 == 0 {
            store.commit(key, version)
            pending[key] = nil
        }
        var found: [[UInt8]: Version] = [:]
        var cursor: ScanCursor? = .start
        while let from = cursor {
            cursor = store.scanPending(from: from, maxBytes: .max, budget: budget) {
                found[Array($0.key)] = $0.version
            }
        }
        #expect(found == pending && !pending.isEmpty)
    }

    /// Writes wait while a new primary looks for these records.
    @Test func fewPendingRecordsAmongManyAreOnePage() {
        let store = ShardStore(pool: MemoryPool(hashMask: .max), stripeCount: 2)
        func record(_ number: Int, time: UInt64) -> Record {
            Record(key: bytes("key-\(number)"), value: [1], version: Version(time: time, writer: 1))
        }
        for number in 0..<30_000 { store.merge(record(number, time: 1), isPending: true, now: 1) }
        for number in 1..<30_000 {
            let first = record(number, time: 1)
            switch number % 3 {
            case 0: store.commit(first.key, first.version)
            case 1: store.merge(first, now: 1)
            default: store.merge(record(number, time: 2), now: 1)
            }
        }
        store.merge(record(7, time: 3), isPending: true, now: 1)
        var found: Set<[UInt8]> = []
        let next = store.scanPending(from: .start, maxBytes: .max, budget: 200_000) { found.insert(Array($0.key)) }
        #expect(next == nil && found == [bytes("key-0"), bytes("key-7")])
    }
}
