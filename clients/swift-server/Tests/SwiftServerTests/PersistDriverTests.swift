import Hummingbird
import ShardKV
import ShardKVHummingbird
import ShardKVTesting
import Testing

struct PersistDriverTests {
    private let store = InMemoryStore()
    private var driver: any PersistDriver { ShardKVPersistDriver(store) }

    @Test func aKeyIsCreatedOnce() async throws {
        try await driver.create(key: "a", value: [1])
        await #expect(throws: PersistError.duplicate) { try await driver.create(key: "a", value: [2]) }
        await #expect(throws: PersistError.invalidConversion) { try await driver.get(key: "a", as: String.self) }
        #expect(try await store.get("persist:a", as: String.self) == "[1]")
        try await driver.remove(key: "a")
        #expect(try await driver.get(key: "a", as: [Int].self) == nil)
    }

    @Test func aSetKeepsTheExpiryUnlessItNamesOne() async throws {
        try await driver.set(key: "a", value: 1, expires: .seconds(10))
        store.advance(by: .seconds(4))
        try await driver.set(key: "a", value: 2)
        let found = try await driver.getWithTTL(key: "a", as: Int.self)
        #expect(found?.object == 2 && found?.ttl == .seconds(6))
        try await driver.set(key: "a", value: 3, expires: .zero)
        store.advance(by: .milliseconds(1))
        #expect(try await driver.get(key: "a", as: Int.self) == nil)
    }
}
