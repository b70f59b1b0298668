import KVDiskLog
import KVRegistry
import KVSharding
import KVWire
import ShardKVServer

/// `shardkv server` without a shard map and a registry: a planned cluster of one node.
extension ServerCommand {
    private static let singleNodeName = "n1"
    private static let singleNodeShardCount = 16

    var isSingleNode: Bool { shardmap == nil && registry.location == nil }

    /// Makes that cluster, unless the options name another one.
    /// - Returns: the options with which the server joins its cluster.
    func withCluster() async throws -> ServerCommand {
        guard isSingleNode else { return self }
        var command = self
        // The host's name may change, and the data must still be this node's.
        command.node = Self.singleNodeName
        if let dataDir {
            _ = try FileDisk(path: dataDir, creates: true)
            command.registry.location = "\(dataDir)/registry"
        } else {
            var port = "default"
            if case .at(let address)? = security.listen { port = "\(address.port)" }
            command.registry.location = "\(try RegistryLocation().root)/single-\(port)"
        }
        try await OperatedCluster(command.registry).changePolicy {
            $0.policy ?? ClusterPolicy(nodeCount: 1, shardCount: Self.singleNodeShardCount, replicas: 1)
        }
        let kept = dataDir == nil ? "; without --data-dir its data ends with it" : ""
        LogQueue.standardError.write("This server is a cluster of one node\(kept).\n")
        return command
    }
}
