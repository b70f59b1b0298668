import ConformanceVectors
import KVWire
import Testing

struct RedisKeyspaceTests {
    private struct File: Decodable {
        struct Key: Decodable {
            let database: Int
            let name, unsharded, sharded: HexBytes
        }

        struct Text: Decodable { let string, stored: HexBytes }

        let keys: [Key]
        let strings: [Text]
        let noKeysOfDatabase0, readUnchanged, collections: [HexBytes]
    }

    private let file: File

    init() throws { file = try Vectors.load("redis.json") }

    @Test(arguments: [false, true]) func namesMapToTheRecordsOfTheVectors(isSharded: Bool) {
        for key in file.keys {
            let keyspace = RedisKeyspace(database: key.database, isSharded: isSharded)
            let (own, other) = isSharded ? (key.sharded, key.unsharded) : (key.unsharded, key.sharded)
            #expect(keyspace.record(of: key.name.bytes) == own.bytes)
            #expect(keyspace.name(of: own.bytes) == key.name.bytes)
            #expect(keyspace.name(of: other.bytes) == nil)
        }
        for record in file.noKeysOfDatabase0 {
            #expect(RedisKeyspace(database: 0, isSharded: isSharded).name(of: record.bytes) == nil)
        }
    }

    @Test func stringsAreStoredAsInTheVectors() {
        for text in file.strings {
            #expect(RedisString.stored(text.string.bytes) == text.stored.bytes)
            #expect(RedisString.string(in: text.stored.bytes) == text.string.bytes)
        }
        #expect(file.readUnchanged.allSatisfy { RedisString.string(in: $0.bytes) == $0.bytes })
        #expect(file.collections.allSatisfy { RedisString.string(in: $0.bytes) == nil })
    }
}
