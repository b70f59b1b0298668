import KVMetadata
import KVShardMap

/// What the timers need to know of the shard map and the views. It is computed when those change, so that a tick need
/// not visit every shard.
struct TopologySummary: Sendable {
    /// The nodes that are a current or former replica of any shard.
    var nodesInViews: Set<String> = []
    /// The nodes that share a shard with this one: in the map, or as its current or former replicas.
    var partners: Set<String> = []
    /// The partners in shards that take writes with a single member.
    private var dispensablePartners: Set<String> = []
    /// The shards that this node leads although the map prefers another primary.
    private(set) var borrowedShards: [Int] = []
    /// The nodes that keep records of a shard without being its member: they join it, or a recovery may need them.
    private(set) var nodesInRepair: Set<String> = []

    init() {}

    init(_ replicas: [Replica], _ roster: Roster) {
        for replica in replicas {
            let owners = roster.owners(of: replica.shard)
            let listed = replica.view.map { $0.replicas.map(\.node) + $0.former.map(\.replica.node) } ?? []
            nodesInViews.formUnion(listed)
            if let view = replica.view {
                let keepers = view.joining.map(\.node) + view.spares.map(\.replica.node)
                nodesInRepair.formUnion(keepers.filter { view.member($0) == nil })
            }
            guard owners.contains(roster.node) || listed.contains(roster.node) else { continue }
            partners.formUnion(owners + listed)
            let minMembers = replica.view?.minMembers ?? roster.map?.minMembers(of: replica.shard)
            if minMembers == 1 { dispensablePartners.formUnion(owners + listed) }
            if replica.isFirstMember, owners.first != roster.node { borrowedShards.append(replica.shard) }
        }
        partners.remove(roster.node)
    }

    /// Whether the node is a partner, and this node could write alone in none of the shards that they share.
    func sharesOnlyQuorums(with node: String) -> Bool { partners.contains(node) && !dispensablePartners.contains(node) }
}
