import KVCore
import KVSharding

/// What becomes of the records that a node keeps without a replica (R15, R16).
extension ReplicationCoordinator {
    /// Sets a kept copy aside, or erases it, if the shard's view allows that.
    mutating func settleCopy(_ shard: Int) {
        let replica = replicas[shard - 1]
        guard incarnation > 0, let copy = replica.copy, !copy.isBeingSetAside, let view = replica.view, let map,
            view.recovering.isEmpty
        else { return }
        if !view.members.isEmpty, isLost(view, replica) {
            // A recovery may need the copy. But one that this node leads erases what it does not merge.
            guard knowsMore(copy, than: view), case .change(let next) = decide(replica),
                !next.recovering.contains(where: { $0.node == node })
            else { return }
        }
        // The copy may still be the last complete one.
        if replica.joined == 0, let earlier = view.member(node), isOnDisk(earlier) { return }
        if knowsMore(copy, than: view) {
            change(shard) { $0.copy?.isBeingSetAside = true }
            let name = AsideName(shard: shard, view: view.gap?.view ?? view.number, incarnation: incarnation)
            return actions.append(.setAside(name))
        }
        let isNeeded = map.members(of: shard).contains(node) || view.former.contains { $0.replica.node == node }
        if !isNeeded || replica.joined > 0 || copy.isInTheWay { eraseCopy(shard) }
    }

    mutating func eraseCopy(_ shard: Int) {
        actions.append(.eraseCopy(shard))
        change(shard) { $0.copy = nil }
        mark(shard)
    }

    /// R16: the shard has gone on without records of this copy, or the registry has lost the views that filled it.
    func knowsMore(_ copy: CopyOrigin, than view: ShardView) -> Bool {
        if ablations.contains(.setAside) { return false }
        if copy.isAhead || copy.newestView > view.number { return true }
        guard let gap = view.gap, copy.streamStart < gap.view else { return false }
        let own = [incarnation] + (registrations[node]?.node.disk?.incarnations ?? [])
        return !gap.merged.contains(where: own.contains)
    }

    /// The replicas that keep their records outside of the view `next`.
    func former(after view: ShardView, in next: ShardView, _ replica: Replica) -> [ShardView.Former] {
        if isComplete(next, of: replica.shard) { return [] }
        var former = view.former
        for old in view.replicas where !next.replicas.contains(old) {
            let wasComplete = view.members.contains(old) && view.recovering.isEmpty
            if !wasComplete, former.contains(where: { $0.replica.node == old.node && hasCopy($0.replica) }) { continue }
            former.removeAll { $0.replica.node == old.node }
            former.append(
                .init(replica: old, leftIn: wasComplete ? next.number : 0, wallMilliseconds: wall.milliseconds)
            )
        }
        return former.filter { former in
            let old = former.replica
            let hasEnded = isOver(old) || old.node == node && isLeaving
            let isMember = next.member(old.node) != nil && next.recovering.isEmpty
            return (old.hasDisk || !hasEnded) && !isMember && !replica.givenUp.contains(old.node)
        }
    }

    /// All nodes that the map wants have all records, so no other copy is needed.
    func isComplete(_ view: ShardView, of shard: Int) -> Bool {
        view.recovering.isEmpty && map?.members(of: shard).allSatisfy { view.member($0) != nil } == true
    }

    /// As far as this node knows, the records of an earlier replica are still in its memory or on its disk.
    func hasCopy(_ replica: ShardView.Replica) -> Bool { !isOver(replica) || isOnDisk(replica) }

    /// Some shard counts on what this node's disk held at its start.
    var isDiskAwaited: Bool {
        incarnation == 0
            || replicas.contains { replica in
                guard let view = replica.view else { return false }
                return view.recovering.contains { $0.node == node }
                    || view.member(node).map { $0.incarnation < incarnation } == true
            }
    }
}
