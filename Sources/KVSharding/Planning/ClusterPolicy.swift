internal import KVCore

/// What a planned cluster should look like: the registry's key `policy`.
package struct ClusterPolicy: Sendable, Hashable {
    package static let key = "policy"
    package static let defaultReplicas = 3
    package static let defaultShardCount = 256

    /// False = the cluster follows map files again. The registry cannot remove a key.
    package var isPlanned = true
    /// The first map waits for so many nodes.
    package var nodeCount: Int
    package var shardCount: Int
    package var replicas: Int
    /// The map's `minMembers`; nil = its default.
    package var minMembers: Int?
    /// How long a node is silent before others get its shards.
    package var replaceAfterMilliseconds: UInt64 = 300_000
    /// No replica moves before this time of the wall clock, since 1970.
    package var pausedUntilMilliseconds: UInt64 = 0
    /// The nodes that are to have no shards.
    package var removed: Set<String> = []

    /// How long a node that has returned must answer before it gets replicas, and before its absence is forgotten.
    package var steadyAfterMilliseconds: UInt64 { min(60_000, replaceAfterMilliseconds / 5) }

    package init(nodeCount: Int, shardCount: Int, replicas: Int) {
        self.nodeCount = nodeCount
        self.shardCount = shardCount
        self.replicas = replicas
    }

    /// The policy that keeps what a map has.
    package init(keeping map: ShardMap) {
        let replicas = map.shards.map { map.members(of: $0).count }.max() ?? 1
        self.init(nodeCount: max(1, map.nodes.count), shardCount: map.numShards, replicas: max(1, replicas))
        minMembers = map.minMembers
    }

    package var json: [UInt8] {
        var text = "{\"mode\": \"\(isPlanned ? "planned" : "file")\", \"nodes\": \(nodeCount), "
        text += "\"numShards\": \(shardCount), \"replicas\": \(replicas), "
        if let minMembers { text += "\"minMembers\": \(minMembers), " }
        text += "\"replaceAfterMs\": \(replaceAfterMilliseconds), \"pausedUntil\": \(pausedUntilMilliseconds), "
        text += "\"removed\": [\(removed.sorted().map(JSONText.quoted).joined(separator: ", "))]}"
        return Array(text.utf8)
    }

    /// Nil for what is no policy.
    package init?(json: [UInt8]) {
        guard let document = RegistryDocument(json), let mode = document.string("mode"),
            let nodes = document.number("nodes"), let shards = document.number("numShards"),
            let replicas = document.number("replicas"), let wait = document.number("replaceAfterMs"),
            (1...UInt64(ShardMap.maxShards)).contains(shards), (1...255).contains(replicas),
            (1...255).contains(document.number("minMembers") ?? 1)
        else { return nil }
        self.init(nodeCount: Int(clamping: nodes), shardCount: Int(shards), replicas: Int(replicas))
        isPlanned = mode == "planned"
        minMembers = document.number("minMembers").map { Int($0) }
        replaceAfterMilliseconds = wait
        pausedUntilMilliseconds = document.number("pausedUntil") ?? 0
        removed = Set(document.strings("removed"))
    }
}
