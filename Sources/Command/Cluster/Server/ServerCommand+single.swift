import KVAdmin
import KVCluster
import KVDiskLog
import KVRegistries
import KVRegistry
import KVSharding
import KVWire
import ShardKVServer

/// Without --shardmap and --registry, `shardkv server` bootstraps a single-node cluster.
extension ServerCommand {
    private static let singleNodeName = "n1"
    private static let singleNodeShardCount = 16

    var isSingleNode: Bool { shardmap == nil && registry.location == nil }

    /// Bootstraps the single-node cluster, unless the options specify a cluster to join.
    /// - Returns: the options with which the server joins its cluster.
    func withCluster() async throws -> ServerCommand {
        guard isSingleNode else { return self }
        var command = self
        // Use a fixed name, so that the data still belongs to this node if the host is renamed.
        command.node = Self.singleNodeName
        if let dataDir {
            _ = try FileDisk(path: dataDir, creates: true)
            command.registry.location = "\(dataDir)/registry"
        } else {
            var port = "default"
            if case .at(let address)? = security.listen { port = "\(address.port)" }
            command.registry.location = "\(try RegistryLocation().root)/single-\(port)"
        }
        try await StoredPolicy(command.registry.opened()).replace {
            $0.policy ?? ClusterPolicy(nodeCount: 1, shardCount: Self.singleNodeShardCount, replicas: 1)
        }
        let kept = dataDir == nil ? "; without --data-dir its data is lost when it exits" : ""
        LogQueue.standardError.write("This server is a cluster of one node\(kept).\n")
        return command
    }
}
