import KVCore
import KVSharding

/// The next view of a shard whose members have all lost their memory (R10).
extension ReplicationCoordinator {
    /// Silence, or a refused connection, never means that memory was lost; nor does the end of a process that has a
    /// disk. A view that recovers serves nobody, and is also lost with a source.
    func isLost(_ view: ShardView, _ replica: Replica) -> Bool {
        view.members.allSatisfy { hasLostMemory($0, replica) }
            || unmerged(view, replica).contains { isGone($0, replica) }
    }

    /// The sources of a recovery whose copies this node still has to merge.
    func unmerged(_ view: ShardView, _ replica: Replica) -> [ShardView.Replica] {
        guard isPrimary(replica) else { return [] }
        return view.recovering.filter { $0.node != node && !replica.gathered.contains($0.node) }
    }

    /// The process that a recovery chose as a source will not answer. Its successor may have another disk, or none, so
    /// the recovery begins again.
    private func isGone(_ source: ShardView.Replica, _ replica: Replica) -> Bool {
        registrations[source.node]?.node.process != source.process || !hasCopy(source)
            || replica.givenUp.contains(source.node)
    }

    /// Whether the recovery of this view has chosen this process as a source.
    func isSource(of shard: Int, in number: UInt64) -> Bool {
        guard let view = replicas[shard - 1].view, view.number == number else { return false }
        return view.recovering.contains { $0.process == process } || ablations.contains(.sourceProcess)
    }

    func hasLostMemory(_ member: ShardView.Replica, _ replica: Replica) -> Bool {
        registrations[member.node]?.incarnation ?? 0 > member.incarnation
            || ended.contains(member.process) && !hasDisk(member.node) || replica.givenUp.contains(member.node)
    }

    func hasDisk(_ name: String) -> Bool { registrations[name]?.node.disk != nil }

    /// Its records are on a disk. Once its node is back, it is known whether they still are.
    func isOnDisk(_ replica: ShardView.Replica) -> Bool {
        guard let registration = registrations[replica.node], let disk = registration.node.disk else { return false }
        return registration.incarnation <= replica.incarnation || disk.incarnations.contains(replica.incarnation)
            || ablations.contains(.diskIncarnation)
    }

    mutating func noteRecoverable(_ shard: Int) {
        let replica = replicas[shard - 1]
        let mayGoOn = replica.view.map { isRecoverable($0, replica) } ?? false
        replicas[shard - 1].recoverableAt = mayGoOn ? replica.recoverableAt ?? now : nil
    }

    private func isRecoverable(_ view: ShardView, _ replica: Replica) -> Bool {
        isLost(view, replica) && awaitedCopies(of: view, replica).isEmpty
            && awaitedMissingDisks(of: view, replica).isEmpty
    }

    func decideAfterLoss(_ view: ShardView, _ replica: Replica, _ wanted: [String]) -> Decision {
        guard wanted.contains(node) || isPrimary(replica), let registration = registrations[node] else { return .stay }
        guard isRecoverable(view, replica), replica.copy?.isBeingSetAside != true else { return .wait }
        var sources = completeDisks(of: view, replica)
        if sources.isEmpty { sources = olderCopies(of: view, replica) }
        let copies = sources.map(\.node).sorted()
        // R14: a disk may still have records that were erased. So one node begins, and first cleans its disk.
        if sources.isEmpty, wanted.contains(where: hasDisk), !ablations.contains(.cleanBegin) {
            sources = [self.replica(of: node, registration, joined: 0)]
        }
        for index in sources.indices { sources[index].process = registrations[sources[index].node]?.node.process ?? 0 }
        var next = emptyView(after: view, wanted)
        if !sources.isEmpty {
            // The node with the best copy has the least to fetch.
            let newest = newestCopy(among: sources, of: view).map { [$0.replica.node] } ?? []
            let best = (newest + wanted).first { name in wanted.contains(name) && sources.contains { $0.node == name } }
            if let best, best != node, now < (replica.recoverableAt ?? now) + 2 * times.lease { return .wait }
            // New versions must be above those of the copy, also if the registry has lost views.
            let number = max(view.number, replica.copy?.newestView ?? 0) + 1
            next = ShardView(
                number: number,
                members: [self.replica(of: node, registration, joined: number)],
                recovering: sources,
                began: sources.contains(where: \.isOutdated) ? number : view.began,
                memorySince: number
            )
        }
        let hasLoss = next.began == next.number
        next.loss = hasLoss ? loss(of: view, copies: copies) : view.loss
        let leavesOut = holders(of: view).contains { $0.hasDisk && !isOnDisk($0) || replica.givenUp.contains($0.node) }
        let merged = Set(sources.compactMap { registrations[$0.node]?.incarnation } + [incarnation])
        next.gap = hasLoss || leavesOut ? .init(view: next.number, merged: merged.sorted()) : view.gap
        return .change(next)
    }

