import Glibc
import KVRegistry
import KVSharding
import Logging

/// Finds a starting server's place in its cluster.
extension NodeServer.Configuration {
    /// The port of a node that names none.
    static let defaultPort = 9000
    private static let wildcards = ["0.0.0.0", "::"]

    /// This machine's name.
    package static var hostName: String {
        var name = [UInt8](repeating: 0, count: 256)
        _ = name.withUnsafeMutableBytes { gethostname($0.baseAddress!.assumingMemoryBound(to: CChar.self), 255) }
        return String(decoding: name.prefix { $0 != 0 }, as: UTF8.self)
    }

    /// A server without a file cannot begin a cluster: it waits for `shardkv init`, or for a server with a file.
    func awaitCluster(in registry: any Registry, _ logger: Logger) async throws(RegistryError) -> ClusterRecord {
        var hasTold = false
        while true {
            let record = try await ClusterRecord(reading: registry)
            if shardMapPath != nil || record.map != nil || record.isPlanned { return record }
            if !hasTold {
                logger.notice(
                    "the registry has no cluster yet: waiting for shardkv init --registry \(registry.location) --nodes 3"
                )
            }
            hasTold = true
            try? await Task.sleep(for: .milliseconds(500))
        }
    }

    /// Where others reach the node, and where it listens unless an option says otherwise.
    /// - Parameters:
    ///   - file: the map of this server's file. Where each node has its own, that says where it listens.
    ///   - isOneMachine: the registry is a directory.
    func place(
        in record: ClusterRecord,
        file: ShardMap?,
        isOneMachine: Bool
    ) throws(RegistryError) -> (address: NodeAddress, listen: NodeAddress) {
        let (filed, inForce) = (file?.nodes[node], record.map?.nodes[node])
        guard record.isPlanned else {
            if let address = filed ?? inForce { return (address, address) }
            throw RegistryError(
                .unusable,
                "the shard map has no node \(node), only \((record.map?.nodeNames ?? []).listed): give it a place first, "
                    + "with shardkv shardmap add \(node) --address HOST:PORT"
            )
        }
        let ownHost = isOneMachine ? "127.0.0.1" : Self.hostName
        let listened = security.listenerOfAddress.map {
            NodeAddress(host: Self.wildcards.contains($0.host) ? ownHost : $0.host, port: Int($0.port))
        }
        let named = address.map { NodeAddress(host: $0.host, port: Int($0.port)) } ?? filed
        let address =
            named ?? listened ?? inForce.flatMap { $0.isLocal ? $0 : nil }
            ?? NodeAddress(host: ownHost, port: Self.defaultPort)
        if Self.wildcards.contains(address.host) {
            throw RegistryError(.unusable, "other nodes cannot reach \(address): name this host with --address")
        }
        // No registration may have what would make the planner's map invalid.
        do throws(ShardMapError) {
            _ = try ShardMap(numShards: 1, nodes: [node: address], zones: zone.map { [node: $0] } ?? [:], members: [:])
        } catch { throw RegistryError(.unusable, "correct --node, --zone or --address: \(error.summary)") }
        // A host often resolves its own name to a loopback address.
        let isOwnName = named == nil && !isOneMachine && address.host == ownHost
        return (address, isOwnName ? NodeAddress(host: "0.0.0.0", port: address.port) : address)
    }
}
