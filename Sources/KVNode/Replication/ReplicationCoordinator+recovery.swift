import KVCore
import KVSharding

/// The next view of a shard whose members have all lost their memory (R10).
extension ReplicationCoordinator {
    /// Silence, or a refused connection, never means that memory was lost; nor does the end of a process that has a
    /// disk.
    func isLost(_ view: ShardView, _ replica: Replica) -> Bool {
        view.members.allSatisfy { hasLostMemory($0, replica) }
    }

    func hasLostMemory(_ member: ShardView.Replica, _ replica: Replica) -> Bool {
        registrations[member.node]?.incarnation ?? 0 > member.incarnation
            || ended.contains(member.process) && !hasDisk(member.node) || replica.givenUp.contains(member.node)
    }

    func hasDisk(_ name: String) -> Bool { registrations[name]?.node.disk != nil }

    /// Its records are on a disk. Once its node is back, it is known whether they still are.
    private func isOnDisk(_ replica: ShardView.Replica) -> Bool {
        guard let registration = registrations[replica.node], let disk = registration.node.disk else { return false }
        return registration.incarnation <= replica.incarnation || disk.incarnations.contains(replica.incarnation)
            || ablations.contains(.diskIncarnation)
    }

    func decideAfterLoss(_ view: ShardView, _ replica: Replica, _ wanted: [String]) -> Decision {
        guard wanted.contains(node), let registration = registrations[node] else { return .stay }
        // What it has copied counts, with the rest of what is on its disk.
        if replica.isCopying { return .wait }
        let joiner = view.joiner(node).flatMap { $0.joined == replica.joined ? $0 : nil }
        let hasOtherJoiner = view.joining.contains { $0.node != node && !isOver($0) && isInContact($0.node) }
        let isEarly = now < max(replica.learnedAt, startedAt) + 2 * times.lease
        if joiner == nil && hasOtherJoiner && isEarly { return .wait }
        let number = view.number + 1
        guard awaitedDisks(of: view, replica).isEmpty else { return .wait }
        var sources = completeDisks(of: view, replica)
        if sources.isEmpty { sources = olderDisks(of: view, replica) }
        if sources.isEmpty {
            // What a joining replica has copied is all that is left.
            if let joiner {
                return .change(ShardView(number: number, members: [joiner], began: number, memorySince: number))
            }
            return .change(emptyView(after: view, wanted))
        }
        // A node that has a part of it copies less.
        let best = wanted.first { name in sources.contains { $0.node == name } }
        if joiner == nil, let best, best != node, isEarly { return .wait }
        let mine = ShardView.Replica(
            node: node,
            incarnation: incarnation,
            process: registration.node.process,
            joined: number
        )
        let began = sources.contains(where: \.isOutdated) ? number : view.began
        return .change(
            ShardView(number: number, members: [joiner ?? mine], recovering: sources, began: began, memorySince: number)
        )
    }

    func loss(from view: ShardView, to next: ShardView) -> ShardView.Loss {
        ShardView.Loss(
            nodes: view.members.map(\.node).sorted(),
            disks: next.recovering.map(\.node).sorted(),
            wallMilliseconds: wall.milliseconds
        )
    }

    /// The replicas that had every acknowledged write, and left a disk. A primary that still merges those of others
    /// does not count.
    private func disks(of view: ShardView, _ replica: Replica) -> [ShardView.Replica] {
        (view.recovering.isEmpty ? view.members : view.recovering).filter {
            isOnDisk($0) && !replica.givenUp.contains($0.node)
        }
    }

    /// The members' disks that have all durable writes.
    func completeDisks(of view: ShardView, _ replica: Replica) -> [ShardView.Replica] {
        let disks = disks(of: view, replica).filter { !$0.isOutdated }
        // What a disk lacks may be the tombstones of what it has.
        let whole = disks.filter { registrations[$0.node]?.node.disk?.state == .whole }
        return whole.isEmpty ? disks.filter { registrations[$0.node]?.node.disk?.state == .incomplete } : whole
    }

    /// The nodes that have to start before the shard goes on: its members, and if those have no complete disk, all
    /// that may have an older one.
    func awaitedDisks(of view: ShardView, _ replica: Replica) -> [String] {
        let members = disks(of: view, replica).filter { !isBack($0) }.map(\.node)
        guard members.isEmpty, completeDisks(of: view, replica).isEmpty else { return members }
        return (map?.members(of: replica.shard) ?? []).filter {
            $0 != node && hasDisk($0) && !isInContact($0) && !replica.givenUp.contains($0)
        }
    }

    /// The last resort: damaged disks, and disks of nodes that had left the shard before it was lost.
    func olderDisks(of view: ShardView, _ replica: Replica) -> [ShardView.Replica] {
        let names = Set(disks(of: view, replica).map(\.node) + (map?.members(of: replica.shard) ?? []))
        return names.sorted().compactMap { name in
            guard name == node || isInContact(name), let registration = registrations[name],
                let disk = registration.node.disk, disk.incarnation > 0,
                name != node || !replica.hasForgottenDisk
            else { return nil }
            return .init(node: name, incarnation: disk.incarnation, process: registration.node.process, joined: 0)
        }
    }

    /// This node's disk has a part of a shard, and the others' parts are still to come.
    var isMergingDisks: Bool {
        replicas.contains { replica in
            replica.joined > 0 && replica.view?.recovering.contains { $0.node == node } == true
        }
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
            return ShardView.Replica(
                node: name,
                incarnation: registration.incarnation,
                process: registration.node.process,
                joined: number
            )
        }
        return ShardView(number: number, members: members, began: number, memorySince: view == nil ? 0 : number)
    }
}
