import KVCore
import KVSharding
import KVWire

/// Which view a shard should have next, from what this node knows.
extension ReplicationCoordinator {
    enum Decision {
        case stay
        /// No change now. Decide again later, even without new input.
        case wait
        case change(ShardView)
    }

    /// What happens to a faulty member.
    private enum Fate {
        case stays
        /// It may still answer reads.
        case waits
        /// - isCertain: its process is known to have ended.
        case goes(isCertain: Bool)
    }

    func decide(_ replica: Replica) -> Decision {
        guard let map, incarnation > 0, !isReplaced else { return .stay }
        let decision = decideReplicas(replica, assigned: map.members(of: replica.shard))
        guard case .change(var next) = decision else { return decision }
        next.minMembers = minMembers(of: next, replica)
        if let view = replica.view { next.former = former(after: view, in: next, replica) }
        return .change(next)
    }

    /// The map's minimum. A raised one counts once the shard has reached it, so that no planned change stops writes. A
    /// shard that begins, or lost its memory, has it from the start.
    private func minMembers(of next: ShardView, _ replica: Replica) -> Int {
        let wanted = map?.minMembers(of: replica.shard) ?? 1
        guard let view = replica.view, next.memorySince == view.memorySince else { return wanted }
        return min(wanted, max(view.minMembers, view.members.count, next.members.count))
    }

