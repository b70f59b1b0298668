import Foundation
import ShardKV
import ShardKVTesting
import Testing

/// The double behaves as a cluster does; and all calls that are made of the basic ones, for every store.
@Suite struct InMemoryStoreTests {
    private let store = InMemoryStore()

    @Test func setsGetsAndDeletes() async throws {
        #expect(try await store.get("k") == nil)
        try await store.set("k", "v")
        let first = try #require(try await store.getEntry("k")).version
        #expect(try await store.get("k", as: String.self) == "v")
        let second = try #require(try await store.set(Array("k".utf8), [7], options: WriteOptions()))
        #expect(second > first)
        #expect(try await store.getEntry("k") == Entry(value: [7], version: second))
        #expect(store.count == 1)
        try await store.delete("k")
        #expect(try await store.get("k") == nil)
    }

    @Test func valuesExpireWhenTheTestSaysSo() async throws {
        try await store.set("k", "v", ttl: .seconds(60))
        store.advance(by: .seconds(20))
        #expect(try await store.getEntry("k")?.ttl == .seconds(40))
        store.advance(by: .seconds(40))
        #expect(try await store.get("k") == nil)
        for ttl in [Duration.zero, .seconds(-1)] {
            let error = await #expect(throws: ShardKVError.self) { try await store.set("k", "v", ttl: ttl) }
            #expect(error?.code == .invalidArgument)
        }
    }

    @Test func conditionsAreKept() async throws {
        let first = try #require(try await store.setIfAbsent("k", "v"))
        #expect(try await store.setIfAbsent("k", "w") == nil)
        let second = try #require(try await store.set("k", "w", ifVersion: first))
        #expect(try await store.set("k", "x", ifVersion: first) == nil)
        #expect(try await store.delete("k", ifVersion: first) == false)
        #expect(try await store.get("k", as: String.self) == "w")
        #expect(try await store.delete("k", ifVersion: second))
        #expect(try await store.setIfAbsent("k", "y") != nil)
    }

    @Test func valuesAreComparedAndSet() async throws {
        #expect(try await store.compareAndSet("k", expected: "old", new: "new") == false)
        try await store.set("k", "old")
        #expect(try await store.compareAndSet("k", expected: "old", new: "new"))
        #expect(try await store.compareAndSet("k", expected: "old", new: "newer") == false)
        #expect(try await store.get("k", as: String.self) == "new")
    }

    /// Nobody's count is lost, and the time to live stays that of the first.
    @Test func numbersAreCounted() async throws {
        await withTaskGroup(of: Void.self) { group in
            for _ in 0..<50 { group.addTask { _ = try? await store.increment("n", ttl: .seconds(60)) } }
        }
        store.advance(by: .seconds(59))
        #expect(try await store.increment("n", by: -8, ttl: .seconds(60)) == 42)
        store.advance(by: .seconds(1))
        #expect(try await store.increment("n") == 1)
        try await store.set("n", "\(Int64.max)")
        for (value, code) in [("\(Int64.max)", ShardKVError.Code.outOfRange), ("one", .failedPrecondition)] {
            try await store.set("n", value)
            let error = await #expect(throws: ShardKVError.self) { try await store.increment("n") }
            #expect(error?.code == code)
        }
    }

    @Test func failsAsItIsTold() async throws {
        let lost = ShardKVError(.unknown, "the answer was lost", isIndeterminate: true)
        store.failNext(with: lost, isExecuted: true)
        store.failNext(with: ShardKVError(.unavailable, "away"))
        let doubt = await #expect(throws: ShardKVError.self) { try await store.set("k", "v") }
        #expect(doubt?.isIndeterminate == true)
        await #expect(throws: ShardKVError.self) { try await store.set("k", "w") }
        #expect(try await store.get("k", as: String.self) == "v")
        #expect((lost as any Error).localizedDescription == "UNKNOWN: the answer was lost")
    }

    @Test func manyKeysHaveTheirOwnOutcomes() async throws {
        let stored = await store.setMany([.init(key: "a", value: "1"), .init(key: "", value: "2")])
        #expect(stored.map { (try? $0.get()) != nil } == [true, false])
        let found = await store.getMany(["a", "b"])
        #expect(try found.map { try $0.get() } == [Array("1".utf8), nil])
        #expect(try await store.deleteMany(["a", "b"]).map { try $0.get() } == [true, false])
        #expect(store.count == 0)
    }
}
