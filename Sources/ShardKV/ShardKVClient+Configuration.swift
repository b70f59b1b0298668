public import CoreMetrics
package import KVConnections

/// Where a client finds the shard map.
public enum ShardMapSource: Sendable {
    /// A file, which is read at once and followed while the client runs. A bad file is logged; the last good map stays
    /// in force.
    case file(path: String)
    /// The content of such a file, once and for all.
    case json([UInt8])
    /// Any servers of the cluster, each as `host:port`: the first that answers tells the map when it is first needed.
    ///
    /// They also route the requests for nodes whose own addresses cannot be reached, as behind a forwarded port or a
    /// load balancer. With `routed`, the nodes' own addresses are never tried.
    case servers([String], routed: Bool = false)
}

extension ShardKVClient {
    /// How reads are spread over the replicas of a shard.
    public enum Balancing: String, Sendable, CaseIterable {
        /// Each replica in turn.
        case roundRobin = "round-robin"
        /// Any replica, at random.
        case random
        /// Picks two random replicas, and takes the one with the lower product of latency and requests in flight.
        case leastCost = "least-cost"
    }

    /// How a client behaves.
    public struct Configuration: Sendable {
        /// How long a call may take where nobody says it.
        package static let defaultTimeout: Duration = .seconds(3)

        /// Where the shard map is.
        public var shardMap: ShardMapSource
        /// How long a call may take in all, unless it says otherwise.
        public var timeout = Self.defaultTimeout
        /// How long a call waits for one node before it looks for another one.
        public var attemptTimeout: Duration = .milliseconds(250)
        /// What a write needs of the disks, unless it says otherwise; nil = the cluster's level.
        public var durability: WriteOptions.Durability?
        /// How reads are spread over the replicas.
        public var balancing: Balancing = .leastCost
        /// Whether a read asks a second replica while the first takes unusually long, unless the call says otherwise.
        public var hedging: Bool = false
        /// The longest that a hedged read waits before it asks a second replica; usually it is after what 95 of 100
        /// reads take.
        public var hedgeDelay: Duration = .milliseconds(50)
        /// Whether concurrent reads of one key share a request. Such a read may miss a write that was acknowledged
        /// after the request left.
        public var sharesReads: Bool = false
        /// Whether the client sends a plain Set to all replicas at once, which saves one of its two round trips. It
        /// costs more CPU, so it helps only where the replicas are in different zones. Writes with a condition or a
        /// version in the answer go through the primary. So do durable writes, which the client logs once.
        public var replicatesSets: Bool = false
        /// Where the client's metrics go: `MetricsSystem.factory`, or another one; nil = nowhere.
        public var metricsFactory: (any MetricsFactory)?
        /// How many TCP connections all callers together use to each node.
        public var connectionsPerNode: Int = 1
        /// How to meet servers that speak TLS; nil = without encryption.
        public var tls: TLS?
        /// What the client shows to servers that want it.
        public var token: Token?
        /// What connections do besides: a server's own prove that they are of its cluster.
        package var connections = ConnectionOptions()
        /// Takes advice for the user in place of the logger.
        package var note: (@Sendable (String) -> Void)?
        /// False = without the budget for retries, to show what it is for.
        package var limitsRetries = true

        /// The defaults, with the given shard map. It reads no environment variables.
        public init(shardMap: ShardMapSource) {
            self.shardMap = shardMap
        }
    }
}