    private func decideReplicas(_ replica: Replica, assigned: [String]) -> Decision {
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
            // R10: it answers when it has merged all copies.
            next.recovering = []
            return replica.isReady ? .change(next) : .stay
        }
        // The map gives the shard to no node.
        if assigned.isEmpty {
            (next.members, next.joining) = ([], [])
            return .change(next)
        }
        var waits = false
        for member in view.members where member.node != node {
            switch fate(of: member) {
            case .stays: break
            case .waits: waits = true
            case .goes(let isCertain):
                if isCertain
                    || !mayBeNew(member, since: replica.learnedAt) && !defers(to: member, since: replica.learnedAt)
                        && !isDisputed(member)
                {
                    next.members.removeAll { $0 == member }
                } else {
                    waits = true
                }
            }
        }
        for joiner in view.joining where isOver(joiner) || isSilent(joiner.node) {
            if mayBeNew(joiner, since: replica.learnedAt) {
                waits = true
            } else {
                next.joining.removeAll { $0 == joiner }
            }
        }
        if replica.mayHandOver, let members = preferredOrder(replica) { next.members = members }
        if !wanted.contains(node) && canLeave(next, wanted) || replica.hasFailedDisk && mayLeaveForDisk(node, next) {
            if next.members[0].node == node {
                // S7: it hands over in one view and goes in the next.
                next.members.append(next.members.removeFirst())
            } else if replica.owesHandover {
                waits = true
            } else {
                next.members.removeAll { $0.node == node }
            }
        }
        if isPrimary(replica), replica.raiseAbove >= view.number {
            next.number = replica.raiseAbove + 1
            return .change(next)
        }
        if isPrimary(replica), minMembers(of: next, replica) != view.minMembers { return .change(next) }
        if isPrimary(replica), !view.former.isEmpty, isComplete(next, of: replica.shard) { return .change(next) }
        // If the outcome of a proposal is unknown, propose even the same replicas, to supersede it.
        if next.hasSameReplicas(as: view) && !replica.isInDoubt { return waits ? .wait : .stay }
        return .change(next)
    }

    /// A process that has just started may join, and become a member, before it has answered this node.
    private func mayBeNew(_ other: ShardView.Replica, since learnedAt: MonotonicTime) -> Bool {
        !isOver(other) && now < min(learnedAt, peers[peerIndex[other.node]!].askedAt) + times.silence
    }

    private func canLeave(_ view: ShardView, _ wanted: [String]) -> Bool {
        guard view.members.count > 1 else { return false }
        let isReplaced = wanted.allSatisfy { view.member($0) != nil }
        // A process that ends need not wait for a node that is away.
        return isReplaced || isLeaving && view.joining.isEmpty
    }

    /// R17: the shard takes durable writes without this replica.
    func mayLeaveForDisk(_ name: String, _ view: ShardView) -> Bool {
        guard hasDisk(name), !ablations.contains(.failedDisk) else { return false }
        if view.joiner(name) != nil { return true }
        let good = view.members.count { member in
            let isBehind = member.node == node ? disk.isBehind : peers[peerIndex[member.node]!].isDiskBehind
            return member.node != name && member.hasDisk && !isBehind
        }
        return good >= max(1, view.minMembers)
    }

    /// R8: a replica that may still read is not dropped.
    private func fate(of member: ShardView.Replica) -> Fate {
        if ended.contains(member.process) { return .goes(isCertain: true) }
        guard isOver(member) || isSilent(member.node) else { return .stays }
        if ablations.contains(.wait) { return .goes(isCertain: false) }
        // Only this node's own grants count: it became a member after all replicas had taken on a view that names it
        // (S9), so none of them has a lease without its grant.
        let granted = peerIndex[member.node].map { peers[$0].grantedUntil(member.process) } ?? .zero
        return now >= granted ? .goes(isCertain: false) : .waits
    }

    /// R8: a node that is cut off from most others is probably the faulty one, so it lets them act first.
    private func defers(to member: ShardView.Replica, since learnedAt: MonotonicTime) -> Bool {
        // A process that has a successor will never act.
        if isOver(member) { return false }
        let others = knownPeers
        // One node that answers heartbeats and nothing else is no sign of that, and would never act.
        let stuck = others.count { isSilent($0) && now <= min(peers[$0].contactAt, peers[$0].askedAt) + times.silence }
        guard 2 * (others.count(where: isSilent) - (stuck == 1 ? 1 : 0)) > others.count else { return false }
        let peer = peers[peerIndex[member.node]!]
        // The member lives, and this node cannot reach it. The member will drop this node.
        let isAsking = peer.askingProcess == member.process && now < peer.askedAt + times.lease
        if isAsking && peer.askedAt > peer.contactAt + times.silence {
            if others.count(where: { now < peers[$0].askedAt + times.lease }) > 1 { return true }
            // If the member gets no answers either, it waits too. Then the first name acts first.
            let wait = node < member.node ? times.isolation : 2 * times.isolation
            return now < max(peer.hearsAt, learnedAt, awakeAt) + wait
        }
        return others.count > 1 && now < max(learnedAt, min(peer.contactAt, peer.askedAt), awakeAt) + times.isolation
    }

    /// R8: no other node blames this member, so the fault may be this node's.
    private func isDisputed(_ member: ShardView.Replica) -> Bool {
        let others = knownPeers.map { peers[$0] }.filter { $0.name != member.node }
        guard !others.isEmpty, !isOver(member), !ablations.contains(.dispute) else { return false }
        let heard = others.filter { now < $0.contactAt + times.isolation }
        // Of the two, a third node blames the one that failed it last. Only a fresh answer tells which one that is.
        let isBlamed = heard.contains { third in
            let blamed = third.troubled.first { $0 == member.node || $0 == node }
            return blamed == member.node && now <= third.contactAt + times.silence
        }
        if isBlamed { return false }
        // They hear the member better than this node. So the member stays, and drops this node if it has to.
        let named = heard.flatMap(\.troubled)
        if named.contains(node) && !named.contains(member.node) { return true }
        let peer = peers[peerIndex[member.node]!]
        let isStuck = now < peer.stuckUntil
        let since = max(awakeAt, min(peer.contactAt, peer.hearsAt, isStuck ? peer.stuckSince : .max))
        let showsLife = now < peer.askedAt + times.lease && (!isStuck || peer.storesAgain)
        // A late Store counts as trouble, even if it was forgiven before a tick saw it.
        let hasOtherTrouble = heard.contains { isTroubled($0) || now < $0.pardonAt }
        // A member counts as stuck for less than the longer wait. Without a third node, nobody else would drop it.
        let isSure = (!heard.isEmpty || isStuck) && !hasOtherTrouble && !showsLife
        return now < since + (isSure ? times.muteness : times.isolation)
    }

    /// The nodes of the map that have answered, and are not known to have ended.
    private var knownPeers: [Int] {
        peers.indices.filter { index in
            map?.nodes[peers[index].name] != nil && peers[index].contactAt > .zero
                && !ended.contains(peers[index].process)
        }
    }

    // MARK: Joining (R9)

    private func decideWhileJoining(_ view: ShardView, _ replica: Replica, _ wanted: [String]) -> Decision {
        guard let mine = view.joiner(node) else { return .stay }
        var next = view
        next.number += 1
        next.joining.removeAll { $0.node == node }
        if !wanted.contains(node) || replica.givesUp || replica.hasFailedDisk && mayLeaveForDisk(node, view) {
            return .change(next)
        }
        guard replica.isComplete else { return .stay }
        next.members.append(mine)
        return .change(next)
    }

    private func decideFromOutside(_ view: ShardView, _ replica: Replica, _ wanted: [String]) -> Decision {
        guard wanted.contains(node), let registration = registrations[node] else { return .stay }
        // R17: a node stays out until its disk works.
        guard view.recovering.isEmpty, disk.works || ablations.contains(.failedDisk) else { return .stay }
        if let copy = replica.copy, copy.isBeingSetAside || knowsMore(copy, than: view) { return .wait }
        // A shard that refuses writes has nothing to lose by a replica that fails again.
        let shortest = replica.learnedAt + times.rejoin.lowerBound
        guard now >= (view.hasTooFewMembers ? min(shortest, replica.joinAt) : replica.joinAt) else { return .wait }
        var next = view
        next.number += 1
        if let earlier = view.member(node) {
            guard ended.contains(earlier.process) else { return .wait }
            next.members.removeAll { $0 == earlier }
        }
        // R8: only a member that hears this node grants. Another one would drop it again.
        guard next.members.allSatisfy({ isInContact($0.node) && now < peers[peerIndex[$0.node]!].grantUntil }) else {
            return .wait
        }
        next.joining.removeAll { $0.node == node }
        next.joining.append(self.replica(of: node, registration, joined: next.number))
        return .change(next)
    }

    // MARK: What is known of other nodes

    /// A newer process has taken its place.
    func isOver(_ replica: ShardView.Replica) -> Bool {
        ended.contains(replica.process) || registrations[replica.node]?.incarnation ?? 0 > replica.incarnation
    }

    func isInContact(_ name: String) -> Bool {
        guard let index = peerIndex[name] else { return false }
        return peers[index].contactAt > .zero && now <= peers[index].contactAt + times.silence
            && now >= peers[index].stuckUntil && !isMute(index)
    }

    func isSilent(_ name: String) -> Bool { peerIndex[name].map(isSilent) ?? true }

    func isSilent(_ index: Int) -> Bool {
        let heardAt = max(peers[index].contactAt, peers[index].knownSince, awakeAt)
        return now > heardAt + times.silence || now < peers[index].stuckUntil || isMute(index)
    }

    /// It has lately answered this node late, or not at all.
    func isTroubled(_ peer: Peer) -> Bool { peer.troubledAt.map { now < $0 + times.isolation } ?? false }

    /// Its requests do not arrive, or their answers do not. So it can neither get a grant nor send writes.
    private func isMute(_ index: Int) -> Bool {
        now > max(peers[index].hearsAt, peers[index].knownSince, awakeAt) + times.muteness
    }
}
