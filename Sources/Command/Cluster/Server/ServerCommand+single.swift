import KVDiskLog
import ShardKVServer

/// Without --shardmap and --registry, `shardkv server` bootstraps a single-node cluster.
extension ServerCommand {
    private static let singleNodeName = "n1"

    var isSingleNode: Bool { shardmap == nil && registry.location == nil }

    /// Returns the options with the single node's name and registry, unless they specify a cluster to join.
    func withCluster() throws -> ServerCommand {
        guard isSingleNode else { return self }
        var command = self
        // Use a fixed name, so that the data still belongs to this node if the host is renamed.
        command.node = Self.singleNodeName
        if let dataDir {
            _ = try FileDisk(path: dataDir, creates: true)
            command.registry.location = "\(dataDir)/registry"
        }
        let kept = dataDir == nil ? "; without --data-dir its data is lost when it exits" : ""
        LogQueue.standardError.write("This server is a cluster of one node\(kept).\n")
        return command
    }
}
