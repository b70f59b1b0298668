import KVCore
import KVEventLoop
import KVMetadata
import KVNode
import KVRedisCommands
import KVRedisKeys
import KVRedisPort
import KVReplica
import KVServerProtocol
package import KVShardMap
import KVStorage

/// Where a server offers the Redis protocol.
package struct RedisListener: Sendable {
    /// One of the two ports.
    package struct Endpoint: Sendable {
        fileprivate let listen: NodeAddress
        fileprivate let advertised: NodeAddress?

        /// - Parameter advertised: where clients reach the port, if that differs from `listen`.
        package init(listen: NodeAddress, advertised: NodeAddress?) {
            self.listen = listen
            self.advertised = advertised
        }

        fileprivate func address(boundTo bound: BoundAddress, nodeHost: String) -> NodeAddress {
            let host = ["0.0.0.0", "::"].contains(listen.host) ? nodeHost : listen.host
            return advertised ?? NodeAddress(host: host, port: Int(bound.port))
        }
    }

    typealias Addresses = (ordinary: NodeAddress, cluster: NodeAddress?)

    private let ordinary: Endpoint
    private let cluster: Endpoint?

    /// - Parameter cluster: the port for Redis Cluster clients.
    package init(ordinary: Endpoint, cluster: Endpoint?) {
        self.ordinary = ordinary
        self.cluster = cluster
    }

    var portCount: Int { cluster == nil ? 1 : 2 }

    /// Whether the node is behind NAT, and does not know where clients reach its Cluster port.
    var lacksClusterAddress: Bool { cluster != nil && ordinary.advertised != nil && cluster?.advertised == nil }

    /// Returns why a cluster with this key routing cannot serve Redis, or nil if it can.
    func objection(to routing: KeyRouting) -> String? {
        if routing.hashTags || routing.shardCount == 1 { return nil }
        return "--redis-listen needs a cluster with hash tags: create it with "
            + "shardkv init --registry REGISTRY --nodes N, or from a map with \"hashTags\": true"
    }

    /// The ordinary port comes first.
    func configurations(for node: Node, _ security: ServerSecurity) -> [ListenerConfiguration] {
        let first = security.bestListener(at: ordinary.listen)
        let transports: RedisPort.Transports = first.credentials == nil ? .plain : first.acceptsPlain ? .both : .tls
        let port = RedisPort(host: NodeAsRedisHost(node: node), transports: transports)
        return zip([ordinary, cluster].compactMap(\.self), [port, port.forClusterClients]).map { endpoint, port in
            var listener = security.bestListener(at: endpoint.listen)
            listener.translator = port
            return listener
        }
    }

    /// The addresses that SENTINEL and CLUSTER give to clients.
    /// - Parameter bound: in the order of `configurations`.
    func addresses(boundTo bound: [BoundAddress], nodeHost: String) -> Addresses {
        (
            ordinary.address(boundTo: bound[0], nodeHost: nodeHost),
            lacksClusterAddress ? nil : cluster?.address(boundTo: bound[1], nodeHost: nodeHost)
        )
    }
}

private struct NodeAsRedisHost: RedisHost {
    let node: Node

    var memory: (used: Int, resident: Int, limit: Int) {
        (node.usedMemoryBytes, ProcessMemory.residentBytes, node.budget.totalBytes)
    }

    var now: MonotonicTime { SteadyClock().now }
    var statistics: RedisStatistics { node.redisStatistics }
    var subscribers: any SubscriberRegistry { node.redis.subscribers }
    var expensiveCalls: [SlowCall] { node.expensiveCalls }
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
