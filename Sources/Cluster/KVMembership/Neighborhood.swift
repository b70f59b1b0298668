import KVCluster
import KVSharding

/// What the timers need to know of the shard map and the views. It is computed when those change, so that a tick need
/// not visit every shard.
struct Neighborhood: Sendable {
    /// The nodes that are a current or former replica of any shard.
    var nodesInViews: Set<String> = []
    /// The nodes that share a shard with this one: in the map, or as its current or former replicas.
    var partners: Set<String> = []
    /// The partners in shards that take writes with a single member.
    private(set) var dispensablePartners: Set<String> = []
    /// The shards that this node leads although the map prefers another primary.
    private(set) var borrowedShards: [Int] = []

    init() {}

    init(_ replicas: [Replica], _ roster: Roster) {
        for replica in replicas {
            let owners = roster.owners(of: replica.shard)
            let listed = replica.view.map { $0.replicas.map(\.node) + $0.former.map(\.replica.node) } ?? []
            nodesInViews.formUnion(listed)
            guard owners.contains(roster.node) || listed.contains(roster.node) else { continue }
            partners.formUnion(owners + listed)
            if replica.view?.minMembers == 1 { dispensablePartners.formUnion(listed) }
            if replica.isFirstMember, owners.first != roster.node { borrowedShards.append(replica.shard) }
        }
        partners.remove(roster.node)
    }
}
