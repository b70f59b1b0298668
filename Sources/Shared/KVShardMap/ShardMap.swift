import KVCore

/// The assignment of shards to nodes. Every value is valid, because maps are built through `ShardMapReader`, which
/// checks the rules of docs/reference/shard-map.md and reports all violations.
///
/// Shards are numbered 1…`numShards`. A shard may have no nodes, and a node may have no shards.
package struct ShardMap: Sendable, Equatable {
    package static let maxShards = 1 << 20
    /// The most shards of a new cluster. With more, a node stalls for longer than its peers wait.
    package static let maxNewShards = 16_384

    /// The version number that the map file declares, if any. A newer map has a greater epoch.
    package let epoch: UInt64?
    package let numShards: Int
    /// Whether a key that contains a `{tag}` is routed by that tag alone.
    package let hashTags: Bool
    /// The number of in-sync replicas that a shard needs to accept writes, or nil for the default of `minMembers(of:)`.
    package let minMembers: Int?
    package let nodes: [String: NodeAddress]
    /// The zone of each node that declares one, by node name.
    package let zones: [String: String]
    /// The shards that the file omits. Like shards with an empty list, they have no nodes.
    package let unnamedShards: [Int]
    private let membersByShard: [[String]]

    /// Creates a map without validation. Only `ShardMapReader`, which has checked the rules, should need it.
    init(
        checkedEpoch epoch: UInt64?,
        numShards: Int,
        hashTags: Bool,
        minMembers: Int?,
        nodes: [String: NodeAddress],
        zones: [String: String],
        membersByShard: [[String]],
        unnamedShards: [Int]
    ) {
        self.epoch = epoch
        self.numShards = numShards
        self.hashTags = hashTags
        self.minMembers = minMembers
        self.nodes = nodes
        self.zones = zones
        self.membersByShard = membersByShard
        self.unnamedShards = unnamedShards
    }

    /// The names of the nodes that host a shard, in the file's order. The list may be empty.
    package func members(of shard: Int) -> [String] {
        membersByShard[shard - 1]
    }

    /// Returns the node's declared zone, or else its host. Returns nil for a node that is not in the map.
    package func zone(of node: String) -> String? { zones[node] ?? nodes[node]?.host }

    /// Returns how many in-sync replicas a shard needs to accept writes: at least one, and at most its number of nodes.
    package func minMembers(of shard: Int) -> Int {
        let replicaCount = members(of: shard).count
        let defaultMinimum = replicaCount >= 3 ? 2 : 1
        let requestedMinimum = minMembers ?? defaultMinimum
        return max(1, min(replicaCount, requestedMinimum))
    }

    /// The shards that a node hosts, in ascending order. The list is empty for a node that is not in the map.
    package func shards(of node: String) -> [Int] {
        guard nodes[node] != nil else { return [] }
        return shards.filter { members(of: $0).contains(node) }
    }

    package var shards: ClosedRange<Int> { 1...numShards }

    /// The names of all nodes in natural order, in which `n2` precedes `n10`.
    package var nodeNames: [String] { nodes.keys.sorted(by: NaturalOrder.precedes) }

    package static func == (one: ShardMap, other: ShardMap) -> Bool {
        one.epoch == other.epoch && one.hasSameContent(as: other)
    }

    /// Whether both maps are equal, ignoring their epochs.
    package func hasSameContent(as other: ShardMap) -> Bool {
        nodes == other.nodes && zones == other.zones && hasSamePlacement(as: other)
    }

    /// Whether both maps give every shard the same nodes and the same `minMembers`, ignoring addresses and zones.
    package func hasSamePlacement(as other: ShardMap) -> Bool {
        routing == other.routing && Set(nodes.keys) == Set(other.nodes.keys)
            && membersByShard == other.membersByShard && minMembers == other.minMembers
    }

    package var routing: KeyRouting { KeyRouting(shardCount: numShards, hashTags: hashTags) }

    /// Returns the shard that stores the keys with the given hash.
    @inlinable
    package func shard(of hash: UInt32) -> Int {
        Int(hash % UInt32(truncatingIfNeeded: numShards)) + 1
    }

    @inlinable
    package func shard(ofKey key: UnsafeRawBufferPointer) -> Int {
        routing.shard(of: key)
    }

    @inlinable
    package func shard(ofKey key: [UInt8]) -> Int {
        key.withUnsafeBytes { shard(ofKey: $0) }
    }
}
