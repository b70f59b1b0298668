import KVCore
import Testing

@testable import KVStorage

/// What a replica that has kept most of its records lacks.
@Suite
struct DifferenceTests {
    private func remove(_ key: [UInt8], from store: ShardStore) -> Version? {
        key.withUnsafeBytes { key in
            let hash = store.pool.hash(key)
            let stripe = store.stripe(hash)
            stripe.lock()
            defer { stripe.unlock() }
            return stripe.remove(key, hash: hash)
        }
    }

    @Test(arguments: 0..<8)
    func bucketsThatDifferHoldWhatDiffers(seed: UInt64) {
        var generator = SeededGenerator(seed: seed)
        let now: UInt64 = 1_000_000
        let stores = (0..<2).map { ShardStore(pool: MemoryPool(hashSeed: seed + $0), stripeCount: 2, bucketCount: 256) }
        let (source, mine) = (stores[0], stores[1])
        for _ in 0..<1000 { source.merge(.random(keyCount: 800, now: now, &generator), now: 0) }
        let records = source.contents()
        for record in records.values { mine.merge(record, now: 0) }
        #expect(mine.differences(from: source.allDigests).isEmpty)

        let changed = records.values.filter { $0.kind == .live }.sorted { $0.key.lexicographicallyPrecedes($1.key) }
            .prefix(3)
        for var record in changed {
            record.version.rawValue += 1
            source.merge(record, now: 0)
        }
        let buckets = mine.differences(from: source.allDigests)
        #expect(!buckets.isEmpty)
        var found = 0
        var all = 0
        _ = source.scan(from: .start, maxBytes: .max, budget: .max) { record in
            all += 1
            let isIn = source.isInBuckets(record.key, buckets)
            if changed.contains(where: { $0.key == Array(record.key) }) { #expect(isIn) }
            if isIn { found += 1 }
            return true
        }
        #expect(found < all / 4, "three records concern few others")
    }

    @Test func aScanForNewerRecordsFindsAllAndVisitsFewOthers() {
        let store = ShardStore(pool: MemoryPool(hashSeed: 1), stripeCount: 8, bucketCount: 16)
        func set(_ number: Int, version: UInt64) {
            Array("key\(number)".utf8).withUnsafeBytes { key in
                let hash = store.pool.hash(key)
                let stripe = store.stripe(hash)
                stripe.lock()
                defer { stripe.unlock() }
                _ = stripe.merge(
                    key: key,
                    hash: hash,
                    fingerprint: RoutingHash.fingerprint(key),
                    value: key,
                    version: Version(rawValue: version),
                    expiresAt: 0,
                    kind: .live,
                    now: 0
                )
            }
        }
        for number in 0..<10_000 { set(number, version: 1) }
        for number in [5, 500, 30_000] { set(number, version: 2) }
        // The segments split.
        for number in 10_000..<20_000 { set(number, version: 1) }
        var (newer, visited) = (0, 0)
        _ = store.scan(from: .start, since: Version(rawValue: 1), maxBytes: .max, budget: .max) { record in
            visited += 1
            if record.version.rawValue == 2 { newer += 1 }
            return true
        }
        #expect(newer == 3 && visited <= 3 * Segment.largestCount)
    }

    @Test func aRemovedRecordLeavesNothing() {
        let store = ShardStore(pool: MemoryPool(hashMask: 0xFF), stripeCount: 1)
        var generator = SeededGenerator(seed: 1)
        for _ in 0..<2000 { store.merge(.random(keyCount: 300, now: 1000, &generator), now: 0) }
        for (key, record) in store.contents() { #expect(remove(key, from: store) == record.version) }
        #expect(remove([1], from: store) == nil)
        #expect(store.statistics == ShardStatistics() && store.allDigests.allSatisfy { $0 == 0 })
    }
}
