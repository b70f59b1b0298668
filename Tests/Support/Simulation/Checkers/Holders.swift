internal import KVMetadata
internal import KVNode
internal import KVShardMap
internal import SimulatedDisk

/// Follows which machines have the acknowledged writes of one shard: its members, and its earlier ones until they may
/// erase their copies.
struct Holders {
    /// A copy that still exists.
    struct Copy {
        var node: String
        /// It has the writes that were acknowledged before this instant.
        var until: UInt64
        /// Its process lives, or has closed its log. Otherwise it is a disk, which has only what was flushed.
        var isComplete: Bool
        /// It has begun to catch up since it was a member.
        var mayBeInconsistent: Bool
    }

    private struct Holder {
        let process: UInt64
        let disk: SimulatedDisk?
    }

    private var holders: [String: Holder] = [:]
    /// When each node was last a member; `.max` = it is one.
    private(set) var lastMemberships: [String: UInt64] = [:]
    /// The nodes that have been joining since they were last members.
    private var catchingUp: Set<String> = []
    /// The same for volumes, which a node may be without for a while.
    private var catchingUpVolumes: [SimulatedDisk] = []
    /// The nodes from which a map has taken the shard. A node may act on that map after the next one is in force.
    private var released: Set<String> = []
    /// The processes whose copies an operator has declared lost. A view may still name them as members.
    private var givenUp: Set<UInt64> = []
    /// The ended processes that only a rebuild has made members, by assuming the worst. They gain no write by it.
    private var presumedMembers: Set<UInt64> = []

    /// An operator has declared the node's copy lost.
    /// - Parameter isByName: the operator has chosen this copy. Otherwise a rebuild has, and the copy counts again if
    ///   the next view names it.
    mutating func giveUp(_ node: String, isByName: Bool) {
        if let holder = holders.removeValue(forKey: node), isByName { givenUp.insert(holder.process) }
    }

    mutating func noteRebuild(_ view: ShardView, after newest: ShardView, in cluster: SimulatedCluster) {
        let added = Set(view.members.map(\.process)).subtracting(newest.members.map(\.process))
        presumedMembers.formUnion(added.filter { cluster.living($0) == nil })
    }

    /// - Parameter isOpen: the view's replication log has begun. Until then its member has only what it had before.
    mutating func note(_ view: ShardView, of shard: Int, isOpen: Bool, in cluster: SimulatedCluster) {
        let (now, wanted) = (cluster.instant(), cluster.map?.members(of: shard) ?? [])
        released.formUnion(Set(view.replicas.map(\.node)).subtracting(wanted))
        catchingUp.formUnion(view.joining.map(\.node))
        catchingUpVolumes += view.joining.compactMap { cluster.volumes[$0.process] }
        lastMemberships = lastMemberships.mapValues { min($0, now) }
        holders = holders.filter { name, holder in
            if view.member(name) != nil { return true }
            // R15: a node erases its copy when the map's nodes are complete, and when its memory does not suffice.
            let isUnwanted = !wanted.contains(name) || released.contains(name)
            let isSuperfluous = isUnwanted && !view.formerNodes.contains(name)
            // A process without a disk that leaves in order to end gives up its copy.
            let isListed = view.replica(name) != nil || view.formerNodes.contains(name)
            let hasLeft = holder.disk == nil && !isListed && cluster.processes[name]?.isEnding == true
            return !isSuperfluous && !hasLeft && cluster.memoryLimits[name] == nil
        }
        // A member that still runs may acknowledge more writes, so its copy counts again.
        givenUp = givenUp.filter { cluster.living($0) == nil }
        for member in view.members where isOpen && !givenUp.contains(member.process) {
            holders[member.node] = Holder(process: member.process, disk: cluster.volumes[member.process])
            if presumedMembers.contains(member.process) { continue }
            lastMemberships[member.node] = .max
            catchingUp.remove(member.node)
            catchingUpVolumes.removeAll { $0 === cluster.volumes[member.process] }
        }
    }

    /// A node erases the copy of a shard that neither its map nor the view gives to it.
    mutating func note(wanted: [String], _ view: ShardView) {
        let listed = view.replicas.map(\.node) + view.formerNodes
        holders = holders.filter { wanted.contains($0.key) || listed.contains($0.key) }
        released.formUnion(Set(listed).subtracting(wanted))
    }

    /// Whether the copy that the node has now has begun to catch up since it was a member's.
    func isCatchingUp(_ node: String, in cluster: SimulatedCluster) -> Bool {
        catchingUp.contains(node) || catchingUpVolumes.contains { $0 === cluster.disks[node] }
    }

    /// A volume that is not mounted counts, because the shard can wait for it.
    func copies(in cluster: SimulatedCluster) -> [Copy] {
        holders.sorted { $0.key < $1.key }.compactMap { name, holder in
            let hasMemory = cluster.processes[name]?.number == holder.process
            let isThere = holder.disk === cluster.disks[name] || holder.disk === cluster.unmounted[name]
            let hasDisk = isThere && holder.disk?.hasFlippedBits == false
            guard hasMemory || hasDisk else { return nil }
            return Copy(
                node: name,
                until: min(lastMemberships[name] ?? 0, cluster.instant()),
                isComplete: hasMemory || cluster.closedLogs.contains(holder.process),
                mayBeInconsistent: catchingUp.contains(name)
            )
        }
    }
}
