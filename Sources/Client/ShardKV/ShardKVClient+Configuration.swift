public import CoreMetrics
package import KVConnections

/// Where a client finds the shard map.
public enum ShardMapSource: Sendable {
    /// A file, which is read immediately and watched while the client runs. If it becomes invalid, the client logs an
    /// error and keeps the last valid map.
    case file(path: String)
    /// A fixed shard map, given as JSON.
    case json([UInt8])
    /// Bootstrap servers, each as `host:port`. On first use, the client fetches the map from the first one that
    /// answers.
    ///
    /// These servers also route the requests for nodes whose own addresses cannot be reached, as behind a forwarded
    /// port or a load balancer. With `routed`, the nodes' own addresses are never tried.
    case servers([String], routed: Bool = false)
}

extension ShardKVClient {
    /// How reads are spread over the replicas of a shard.
    public enum Balancing: String, Sendable, CaseIterable {
        /// Each replica in turn.
        case roundRobin = "round-robin"
        /// Picks two random replicas, and takes the one with the lower product of latency and requests in flight.
        case leastCost = "least-cost"
    }

    /// How a client behaves.
    public struct Configuration: Sendable {
        /// The default timeout of a call.
        package static let defaultTimeout: Duration = .seconds(3)

        /// Where the shard map is.
        public var shardMap: ShardMapSource
        /// The total timeout of a call, including retries. Each call can override it.
        public var timeout = Self.defaultTimeout
        /// How long a call waits for one node before it tries to fail over.
        public var attemptTimeout: Duration = .milliseconds(250)
        /// How reads are spread over the replicas.
        public var balancing: Balancing = .leastCost
        /// Whether a read asks a second replica if the first is unusually slow. Each call can override it.
        public var hedging: Bool = true
        /// How long a hedged read waits before it asks a second replica. Where reads usually take over half as long, it
        /// waits for twice their latency instead.
        public var hedgeDelay: Duration = .milliseconds(20)
        /// Whether the client sends each write to all replicas at once, and returns on their receipts. That saves one
        /// of a write's four network hops. It costs more CPU, so it helps only where the replicas are far apart.
        public var replicatesWrites: Bool = false
        /// The backend for the client's metrics, such as `MetricsSystem.factory`, or nil to record no metrics.
        public var metricsFactory: (any MetricsFactory)?
        /// How many TCP connections all callers together use to each node.
        public var connectionsPerNode: Int = 1
        /// The TLS settings, or nil for unencrypted connections.
        public var tls: TLS?
        /// The access token for servers that require authentication.
        public var token: Token?
        /// Low-level connection options. A server's internal client uses them to prove that it belongs to the cluster.
        package var connections = ConnectionOptions()

        /// The defaults, with the given shard map. It reads no environment variables.
        public init(shardMap: ShardMapSource) {
            self.shardMap = shardMap
        }
    }
}
