package import KVCore
package import KVEventLoop
package import KVMetadata
package import KVRedisCommands
package import KVRedisKeys
package import KVServerProtocol

/// What the port needs to know of its node, apart from the answers to requests. Any thread may ask.
package protocol RedisHost: Sendable {
    /// The node's memory, in bytes. `limit` is 0 if there is none.
    var memory: (used: Int, resident: Int, limit: Int) { get }
    var now: MonotonicTime { get }
    var statistics: RedisStatistics { get }
    var subscribers: any SubscriberRegistry { get }
    /// The latest calls that have kept an event loop busy, oldest first.
    var expensiveCalls: [SlowCall] { get }
    /// The databases that refuse flushes.
    var protectedDatabases: [Int] { get }
    var shardedDatabases: ShardedDatabases { get }
    var audit: AuditLog { get }
    var masters: RedisMasters { get }

    func shard(of key: [UInt8]) -> Int
    /// Whether the shard map gives the shard to no node, so that it has no keys.
    func isUnassigned(_ shard: Int) -> Bool
    /// The nodes of the shard that has a key.
    func topology(of key: [UInt8]) -> RedisTopology
    /// Called when the port itself refuses a command because of a limit that Redis lacks.
    func noteExceeded(_ limit: ExceededLimit.Kind)
    /// Called for a pipeline that writes to several hash slots of a database that is not sharded.
    func noteCrossSlotPipeline(writeCount: Int, in database: Int)
    /// Called when a connection of the Cluster port first uses a key, or subscribes to key events.
    func noteClusterClient()
}

/// The port for the Redis protocol, RESP2 and RESP3. Any node accepts commands for any key, and forwards them if
/// necessary.
package struct RedisPort: Port {
    /// How clients may connect. CLUSTER SHARDS assumes the same of the other nodes.
    package struct Transports: Sendable {
        let hasPlain: Bool
        let hasTLS: Bool

        package static let plain = Self(hasPlain: true, hasTLS: false)
        package static let tls = Self(hasPlain: false, hasTLS: true)
        package static let both = Self(hasPlain: true, hasTLS: true)
    }

    package let isHTTP2 = false
    let transports: Transports
    let host: any RedisHost
    let discovery: Discovery
    let fence: SentinelFence
    let layouts: DatabaseLayouts
    let scripts = ScriptCache()
    let clients = ClientList()
    let slowLog = SlowLogView()
    let statistics: PortStatistics
    /// Whether this is the Cluster port. Only the port tells a Cluster client from others: one that has cached the
    /// slots begins a connection as any client does.
    private(set) var isForCluster = false

    package init(host: any RedisHost, transports: Transports = .plain) {
        self.host = host
        self.transports = transports
        layouts = DatabaseLayouts(host.shardedDatabases)
        statistics = PortStatistics(startedAt: host.now)
        let fence = SentinelFence()
        self.fence = fence
        discovery = Discovery { key in
            var topology = host.topology(of: key)
            topology.isOutOfService = host.masters.isCutOff || fence.isQuiesced
            return topology
        }
    }

    /// The node's Cluster port, which shares this port's caches and statistics.
    package var forClusterClients: RedisPort {
        var port = self
        port.isForCluster = true
        return port
    }

    var mode: String { isForCluster ? "cluster" : "standalone" }

    /// The slots whose keys this port lists and counts.
    var listedSlots: SlotSet { isForCluster ? SlotSet(ownIn: host.masters) : .all }

    package func makeSession(_ context: SessionContext, configuration: ServerConfiguration) -> any PortSession {
        RedisSession(Client(context, port: self, configuration: configuration), configuration)
    }
}