    func replica(of name: String, _ registration: Registration, joined: UInt64) -> ShardView.Replica {
        ShardView.Replica(
            node: name,
            incarnation: registration.incarnation,
            process: registration.node.process,
            joined: joined,
            hasDisk: registration.node.disk != nil
        )
    }

    private func loss(of view: ShardView, copies: [String]) -> ShardView.Loss {
        ShardView.Loss(nodes: view.members.map(\.node).sorted(), disks: copies, wallMilliseconds: wall.milliseconds)
    }

    /// The replicas that had every acknowledged write. A primary that still merges the copies of others does not count.
    private func holders(of view: ShardView) -> [ShardView.Replica] {
        view.recovering.isEmpty ? view.members : view.recovering.filter { !$0.isOutdated }
    }

    /// Those of them that left a disk.
    private func disks(of view: ShardView, _ replica: Replica) -> [ShardView.Replica] {
        holders(of: view).filter { isOnDisk($0) && !replica.givenUp.contains($0.node) }
    }

    /// The members' disks that have all durable writes.
    func completeDisks(of view: ShardView, _ replica: Replica) -> [ShardView.Replica] {
        let disks = disks(of: view, replica)
        // What a disk lacks may be the tombstones of what it has.
        let whole = disks.filter { registrations[$0.node]?.node.disk?.state == .whole }
        return whole.isEmpty ? disks.filter { registrations[$0.node]?.node.disk?.state == .incomplete } : whole
    }

    /// The nodes that have to answer before the shard goes on: its members with disks, and if none of those is
    /// complete, all that may have an older copy.
    func awaitedCopies(of view: ShardView, _ replica: Replica) -> [String] {
        let members = disks(of: view, replica).filter { !isBack($0) }.map(\.node)
        guard members.isEmpty, completeDisks(of: view, replica).isEmpty else { return members }
        let owners = (map?.members(of: replica.shard) ?? []).filter(hasDisk)
        return keepers(of: view).union(owners).sorted().filter {
            $0 != node && !isInContact($0) && !replica.givenUp.contains($0)
        }
    }

    /// The members that have started without their disks, if the shard has no other complete one. The disks may only be
    /// unmounted, so the shard waits for them, or for an operator.
    func awaitedMissingDisks(of view: ShardView, _ replica: Replica) -> [String] {
        guard isLost(view, replica), !replica.hasGivenUpDisks, !ablations.contains(.missingDisks),
            completeDisks(of: view, replica).isEmpty
        else { return [] }
        return holders(of: view).filter { $0.hasDisk && !isOnDisk($0) && !replica.givenUp.contains($0.node) }
            .map(\.node).sorted()
    }

    /// The nodes of which the view knows that they have records of the shard.
    private func keepers(of view: ShardView) -> Set<String> {
        Set((view.replicas + view.recovering + view.former.map(\.replica)).filter(hasCopy).map(\.node))
    }

    /// The last resort: damaged disks, and the copies of replicas that had left the shard, or were still joining.
    func olderCopies(of view: ShardView, _ replica: Replica) -> [ShardView.Replica] {
        let owners = (map?.members(of: replica.shard) ?? []).filter {
            registrations[$0]?.node.disk?.incarnation ?? 0 > 0
        }
        return keepers(of: view).union(owners + [node]).sorted().compactMap { name in
            guard name == node ? replica.copy != nil || replica.joined > 0 : isInContact(name),
                let registration = registrations[name]
            else { return nil }
            return self.replica(of: name, registration, joined: 0)
        }
    }

    /// Of older copies, the one that was complete last.
    func newestCopy(among sources: [ShardView.Replica], of view: ShardView) -> ShardView.Former? {
        view.former.filter { former in
            let old = former.replica
            let isWhole = !isOver(old) || isOnDisk(old) && registrations[old.node]?.node.disk?.state == .whole
            return former.leftIn > 0 && isWhole && sources.contains { $0.node == old.node && $0.isOutdated }
        }.max { $0.leftIn < $1.leftIn }
    }

    /// The node has started again, and read its disk.
    private func isBack(_ replica: ShardView.Replica) -> Bool {
        registrations[replica.node]?.incarnation ?? 0 > replica.incarnation
            && (replica.node == node || isInContact(replica.node))
    }

    /// All nodes that the map wants and that are there begin together, with nothing.
    func emptyView(after view: ShardView?, _ wanted: [String]) -> ShardView {
        let number = view.map { $0.number + 1 } ?? ShardView.firstNumber(wallMilliseconds: wall.milliseconds)
        let members = wanted.compactMap { name -> ShardView.Replica? in
            guard name == node || isInContact(name), let registration = registrations[name] else { return nil }
            return replica(of: name, registration, joined: number)
        }
        return ShardView(number: number, members: members, began: number, memorySince: view == nil ? 0 : number)
    }
}
