import KVMetadata
import KVShardMap
import KVWire

/// Answers "may this node stop now?", for `shardkv node may-stop` and the admin path `/may-stop`.
///
/// Each of the node's shards must keep enough replicas to accept writes. A shard that is configured with too few
/// replicas for that refuses writes during any stop. For such a shard it is enough that all its other replicas are in
/// sync or, if it has no others, that this node's disk works.
package struct StopVerdict: Sendable {
    private let node: String
    /// Why the node should keep running, or empty if it may stop.
    package let objections: [String]

    package init(node: String, in cluster: ClusterStatus) {
        self.node = node
        objections =
            Self.objectionsOfShards(to: node, cluster) + Self.objectionsOfRegistry(to: node, cluster)
            + Self.objectionsOfConnections(to: node, cluster)
    }

    package var mayStop: Bool { objections.isEmpty }

    /// The verdict and its reasons, on one line.
    package var text: String {
        mayStop ? "\(node) may stop\n" : "\(node) must not stop now: \(objections.joined(separator: "; "))\n"
    }

    private static func objectionsOfShards(to node: String, _ cluster: ClusterStatus) -> [String] {
        let map = cluster.map
        let views = cluster.newestViews
        let reliable = cluster.reliableMembers
        var short = [Int]()
        var last = [Int]()
        var missing = Set<String>()
        for shard in map.shards {
            let owners = map.members(of: shard)
            let members = views[shard]?.members.map(\.node) ?? []
            guard owners.contains(node) || members.contains(node) else { continue }
            let others = reliable[shard, default: []].filter { $0 != node }
            let wanted = owners.filter { $0 != node }
            if others.count < min(wanted.count, map.minMembers(of: shard)) {
                short.append(shard)
                missing.formUnion(wanted.filter { !others.contains($0) })
            } else if others.isEmpty {
                last.append(shard)
            }
        }
        var objections: [String] = []
        if !short.isEmpty {
            let nodes = missing.sorted(by: NaturalOrder.precedes).listed
            objections.append(
                "\(short.listedShards) would have too few in-sync replicas, because \(nodes) cannot take over yet"
            )
        }
        if !last.isEmpty, !hasWorkingDisk(node, cluster) {
            objections.append("\(last.listedShards) would lose the only copy, which is in memory")
        }
        return objections
    }

    private static func hasWorkingDisk(_ node: String, _ cluster: ClusterStatus) -> Bool {
        guard let status = cluster.statuses.first(where: { $0.node == node }) else {
            // The node gave no status, but all nodes have disks or none has.
            return cluster.settings?.durability ?? .memory != .memory
        }
        return status.hasDisk && !status.reports(.diskFails)
    }

    /// Objects if new connections fail between two other nodes. The loss of their open ones would then be a second
    /// failure, and the stopped node might not reach them again. A node at which all those failures meet may stop.
    private static func objectionsOfConnections(to node: String, _ cluster: ClusterStatus) -> [String] {
        let links = cluster.statuses.flatMap(\.problems)
            .filter { $0.kind == Problem.Kind.cannotConnect.rawValue && !$0.nodes.contains(node) }
        return links.first.map { ["new connections fail between \($0.nodes.listed)"] } ?? []
    }

    /// Objects if the registry fails at another node. The other replicas could then not record that the stopped node
    /// has left, and its shards would take no writes.
    private static func objectionsOfRegistry(to node: String, _ cluster: ClusterStatus) -> [String] {
        let failing = cluster.statuses.filter { $0.reports(.registryFails) }.map(\.node)
        return failing.contains { $0 != node } ? ["the registry is unavailable at \(failing.listed)"] : []
    }
}
