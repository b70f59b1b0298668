internal import KVCore
internal import KVMetadata
internal import KVNode
internal import KVRedisCommands
import KVRedisKeys
internal import KVRedisPort
import KVReplica
import KVServerProtocol
internal import KVShardMap
internal import KVStorage

/// What the Redis port of a simulated process knows of its node. Every node has such a port.
struct SimulatedRedisHost: RedisHost {
    static let port = 6379

    let node: Node
    let environment: any NodeEnvironment

    var memory: (used: Int, resident: Int, limit: Int) { (node.pool.allocatedBytes, 0, 0) }
    var now: MonotonicTime { environment.now }
    var statistics: RedisStatistics { node.redisStatistics }
    var expensiveCalls: [SlowCall] { node.expensiveCalls }
    var subscribers: any SubscriberRegistry { node.redis.subscribers }
    var protectedDatabases: [Int] { node.protectedDatabases }
    var shardedDatabases: ShardedDatabases { node.settings.shardedDatabases }
    var audit: AuditLog { node.audit }
    var masters: RedisMasters { node.redisMasters.current }

    func shard(of key: [UInt8]) -> Int { key.withUnsafeBytes(node.cluster.routing.shard) }
    func isUnassigned(_ shard: Int) -> Bool { node.isUnassigned(shard) }
    func noteExceeded(_ limit: ExceededLimit.Kind) { node.redis.noteExceeded(limit) }
    func noteClusterClient() { node.redisMasters.noteClient() }

    func noteCrossSlotPipeline(writeCount: Int, in database: Int) {
        node.redis.noteCrossSlotPipeline(writeCount: writeCount, in: database)
    }

    func topology(of key: [UInt8]) -> RedisTopology {
        let members = node.members(of: shard(of: key))
        let addresses = node.addresses.mapValues { NodeAddress(host: $0.host, port: Self.port) }
        return RedisTopology(
            node: node.name,
            view: members.view,
            members: members.names,
            addresses: addresses,
            lost: Set(node.lostNodes(among: Array(addresses.keys)))
        )
    }
}
