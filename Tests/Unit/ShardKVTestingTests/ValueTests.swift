import NIOCore
import ShardKV
import ShardKVTesting
import Testing

struct ValueTests {
    private struct User: Codable, Equatable {
        var name = "ada"
        var age = 36.0
    }

    private let store = InMemoryStore()

    @Test func aCodableValueIsStoredAsJSON() async throws {
        #expect(try await store.get("user", json: User.self) == nil)
        try await store.set("user", json: User())
        #expect(try await store.get("user", as: String.self) == #"{"age":36,"name":"ada"}"#)
        #expect(try await store.compareAndSet("user", expected: JSONCoded(User()), new: JSONCoded(User(age: 37))))
        #expect(try await store.get("user", json: User.self) == User(age: 37))
        let read = await #expect(throws: ShardKVError.self) { try await store.get("user", json: Int.self) }
        let write = await #expect(throws: ShardKVError.self) { try await store.set("user", json: User(age: .nan)) }
        #expect(read?.code == .failedPrecondition && write?.code == .invalidArgument)
    }

    @Test func aBufferStandsForItsReadableBytes() async throws {
        var buffer = ByteBuffer(string: "head body")
        buffer.moveReaderIndex(forwardBy: 5)
        try await store.set("key", buffer)
        #expect(try await store.get("key", as: ByteBuffer.self) == ByteBuffer(string: "body"))
    }

    @Test func anEmptyValueExistsUntilItExpires() async throws {
        try await store.set("key", "", ttl: .seconds(1))
        #expect(try await store.exists("key"))
        store.advance(by: .seconds(1))
        #expect(try await !store.exists("key"))
    }
}
