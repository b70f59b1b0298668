package import KVAdmin
import KVConnections
import KVShardMap
import KVWire
import Logging
package import ShardKV

/// How to reach a cluster, and with which credentials.
package struct ClusterConnector: Sendable {
    private let source: ShardMapSource?
    private let tls: ShardKVClient.TLS?
    private let token: ShardKVClient.Token?
    package var timeouts: CallTimeouts
    private let node: String?

    /// - Parameters:
    ///   - source: where the shard map comes from, or nil for the server at this machine's default port.
    ///   - node: the only node that gets requests, or nil for all nodes.
    package init(
        source: ShardMapSource?,
        tls: ShardKVClient.TLS?,
        token: ShardKVClient.Token?,
        timeouts: CallTimeouts = CallTimeouts(),
        node: String? = nil
    ) {
        self.source = source
        self.tls = tls
        self.token = token
        self.timeouts = timeouts
        self.node = node
    }

    /// Opens a session, runs `body` with it, and closes it. Its client reloads a changed map file meanwhile.
    /// - Parameter configure: changes the client's options.
    package func withSession<Result>(
        _ configure: (inout ShardKVClient.Configuration) -> Void = { _ in },
        _ body: (ClusterSession) async throws(CommandFailure) -> Result
    ) async throws(CommandFailure) -> Result {
        let client = try makeClient(configure)
        let path = if case .file(let path) = source { path } else { "" }
        let session = ClusterSession(client: client, timeouts: timeouts, node: node, shardMapPath: path)
        let following = Task { try? await client.run() }
        let result: Swift.Result<Result, CommandFailure>
        do throws(CommandFailure) {
            if let node {
                var map = try await session.knownMap()
                if map.nodes[node] == nil { map = try await session.shardMap() }
                guard map.nodes[node] != nil else {
                    let names = map.nodeNames.joined(separator: ", ")
                    throw CommandFailure("INVALID_ARGUMENT: the shard map has no node \(node); it has \(names)")
                }
            }
            result = .success(try await body(session))
        } catch {
            let isLost = error.isUnavailable && client.shardMap == nil && source == nil
            let advice = "; start a server, or specify the cluster with --url, SHARDKV_URL or SHARDKV_SHARDMAP"
            result = .failure(isLost ? CommandFailure(error.message + advice) : error)
        }
        following.cancel()
        await client.close()
        return try result.get()
    }

    /// Runs `body` with connections to the nodes.
    /// - Parameters:
    ///   - service: answers in place of the nodes. Its shard map then tells where they are.
    ///   - note: receives the progress of procedures, one line at a time.
    package func withAdmin<Result>(
        _ service: AdminService? = nil,
        note: @escaping (String) -> Void,
        _ body: (Admin) async throws -> Result
    ) async throws(CommandFailure) -> Result {
        let map: ShardMap?
        do throws(RPCError) { map = try await service?.record().map } catch { throw CommandFailure(error.message) }
        return try await withSession {
            if let map { $0.shardMap = .json(Array(map.json().utf8)) }
        } _: { session throws(CommandFailure) in
            let nodes = ConnectedNodes(session: session)
            do { return try await body(Admin(nodes: nodes, service: service, note: note)) } catch {
                throw CommandFailure(wrapping: error)
            }
        }
    }

    /// Runs `body` with connections to the addresses of the URL or of the map file, whichever nodes answer there.
    package func withAddresses<Result>(_ body: (any AddressAccess) async throws -> Result) async throws(CommandFailure)
        -> Result
    {
        var options = ConnectionOptions()
        options.token = token?.secret
        let seeds: [NodeAddress]
        do throws(ShardKVError) {
            options.tls = try tls?.options()
            seeds = Array(try (source ?? .local).gateways.addresses.values)
        } catch { throw CommandFailure(error) }
        let named = seeds.isEmpty ? try makeClient { _ in }.shardMap.map { Array($0.nodes.values) } ?? [] : seeds
        let access = ConnectedAddresses(
            named.sorted { $0.description < $1.description },
            options: options,
            timeouts: timeouts,
            chosenNode: node
        )
        let result: Swift.Result<Result, CommandFailure>
        do { result = .success(try await body(access)) } catch { result = .failure(CommandFailure(wrapping: error)) }
        await access.close()
        return try result.get()
    }

    private func makeClient(
        _ configure: (inout ShardKVClient.Configuration) -> Void
    ) throws(CommandFailure) -> ShardKVClient {
        do throws(ShardKVError) {
            var logger = Logger(label: "shardkv")
            logger.logLevel = .error
            var configuration = ShardKVClient.Configuration(shardMap: source ?? .local)
            configuration.tls = tls
            configuration.token = token
            // A command's first read includes its handshake, and a hedge would only add another.
            configuration.hedging = false
            // A request for one node is not retried, so with a long timeout it also waits longer for a connection.
            let timeout = Int64(min(timeouts.plain / 3, .seconds(5)) / .milliseconds(1))
            let defaults = configuration.connections
            configuration.connections.connectTimeoutMilliseconds = max(defaults.connectTimeoutMilliseconds, timeout)
            configuration.connections.silenceMilliseconds = max(defaults.silenceMilliseconds, timeout)
            // Keep the user's addresses as gateways, which forward requests to nodes that cannot be reached directly,
            // even if `configure` replaces the source of the shard map.
            if let source { configuration.connections.gateways = try source.gateways }
            configure(&configuration)
            return try ShardKVClient(configuration: configuration, logger: logger)
        } catch { throw CommandFailure(error) }
    }
}
