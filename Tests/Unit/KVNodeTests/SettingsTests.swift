import KVCore
import KVMetadata
import KVRegistry
import KVShardMap
import KVWire
import Testing

@testable import KVNode
@testable import KVReplica

/// Nodes hear of changed settings at different moments.
@Suite struct SettingsTests {
    private func bytes(_ count: Int) -> [UInt8] { Array(repeating: 1, count: count) }

    @Test func replicasTakeWhatOnlyTheirPrimaryKnowsToBeAllowed() {
        let replicas = Replicas()
        let (key, value) = (bytes(200), bytes(2 << 20))
        replicas.n1.change(SettingsChange(maxKeyBytes: 200, maxValueBytes: 2 << 20))
        replicas.store(key, value)
        #expect(replicas.n3.record(key)?.value?.count == value.count)
    }

    @Test func aLoweredLimitAppliesOnlyToNewWrites() throws {
        let server = Server(shardCount: 1)
        let (key, value) = (bytes(100), bytes(100_000))
        _ = try server.call(SetRequest(key: key, value: value))
        server.change(SettingsChange(maxKeyBytes: 10, maxValueBytes: 1000))

        #expect(server.submit(SetRequest(key: [1], value: bytes(1001))).error?.code == .invalidArgument)
        #expect(server.submit(SetRequest(key: key, value: [1])).error?.code == .invalidArgument)
        #expect(server.submit(IncrementRequest(key: bytes(11), amount: 1)).error?.code == .invalidArgument)

        #expect(try server.call(GetRequest(key: key)).value.count == value.count)
        #expect(try server.call(TouchRequest(key: key, ttlMilliseconds: 60_000)).wasFound)
        #expect(try server.call(GetShardContentsRequest(shard: 1)).values.map(\.value.count) == [value.count])
        #expect(try server.call(ScanRequest()).items.map(\.value.count) == [value.count])
        #expect(try server.call(DeleteRequest(key: key)).wasFound)
    }

    @Test func olderAndUnreadableValuesChangeNothing() {
        let settings = NodeSettings(ClusterSettings(durability: .memory))
        func take(_ json: [UInt8], revision: UInt64) {
            settings.take([RegistryEntry(key: ClusterSettings.key, value: json, revision: revision)])
        }
        take(ClusterSettings(durability: .durable).json, revision: 5)
        take(ClusterSettings(durability: .memory).json, revision: 4)
        take(Array(#"{"format": 2}"#.utf8), revision: 6)
        #expect(settings.value.durability == .durable && settings.fault != nil)
    }
}
