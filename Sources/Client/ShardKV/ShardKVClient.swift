package import KVClient
package import KVConnections
package import KVShardMap
internal import KVWire
public import Logging
public import NIOCore
public import NIOPosix
internal import Synchronization

/// A client of a ShardKV cluster: gets, sets and deletes keys on the nodes that a shard map names.
///
/// One client serves any number of concurrent callers over few connections; make one per process. It is usable as soon
/// as it is created. Call `run` to have it also watch the shard map's file for changes. Connections are made when they
/// are first needed.
///
/// Keys: 1 byte to 64 KiB; values: 0 bytes to 4 MiB (the servers' defaults); both are arbitrary bytes, and a `String`
/// stands for its UTF-8. Every call throws `ShardKVError`, and ends with CANCELLED when its task is cancelled.
public final class ShardKVClient: Sendable {
    package let cluster: ClusterClient<NodeConnections, SystemTime>
    let connections: NodeConnections
    /// The shard map's file, or nil if the map has another source.
    private let file: Mutex<ShardMapFile?>
    let logger: Logger
    let configuration: Configuration
    let timeoutMilliseconds: UInt64
    package let layouts: RedisLayouts

    /// Creates a client. It loads the shard map if its source is a file or JSON, and opens no connection yet.
    /// - Parameters:
    ///   - configuration: where the cluster is, and how to call it.
    ///   - eventLoopGroup: performs the I/O. The client never shuts it down.
    ///   - logger: logs reloads of the shard map, the certificates and the token.
    /// - Throws: INVALID_ARGUMENT if the shard map, or a file for TLS, cannot be read or is not valid.
    public init(
        configuration: Configuration,
        eventLoopGroup: any EventLoopGroup = MultiThreadedEventLoopGroup.singleton,
        logger: Logger = Logger(label: "shardkv.client")
    ) throws(ShardKVError) {
        let time = SystemTime()
        let (map, epoch, file) = try Self.read(configuration.shardMap, time)
        let gateways = try configuration.shardMap.gateways
        let seeds = gateways.addresses
        var options = configuration.connections
        if !seeds.isEmpty { options.gateways = gateways }
        options.onFallback = { node, gateway in
            logger.debug("routing a node's requests", metadata: ["node": "\(node)", "through": "\(gateway)"])
        }
        options.connectionsPerNode = configuration.connectionsPerNode
        if let tls = configuration.tls { options.tls = try tls.options() }
        options.reloader = CredentialReloader(
            certificates: configuration.tls == nil ? nil : options.tls?.credentials,
            token: configuration.token?.secret,
            tokenPath: configuration.token?.path
        ) { logger.log($0) }
        let metrics = configuration.metricsFactory.map { ClientMetrics($0) }
        let nodes = NodeTable(observer: metrics)
        options.onLoad = { node, load in nodes.state(of: node).report(load: load) }
        let latestEpoch = Announcement<UInt64>()
        let newRun = Announcement<String>()
        let verifier = ServerVerifier(seeds: Set(seeds.keys))
        options.welcome = { [welcome = options.welcome] node, hello throws(RPCError) in
            // If another node has taken over this address, only a newer map can tell the client.
            if hello.node != node, verifier.isOfKnownCluster(hello) { latestEpoch.tell(hello.mapEpoch) }
            if try verifier.check(hello, of: node) { newRun.tell(hello.cluster) }
            return try welcome(node, hello)
        }
        options.onHello = { _, hello in latestEpoch.tell(hello.mapEpoch) }
        connections = NodeConnections(
            endpoints: map?.nodes ?? seeds,
            eventLoopGroup: eventLoopGroup,
            options: options
        )
        let balancer: any Balancer =
            switch configuration.balancing {
            case .roundRobin: RoundRobinBalancer()
            case .leastCost: LeastCostBalancer()
            }
        cluster = ClusterClient(
            map: map,
            epoch: epoch,
            seeds: Array(seeds.keys),
            sender: connections,
            time: time,
            balancer: balancer,
            nodes: nodes,
            attemptMilliseconds: configuration.attemptTimeout.milliseconds,
            hedgeMilliseconds: configuration.hedgeDelay.milliseconds,
            replicatesWrites: configuration.replicatesWrites,
            observer: metrics
        )
        // The capture is weak to avoid a cycle: the cluster client owns the connections, which retain this closure.
        latestEpoch.handle { [weak cluster] epoch in cluster?.noticeEpoch(epoch) }
        newRun.handle { [weak cluster] name in
            logger.info("the local cluster has restarted without its data", metadata: ["cluster": "\(name)"])
            cluster?.followNewRun()
        }
        layouts = RedisLayouts(timeout: configuration.timeout, now: { .now }) {
            [cluster] database, timeout throws(ShardKVError) in
            do throws(CallFailure) {
                return try await cluster.isSharded(database: database, timeoutMilliseconds: timeout.milliseconds)
            } catch { throw ShardKVError(error) }
        }
        self.file = Mutex(file)
        self.logger = logger
        self.configuration = configuration
        timeoutMilliseconds = configuration.timeout.milliseconds
    }

