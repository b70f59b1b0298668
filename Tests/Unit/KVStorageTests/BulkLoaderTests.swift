import Glibc
import KVCore
import TestTiers
import Testing

@testable import KVStorage

@Suite struct BulkLoaderTests {
    /// Few stripes, so that bins fill; and values on both sides of the size that goes past the bins.
    @Test(arguments: inputSize(small: [7], full: [0, 7, 3333, 1_000_000])) func theLastRecordOfAKeyWins(
        expectedCount: Int
    ) {
        var random = SeededGenerator(seed: 1)
        let pool = MemoryPool(hashSeed: 1)
        let loaded = (0..<3).map { _ in ShardStore(pool: pool, stripeCount: 1) }
        let merged = (0..<3).map { _ in ShardStore(pool: pool, stripeCount: 1) }
        var last: [[UInt8]: Record] = [:]
        var purgeVersion = Version.none
        for store in loaded { store.expect(expectedCount) }
        var loader = BulkLoader(stores: loaded, pool: pool)
        for _ in 0..<30_000 {
            let record = Record(
                key: Array("key \(random.next() % 10_000)".utf8),
                value: Array(repeating: .random(in: 0...255, using: &random), count: Int(random.next() % 600)),
                version: Version(rawValue: random.next() >> 8),
                expiresAt: [0, 50, 200].randomElement(using: &random)!,
                kind: [.live, .live, .deleted].randomElement(using: &random)!
            )
            if var renewed = last[record.key], random.next() % 4 == 0 {
                let isOfOtherValue = random.next() % 4 == 0
                record.key.withUnsafeBytes { key in
                    loader.renew(
                        in: Int(RoutingHash.fnv1(key)) % 3,
                        key: key,
                        from: isOfOtherValue ? .none : renewed.version,
                        to: record.version,
                        expiresAt: record.expiresAt
                    )
                }
                (renewed.version, renewed.expiresAt) = (record.version, record.expiresAt)
                if !isOfOtherValue { last[record.key] = renewed }
                continue
            }
            last[record.key] = record.kind == .live ? record : nil
            if record.kind != .live { purgeVersion = max(purgeVersion, record.version) }
            record.key.withUnsafeBytes { key in
                record.value.withUnsafeBytes {
                    loader.add(
                        to: Int(RoutingHash.fnv1(key)) % 3,
                        key: key,
                        value: $0,
                        version: record.version,
                        expiresAt: record.expiresAt,
                        kind: record.kind
                    )
                }
            }
        }
        loader.finish()
        for record in last.values {
            merged[Int(record.key.withUnsafeBytes { RoutingHash.fnv1($0) }) % 3].merge(record, now: 100)
        }
        #expect(loaded.map(\.purgeVersion).max() == purgeVersion)
        for (one, other) in zip(loaded, merged) {
            #expect(one.contents() == other.contents() && one.digests.read() == other.digests.read())
        }
    }

    @Test func deletedAndOverwrittenValuesDoNotCountTowardsTheLimit() {
        let pool = MemoryPool(limitBytes: 4 << 20, hashSeed: 1)
        var loader = BulkLoader(stores: [ShardStore(pool: pool, stripeCount: 1)], pool: pool)
        [UInt8](repeating: 1, count: 4000).withUnsafeBytes { value in
            for number in 0..<5000 {
                for (key, kind) in [(number, RecordKind.live), (number, .live), (number - 800, .deleted)] {
                    withUnsafeBytes(of: key) {
                        let bytes = kind == .live ? value : $0
                        loader.add(to: 0, key: $0, value: bytes, version: .none, expiresAt: 0, kind: kind)
                    }
                }
            }
        }
        loader.finish()
        let (isOverLimit, statistics) = (loader.isOverLimit, loader.stores[0].statistics)
        #expect(!isOverLimit && statistics.liveCount == 800 && statistics.tombstoneCount == 0)
    }

