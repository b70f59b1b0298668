import KVCluster
import KVCore
import KVEventLoop
import KVNode
import KVRedis
import KVRedisPort
import KVServing
import KVShard
package import KVSharding
import KVStorage

/// Where a server offers the Redis protocol.
package struct RedisListener: Sendable {
    private let listen: NodeAddress
    private let advertised: NodeAddress?

    /// - Parameter advertised: where clients reach the port, if that differs from `listen`.
    package init(listen: NodeAddress, advertised: NodeAddress?) {
        self.listen = listen
        self.advertised = advertised
    }

    /// Returns why a cluster with this key routing cannot serve Redis, or nil if it can.
    func objection(to routing: KeyRouting) -> String? {
        if routing.hashTags || routing.shardCount == 1 { return nil }
        return "--redis-listen needs a cluster with hash tags: create it with shardkv init, or from a map with "
            + "\"hashTags\": true"
    }

    func configuration(for node: Node, _ security: ServerSecurity) -> ListenerConfiguration {
        var listener = security.bestListener(at: listen)
        listener.translator = RedisPort(host: NodeAsRedisHost(node: node))
        return listener
    }

    /// The address that SENTINEL and CLUSTER give to clients.
    func address(boundTo bound: BoundAddress, nodeHost: String) -> NodeAddress {
        let host = advertised?.host ?? (["0.0.0.0", "::"].contains(listen.host) ? nodeHost : listen.host)
        return NodeAddress(host: host, port: advertised?.port ?? Int(bound.port))
    }
}

private struct NodeAsRedisHost: RedisHost {
    let node: Node

    var memory: (used: Int, resident: Int, limit: Int) {
        (node.usedMemoryBytes, ProcessMemory.residentBytes, node.budget.totalBytes)
    }

    var now: MonotonicTime { SteadyClock().now }
    var figures: RedisFigures { node.redisFigures }
    var subscribers: any SubscriberRegistry { node.redis.subscribers }
    var expensiveCalls: [SlowCall] { node.expensiveCalls }
    var protectedDatabases: [Int] { node.protectedDatabases }
    var audit: AuditLog { node.audit }

    func shard(of key: [UInt8]) -> Int { key.withUnsafeBytes(node.cluster.routing.shard) }
    func isUnassigned(_ shard: Int) -> Bool { node.isUnassigned(shard) }
    func noteExceeded(_ limit: ExceededLimit.Kind) { node.redis.noteExceeded(limit) }

    func topology(of key: [UInt8]) -> RedisTopology {
        let members = node.members(of: shard(of: key))
        let addresses = node.redisAddresses
        return RedisTopology(
            node: node.name,
            view: members.view,
            members: members.names,
            addresses: addresses,
            lost: Set(node.lostNodes(among: Array(addresses.keys)))
        )
    }
}