    /// Watches the shard map's file until its task is cancelled. Then closes the connections.
    /// - Throws: nothing. The signature matches `Service.run` of swift-service-lifecycle.
    public func run() async throws {
        while (try? await Task.sleep(for: .milliseconds(Int64(ShardMapFile.pollIntervalMilliseconds)))) != nil {
            await refreshShardMap()
        }
        await close()
    }

    /// Closes the connections, for clients that do not use `run`. Pending and future calls fail with CANCELLED.
    public func close() async {
        await connections.close()
    }

    /// The current shard map, or nil if it has not been fetched yet.
    package var shardMap: ShardMap? { cluster.shardMap }

    /// Whether the node's requests currently go through a bootstrap address to another node, which routes them.
    package func isRouted(_ node: String) -> Bool { connections.isRouted(node) }

    package var writesEndedOnReceipts: Int { cluster.writesEndedOnReceipts }

    /// The number of finished requests, by node.
    package var readsByNode: [String: Int] {
        Dictionary(uniqueKeysWithValues: cluster.nodes.all.map { ($0.name, Int($0.finished)) })
    }

    /// Returns the current shard map, fetching it first if the client has none.
    package func fetchShardMap(timeout: Duration? = nil) async throws(ShardKVError) -> ShardMap {
        let milliseconds = timeout?.milliseconds ?? timeoutMilliseconds
        do throws(CallFailure) { return try await cluster.fetchedMap(timeoutMilliseconds: milliseconds) } catch {
            throw ShardKVError(error)
        }
    }

    /// Reloads the shard map if its file has changed.
    package func refreshShardMap() async {
        switch file.withLock({ $0?.poll(now: SystemTime().wallMilliseconds) }) {
        case nil, .unchanged, .restored: break
        case .changed(let map, let epoch):
            cluster.follow(map, epoch: epoch)
            logger.info("following the new shard map", metadata: ["epoch": "\(epoch)"])
        case .refused(let error):
            logger.error(
                "the new shard map is refused, so the previous map remains in use",
                metadata: ["error": "\(error.summary)"]
            )
        }
    }

    private static func read(
        _ source: ShardMapSource,
        _ time: SystemTime
    ) throws(ShardKVError) -> (ShardMap?, epoch: UInt64, ShardMapFile?) {
        do throws(ShardMapError) {
            switch source {
            case .servers: return (nil, 0, nil)
            case .json(let content):
                let map = try ShardMap(json: content)
                return (map, map.epoch ?? 0, nil)
            case .file(let path):
                var file = ShardMapFile(path: path)
                switch file.poll(now: time.wallMilliseconds) {
                case .changed(let map, let epoch): return (map, epoch, file)
                case .refused(let error): throw error
                case .unchanged, .restored: preconditionFailure("the first look at a shard map finds one or an error")
                }
            }
        } catch {
            // An error from reading the file already includes the path. Add the path to errors in its content.
            if case .file(let path) = source, !error.faults.contains(where: { $0.place == path }) {
                throw ShardKVError(.invalidArgument, "shard map: \(path): \(error.summary)")
            }
            throw ShardKVError(.invalidArgument, "shard map: \(error.summary)")
        }
    }
}

extension ShardMapSource {
    /// The bootstrap servers, which return the shard map and route requests. There are none for a file or JSON.
    package var gateways: Gateways {
        get throws(ShardKVError) {
            guard case .servers(let servers, let routed) = self else { return Gateways() }
            if servers.isEmpty { throw ShardKVError(.invalidArgument, "no server to fetch the shard map from") }
            var gateways = Gateways(isForced: routed)
            for server in servers {
                guard let address = NodeAddress(parsing: server) else {
                    throw ShardKVError(.invalidArgument, "'\(server)' is not host:port")
                }
                gateways.addresses[server] = address
            }
            return gateways
        }
    }
}