    /// The values fill 85 % of the limit at the end. Their old blocks are freed all over the slabs of a smaller class.
    @Test func valuesThatHaveGrownAreLoadedWithinTheLimit() {
        let pool = MemoryPool(limitBytes: 16 << 20, hashSeed: 1)
        var loader = BulkLoader(stores: [ShardStore(pool: pool, stripeCount: 1)], pool: pool)
        let count = 6000
        var peak = 0
        for (bytes, step) in [(2000, 1), (2180, 1009)] {
            [UInt8](repeating: 1, count: bytes).withUnsafeBytes { value in
                for number in 0..<count {
                    withUnsafeBytes(of: number * step % count) {
                        loader.add(to: 0, key: $0, value: value, version: .none, expiresAt: 0, kind: .live)
                    }
                    peak = max(peak, pool.allocatedBytes)
                }
            }
        }
        loader.finish()
        let (isOverLimit, statistics) = (loader.isOverLimit, loader.stores[0].statistics)
        #expect(!isOverLimit && statistics.liveCount == count && peak <= pool.limitBytes + 128 << 10)
    }

    @Test func deletedValuesLeaveNoSparseSlabs() {
        func memory(writing numbers: [Int], deleting deleted: [Int]) -> Int {
            let pool = MemoryPool(hashSeed: 1)
            var loader = BulkLoader(stores: [ShardStore(pool: pool, stripeCount: 1)], pool: pool)
            [UInt8](repeating: 1, count: 1000).withUnsafeBytes { value in
                for (numbers, kind) in [(numbers, RecordKind.live), (deleted, .deleted)] {
                    for number in numbers {
                        withUnsafeBytes(of: number) {
                            loader.add(to: 0, key: $0, value: value, version: .none, expiresAt: 0, kind: kind)
                        }
                    }
                }
            }
            loader.finish()
            let stores = loader.stores
            return withExtendedLifetime(stores) { pool.allocatedBytes }
        }
        let all = Array(0..<20_000)
        let sparse = memory(writing: all, deleting: all.filter { $0 % 2 == 1 })
        #expect(sparse < memory(writing: all.filter { $0 % 2 == 0 }, deleting: []) * 11 / 10)
    }

    @Test func aTableThatExpectsItsRecordsDoesNotGrow() {
        let store = ShardStore(pool: MemoryPool(hashSeed: 1), stripeCount: 1)
        let shape = { (0..<64).map { store.stripe(0).reference($0 << 58) }.map { [$0.depth, $0.sizeCode] } }
        store.expect(11_000)
        let planned = shape()
        for number in 0..<11_000 {
            let version = Version(rawValue: 1)
            store.merge(
                Record(key: Array("\(number)".utf8), value: [], version: version, expiresAt: 0, kind: .live),
                now: 1
            )
        }
        #expect(shape() == planned)
    }

    @Test func aWrongExpectationCostsLittleMemory() {
        let sizes = [0, 1_000_000].map { expected in
            let pool = MemoryPool(hashSeed: 1)
            let store = ShardStore(pool: pool, stripeCount: 8)
            store.expect(expected)
            var loader = BulkLoader(stores: [store], pool: pool)
            for number in 0..<20_000 {
                withUnsafeBytes(of: number) {
                    loader.add(to: 0, key: $0, value: $0, version: Version(rawValue: 1), expiresAt: 0, kind: .live)
                }
            }
            loader.finish()
            return withExtendedLifetime(store) { pool.allocatedBytes }
        }
        #expect(sizes[1] < sizes[0] + 1 << 20, "\(sizes)")
    }

    /// In a process of its own, because the limit holds for all of it.
    @Test func itTellsWhenTheSystemHasNoMemory() async {
        await #expect(processExitsWith: .success) {
            let pool = MemoryPool(hashSeed: 1)
            var loader = BulkLoader(stores: [ShardStore(pool: pool, stripeCount: 1)], pool: pool)
            [UInt8](repeating: 1, count: 1000).withUnsafeBytes { bytes in
                var limit = rlimit(rlim_cur: 1, rlim_max: 1)
                setrlimit(Int32(RLIMIT_AS.rawValue), &limit)
                loader.add(to: 0, key: bytes, value: bytes, version: Version(rawValue: 1), expiresAt: 0, kind: .live)
            }
            _exit(loader.isComplete ? 1 : 0)
        }
    }
}
