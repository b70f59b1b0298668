import KVSharding
import KVWire

/// Which view a shard should have next, from what this node knows.
extension ReplicationCoordinator {
    enum Decision {
        case stay
        /// Nothing for now; time alone may change that.
        case wait
        case change(ShardView)
    }

    /// What becomes of a member that is not in order.
    private enum Fate {
        case stays
        /// It may still answer reads.
        case waits
        /// - isCertain: its process is known to have ended.
        case goes(isCertain: Bool)
    }

    func decide(_ replica: Replica) -> Decision {
        guard let map, incarnation > 0, !isReplaced else { return .stay }
        let assigned = map.members(of: replica.shard)
        let wanted = isLeaving ? assigned.filter { $0 != node } : assigned
        guard let view = replica.view, !view.members.isEmpty else {
            guard wanted.contains(node) else { return .stay }
            return .change(emptyView(after: replica.view, wanted))
        }
        if isLost(view, replica) { return decideAfterLoss(view, replica, wanted) }
        if view.member(node)?.joined == replica.joined { return decideAsMember(view, replica, wanted, assigned) }
        if view.joiner(node)?.joined == replica.joined { return decideWhileJoining(view, replica, wanted) }
        return decideFromOutside(view, replica, wanted)
    }

    // MARK: Nobody has the records any more (R10)

    /// Silence, or a refused connection, never means that memory was lost; nor does the end of a process that has a
    /// disk.
    func isLost(_ view: ShardView, _ replica: Replica) -> Bool {
        view.members.allSatisfy { member in
            registrations[member.node]?.incarnation ?? 0 > member.incarnation
                || ended.contains(member.process) && !hasDisk(member.node) || replica.givenUp.contains(member.node)
        }
    }

    func hasDisk(_ name: String) -> Bool { registrations[name]?.node.disk != nil }

    /// Its records are on a disk. Once its node is back, it is known whether they still are.
    private func isOnDisk(_ replica: ShardView.Replica) -> Bool {
        guard let registration = registrations[replica.node], let disk = registration.node.disk else { return false }
        return registration.incarnation <= replica.incarnation || disk.incarnation >= replica.incarnation
            || ablations.contains(.diskIncarnation)
    }

