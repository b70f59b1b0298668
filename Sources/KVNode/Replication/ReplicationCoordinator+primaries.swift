import KVCore
import KVSharding

/// Spreads the primaries as the map lists them (S7): a write costs its primary most.
extension ReplicationCoordinator {
    /// Shards that a node hands over in the time of one heartbeat. Their writes wait for a moment.
    private static let handoversMax = 8

    mutating func spreadPrimaries() {
        guard now >= spreadAt else { return }
        spreadAt = now + times.heartbeat
        var left = Self.handoversMax
        for index in replicas.indices where left > 0 && replicas[index].isReady {
            guard preferredOrder(replicas[index]) != nil else { continue }
            replicas[index].mayHandOver = true
            mark(index + 1)
            left -= 1
        }
    }

    /// The members in the map's order, if this node is the primary and should hand over to the first of them now.
    func preferredOrder(_ replica: Replica) -> [ShardView.Replica]? {
        guard isPrimary(replica), replica.isReady, now >= replica.learnedAt + times.settling, let view = replica.view,
            let listed = map?.members(of: replica.shard), listed.first != node
        else { return nil }
        let members = listed.compactMap(view.member)
        guard members.count == view.members.count, members[0].node != node else { return nil }
        // The next primary needs an answer from every replica.
        let areWell = replica.others(than: node).allSatisfy { other in
            let peer = peers[peerIndex[other.node]!]
            return isInContact(other.node) && !isOver(other) && !peer.isLeaving && !peer.isDiskBehind
        }
        return areWell && !isLeaving ? members : nil
    }
}
