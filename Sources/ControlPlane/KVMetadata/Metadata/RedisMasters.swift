package import KVShardMap

/// One node's opinion of which nodes Redis Cluster clients should use. A *master* only receives the commands of its
/// hash slots, and need not hold their keys. So a wrong opinion endangers no data.
package struct RedisMasters: Sendable {
    /// A node with a Cluster port.
    package struct Node: Sendable, Hashable {
        package let name: String
        package let clusterAddress: NodeAddress
        package let ordinaryAddress: NodeAddress
        /// Whether it runs, and is not shutting down.
        package let isServing: Bool

        package init(name: String, clusterAddress: NodeAddress, ordinaryAddress: NodeAddress, isServing: Bool) {
            self.name = name
            self.clusterAddress = clusterAddress
            self.ordinaryAddress = ordinaryAddress
            self.isServing = isServing
        }
    }

    /// The node whose opinion this is, or nil if it has no Cluster port.
    package let own: Node?
    /// The nodes of the shard map that have a Cluster port and are not being removed, sorted by name.
    package let nodes: [Node]
    /// Those of them that serve.
    package let masters: [Node]
    /// Whether all masters have reported the same opinion, so that none of them would send a redirected client back.
    package var isAgreed = false
    /// Whether this node has lost most others, and cannot serve.
    package var isCutOff = false

    package init(own: Node? = nil, nodes: [Node] = []) {
        self.own = own
        self.nodes = nodes
        masters = nodes.filter(\.isServing)
    }

    /// Whether there is a Cluster port to tell clients of.
    package var isAnnounced: Bool { !masters.isEmpty }

    /// Whether this node is the master of some slots.
    package var hasSlots: Bool { isAnnounced && own?.isServing == true }
}