    private func decideAfterLoss(_ view: ShardView, _ replica: Replica, _ wanted: [String]) -> Decision {
        guard wanted.contains(node), let registration = registrations[node] else { return .stay }
        // What it has copied counts, with the rest of what is on its disk.
        if replica.isCopying { return .wait }
        let joiner = view.joiner(node).flatMap { $0.joined == replica.joined ? $0 : nil }
        let hasOtherJoiner = view.joining.contains { $0.node != node && !isOver($0) && isInContact($0.node) }
        let isEarly = now < max(replica.learnedAt, startedAt) + 2 * times.lease
        if joiner == nil && hasOtherJoiner && isEarly { return .wait }
        let number = view.number + 1
        let disks = disks(of: view, replica)
        guard disks.allSatisfy({ isBack($0) }) else { return .wait }
        // What a disk lacks may be the tombstones of what it has.
        let whole = disks.filter { registrations[$0.node]?.node.disk?.isWhole == true }
        let sources = disks.isEmpty ? olderDisks(of: replica.shard) : whole.isEmpty ? disks : whole
        if sources.isEmpty {
            // What a joining replica has copied is all that is left.
            if let joiner { return .change(ShardView(number: number, members: [joiner], began: number)) }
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
        return .change(ShardView(number: number, members: [joiner ?? mine], recovering: sources, began: began))
    }

    /// The replicas that had every acknowledged write, and left a disk. A primary that still merges those of others
    /// does not count.
    func disks(of view: ShardView, _ replica: Replica) -> [ShardView.Replica] {
        (view.recovering.isEmpty ? view.members : view.recovering).filter {
            isOnDisk($0) && !replica.givenUp.contains($0.node)
        }
    }

    /// Disks of nodes that had left the shard before it was lost: better than nothing.
    func olderDisks(of shard: Int) -> [ShardView.Replica] {
        (map?.members(of: shard) ?? []).compactMap { name in
            guard name == node || isInContact(name), let registration = registrations[name],
                let disk = registration.node.disk, disk.incarnation > 0,
                name != node || !replicas[shard - 1].hasForgottenDisk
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
    func isBack(_ replica: ShardView.Replica) -> Bool {
        registrations[replica.node]?.incarnation ?? 0 > replica.incarnation
            && (replica.node == node || isInContact(replica.node))
    }

    /// All nodes that the map wants and that are there begin together, with nothing.
    private func emptyView(after view: ShardView?, _ wanted: [String]) -> ShardView {
        let number = (view?.number ?? ShardView.firstNumber - 1) + 1
        let members = wanted.compactMap { name -> ShardView.Replica? in
            guard name == node || isInContact(name), let registration = registrations[name] else { return nil }
            return ShardView.Replica(
                node: name,
                incarnation: registration.incarnation,
                process: registration.node.process,
                joined: number
            )
        }
        return ShardView(number: number, members: members, began: number)
    }

    // MARK: A member

    private func decideAsMember(
        _ view: ShardView,
        _ replica: Replica,
        _ wanted: [String],
        _ assigned: [String]
    ) -> Decision {
        var next = view
        next.number += 1
        if !view.recovering.isEmpty {
            // R10: it answers when it has merged all disks.
            next.recovering = []
            return replica.isReady ? .change(next) : .stay
        }
        // The map gives the shard to no node.
        if assigned.isEmpty { return .change(ShardView(number: next.number, members: [], began: view.began)) }
        var waits = false
        for member in view.members where member.node != node {
            switch fate(of: member, replica) {
            case .stays: break
            case .waits: waits = true
            case .goes(let isCertain):
                if isCertain || !isIsolated(since: replica.learnedAt, from: member.node) {
                    next.members.removeAll { $0 == member }
                } else {
                    waits = true
                }
            }
        }
        next.joining.removeAll { isOver($0) || isSilent($0.node) }
        if !wanted.contains(node), canLeave(next, wanted) {
            if next.members[0].node == node {
                // R6: it hands over in one view and goes in the next.
                next.members.append(next.members.removeFirst())
            } else if replica.owesHandover {
                waits = true
            } else {
                next.members.removeAll { $0.node == node }
            }
        }
        // Equal: a change whose outcome is unknown is taken back for certain.
        if next.hasSameReplicas(as: view) && !replica.isInDoubt { return waits ? .wait : .stay }
        return .change(next)
    }

    private func canLeave(_ view: ShardView, _ wanted: [String]) -> Bool {
        guard view.members.count > 1 else { return false }
        let isReplaced = wanted.allSatisfy { view.member($0) != nil }
        // A process that ends need not wait for a node that is away.
        return isReplaced || isLeaving && view.joining.isEmpty
    }

    /// R8: a replica that may still read is not dropped.
    private func fate(of member: ShardView.Replica, _ replica: Replica) -> Fate {
        if ended.contains(member.process) { return .goes(isCertain: true) }
        guard isOver(member) || isSilent(member.node) || replica.givenUp.contains(member.node) else { return .stays }
        if ablations.contains(.wait) { return .goes(isCertain: false) }
        // What an earlier process of this node may have granted, or others before this node was a member, counts as
        // this one's.
        let start = ablations.contains(.newWait) ? 0 : max(startedAt, replica.memberSince) + times.lease
        let granted = peerIndex[member.node].map { peers[$0].grantedUntil(member.process) } ?? 0
        return now >= max(start, granted) ? .goes(isCertain: false) : .waits
    }

    /// Cut off from most nodes, it lets them act first: they are right.
    private func isIsolated(since learnedAt: UInt64, from name: String) -> Bool {
        let others = peers.indices.filter { index in
            map?.nodes[peers[index].name] != nil && peers[index].contactAt > 0 && !ended.contains(peers[index].process)
        }
        guard others.count > 1, 2 * others.count(where: isSilent) > others.count else { return false }
        let contactAt = peerIndex[name].map { peers[$0].contactAt } ?? 0
        return now < max(learnedAt, contactAt, awakeAt) + times.isolation
    }

    // MARK: Joining (R9)

    private func decideWhileJoining(_ view: ShardView, _ replica: Replica, _ wanted: [String]) -> Decision {
        guard let mine = view.joiner(node) else { return .stay }
        var next = view
        next.number += 1
        next.joining.removeAll { $0.node == node }
        if !wanted.contains(node) || replica.givesUp { return .change(next) }
        guard replica.isComplete else { return .stay }
        next.members.append(mine)
        return .change(next)
    }

    private func decideFromOutside(_ view: ShardView, _ replica: Replica, _ wanted: [String]) -> Decision {
        guard wanted.contains(node), let registration = registrations[node] else { return .stay }
        guard now >= replica.joinAt else { return .wait }
        var next = view
        next.number += 1
        if let earlier = view.member(node) {
            guard ended.contains(earlier.process) else { return .wait }
            next.members.removeAll { $0 == earlier }
        }
        guard next.members.allSatisfy({ isInContact($0.node) }) else { return .wait }
        next.joining.removeAll { $0.node == node }
        next.joining.append(
            ShardView.Replica(
                node: node,
                incarnation: incarnation,
                process: registration.node.process,
                joined: next.number
            )
        )
        return .change(next)
    }

    // MARK: What is known of other nodes

    /// A newer process has taken its place.
    func isOver(_ replica: ShardView.Replica) -> Bool {
        ended.contains(replica.process) || registrations[replica.node]?.incarnation ?? 0 > replica.incarnation
    }

    func isInContact(_ name: String) -> Bool {
        guard let index = peerIndex[name] else { return false }
        return peers[index].contactAt > 0 && now <= peers[index].contactAt + times.silence
            && now >= peers[index].stuckUntil
    }

    func isSilent(_ name: String) -> Bool { peerIndex[name].map(isSilent) ?? true }

    func isSilent(_ index: Int) -> Bool {
        let heardAt = max(peers[index].contactAt, peers[index].knownSince, awakeAt)
        return now > heardAt + times.silence || now < peers[index].stuckUntil
    }
}
