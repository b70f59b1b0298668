package import KVShardMap

/// The goals for a cluster whose shards the planner places. They are stored under the registry key `policy`.
package struct ClusterPolicy: Sendable, Hashable {
    package static let key = "policy"
    package static let defaultReplicas = 3
    package static let defaultShardCount = 256
    /// The most shards of a new cluster. Its map is one value of etcd, which takes 1.5 MiB in a request: enough for
    /// five replicas of each shard on nodes whose names have 63 characters.
    package static let maxNewShards = 4096

    /// False if the cluster has switched back to map files. A flag is needed because the registry cannot delete a key.
    package var isPlanned = true
    /// The number of nodes that must register before the planner writes the first shard map.
    package var nodeCount: Int
    package var shardCount: Int
    package var replicas: Int
    /// The number of in-sync replicas that a shard needs to accept writes, or nil for the shard map's default.
    package var minMembers: Int?
    /// How long a node may be unresponsive before the planner gives its shards to other nodes.
    package var replaceAfterMilliseconds: UInt64 = 300_000
    /// No replica moves before this wall-clock time, in milliseconds since 1970.
    package var pausedUntilMilliseconds: UInt64 = 0
    /// The nodes that an operator has removed. The planner moves all shards off them. The policy lists them,
    /// because a changed registration would be a new incarnation.
    package var removed: Set<String> = []
    package var unknownFields = UnknownFields()

    /// How long a node must stay responsive after an absence before it gets replicas again and the absence is
    /// forgotten.
    package var steadyAfterMilliseconds: UInt64 { min(60_000, replaceAfterMilliseconds / 5) }

    package init(nodeCount: Int, shardCount: Int, replicas: Int) {
        self.nodeCount = nodeCount
        self.shardCount = shardCount
        self.replicas = replicas
    }

    /// Creates a policy with the node, shard and replica counts of an existing map.
    package init(keeping map: ShardMap) {
        let replicas = map.shards.map { map.members(of: $0).count }.max() ?? 1
        self.init(nodeCount: max(1, map.nodes.count), shardCount: map.numShards, replicas: max(1, replicas))
        minMembers = map.minMembers
    }
}

extension ClusterPolicy: RegistryValue {
    package init(fields: inout RegistryFieldDecoder) throws(RegistryValueError) {
        isPlanned = try fields.take("planned")
        nodeCount = try fields.take("nodes")
        shardCount = try fields.take("numShards")
        replicas = try fields.take("replicas")
        minMembers = try fields.takeIfPresent("minMembers")
        replaceAfterMilliseconds = try fields.take("replaceAfterMs")
        pausedUntilMilliseconds = try fields.take("pausedUntilMs")
        removed = Set(try fields.take("removed") as [String])
        guard (1...ShardMap.maxShards).contains(shardCount), (1...255).contains(replicas),
            (1...255).contains(minMembers ?? 1)
        else { throw RegistryValueError("\"numShards\", \"replicas\" or \"minMembers\" is out of range") }
    }

    package func write(to fields: inout RegistryFieldEncoder) {
        fields.put("planned", isPlanned)
        fields.put("nodes", nodeCount)
        fields.put("numShards", shardCount)
        fields.put("replicas", replicas)
        fields.put("minMembers", minMembers)
        fields.put("replaceAfterMs", replaceAfterMilliseconds)
        fields.put("pausedUntilMs", pausedUntilMilliseconds)
        fields.put("removed", removed.sorted())
    }
}
