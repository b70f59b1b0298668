import KVClient
import KVCore
import KVGRPC
import KVRegistry
import KVService
import KVSharding
import KVServer
import KVTransport
import Logging
import ShardKV

/// The node's gRPC port, and the client that takes to other nodes what this one can't answer.
///
/// The client connects as the node itself does, by proofs of membership, which allow everything. So the port judges
/// each call by its caller's rights before it comes to the client, which makes no requests but those of `kv.Kv`.
struct GRPCPort: Sendable {
    private let server: GRPCServer
    private let client: ShardKVClient

    /// Listens from now on.
    /// - Parameters:
    ///   - map: the one in force.
    ///   - connections: as the node connects to others.
    init(
        _ listen: ListenAddress,
        _ node: Node,
        _ map: ShardMap,
        _ connections: ConnectionOptions,
        _ server: NodeServer.Configuration,
        _ logger: Logger
    ) throws(RegistryError) {
        var clientConfiguration = ShardKVClient.Configuration(shardMap: .json(Array(map.json().utf8)))
        var connections = connections
        // Requests stay in this queue when their callers have left.
        connections.maxQueuedBytes = max(server.maxConnectionBytes, 2 * node.limits.maxPayloadBytes)
        clientConfiguration.connections = connections
        do throws(ShardKVError) {
            client = try ShardKVClient(configuration: clientConfiguration, logger: logger)
        } catch { throw RegistryError(.unusable, "\(node.name) cannot be a client of its cluster: \(error)") }
        var configuration = GRPCServer.Configuration(
            listener: server.security.bestListener(at: listen),
            maxPayloadBytes: node.limits.maxPayloadBytes
        )
        configuration.threadCount = server.threadCount
        configuration.maxConnections = min(configuration.maxConnections, server.maxConnections)
        configuration.budgetBytes = server.maxConnectionBytes
        configuration.leastBytesPerSecond = server.leastBytesPerSecond
        let rules = server.security.rules?.rules
        self.server = GRPCServer(configuration: configuration, router: ClusterRouter(client), logger: logger) {
            answers in
            let handler = node.makeHandler(answers: answers)
            return (handler, rules.map { TokenGuard(handler, rules: $0) })
        }
        do throws(ServerError) {
            let bound = try self.server.start()
            logger.info("serving gRPC on \(bound)")
        } catch {
            let advice = error.cause == .notPermitted ? ": \(server.security.advice)" : ""
            throw RegistryError(.unusable, "\(node.name) cannot listen for gRPC: \(error)\(advice)")
        }
    }

    /// The client goes by the map that the node has, if it is a newer one.
    func follow(_ node: Node) {
        // In this order: a map that comes in between is followed again by its own epoch.
        let epoch = node.mapEpoch
        guard epoch > client.cluster.mapEpoch ?? 0, let map = node.map else { return }
        client.cluster.follow(map, epoch: epoch)
    }

    /// Health checks say from now on that the node wants no calls.
    func stopServing() { server.stopServing() }

    /// Sends clients away; what they have asked is answered until `shutDown`.
    func beginDraining() { server.beginDraining() }

    func shutDown() async {
        server.shutDown()
        await client.close()
    }
}
