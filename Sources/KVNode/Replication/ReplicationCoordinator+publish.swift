import KVCore
import KVSharding
import KVWire

/// What requests see of a shard: its role, its view and its lease.
extension ReplicationCoordinator {
    mutating func publish(_ shard: Int) {
        let replica = replicas[shard - 1]
        let redirect = clientView(replica)
        guard replica.joined > 0, let view = replica.view else {
            let publication = Publication(redirect: redirect)
            if published[shard - 1] != publication { actions.append(.publish(shard, publication)) }
            published[shard - 1] = publication
            return
        }
        let others = replica.others(than: node).map(\.node)
        let isMember = view.member(node) != nil && view.recovering.isEmpty
        let leaving = others.filter { mayLeaveForDisk($0, view) }
        let publication = Publication(
            role: ReplicaRole(
                isMember: isMember,
                isPrimary: isMember && isPrimary(replica) && replica.isReady && !replica.dropping.contains(node),
                isFull: others.contains { !peers[peerIndex[$0]!].hasRoom }
            ),
            view: view.number,
            viewEntry: replica.viewEntry,
            joined: replica.joined,
            streamStart: view.streamStart,
            isAfterLoss: view.memorySince > 0,
            isFirstMember: isPrimary(replica),
            tooFewMembers: view.hasTooFewMembers ? "shard \(shard): \(Self.tooFewMembers(view))" : nil,
            others: others,
            withoutDisk: others.filter { !hasDisk($0) },
            withFailingDisk: others.filter { peers[peerIndex[$0]!].isDiskBehind && !leaving.contains($0) },
            mayLeave: mayLeaveForDisk(node, view),
            othersThatMayLeave: leaving,
            redirect: redirect
        )
        if published[shard - 1] == publication { return }
        // The old lease came from other replicas, so it is not valid in this view.
        leases[shard - 1] = .zero
        staleLeases.insert(shard)
        actions.append(.lease(shard, until: .zero))
        published[shard - 1] = publication
        actions.append(.publish(shard, publication))
    }

    /// R7: a member reads as long as every other replica lets it.
    mutating func renewLeases() {
        let shards = hasNewGrants ? Array(1...replicas.count) : staleLeases.sorted()
        (hasNewGrants, staleLeases) = (false, [])
        for shard in shards where replicas[shard - 1].joined > 0 {
            let until = leaseEnd(of: shard)
            guard until != leases[shard - 1] else { continue }
            leases[shard - 1] = until
            actions.append(.lease(shard, until: until))
        }
    }

    private func leaseEnd(of shard: Int) -> MonotonicTime {
        guard let view = replicas[shard - 1].view, view.member(node) != nil, view.recovering.isEmpty,
            !replicas[shard - 1].dropping.contains(node), !isReplaced
        else { return .zero }
        if view.members.count + view.joining.count == 1 { return ShardTable.alone }
        if ablations.contains(.lease) { return ShardTable.alone.earlier(by: 1) }
        var until = MonotonicTime.max
        for other in view.replicas where other.node != node {
            let index = peerIndex[other.node]!
            // A grant from a second process of that node does not count, because the replica's process may still run.
            guard peers[index].grantingProcess == other.process || ablations.contains(.twins) else { return .zero }
            until = min(until, peers[index].grantUntil)
        }
        precondition(until <= now + times.held, "R7: no grant counts from a time that is still to come")
        return until
    }

    /// What clients are told of a shard's owners.
    func clientView(_ replica: Replica) -> View {
        func member(_ name: String, _ incarnation: UInt64) -> View.Member {
            let address = self.address(of: name)
            return View.Member(
                node: name,
                address: address?.host ?? "",
                port: UInt16(clamping: address?.port ?? 0),
                incarnation: incarnation
            )
        }
        guard let view = replica.view, !view.members.isEmpty else {
            let wanted = map?.members(of: replica.shard) ?? []
            return View(shard: replica.shard, number: 0, members: wanted.map { member($0, 0) })
        }
        return View(
            shard: replica.shard,
            number: view.number,
            members: view.members.map { member($0.node, $0.incarnation) },
            joining: view.joining.map { member($0.node, $0.incarnation) }
        )
    }
}
