import KVCore
import KVSharding
import KVWire

/// What this node observes of the other nodes, and what it can do for clients with them.
extension ReplicationCoordinator {
    /// One observation for each other node of the map, and for each that a shard waits for.
    var peerStatuses: [PeerStatus] {
        let awaited = Set(replicas.flatMap(awaited))
        return peers.filter { map?.nodes[$0.name] != nil || awaited.contains($0.name) }.map { peer in
            let hasEnded = registrations[peer.name].map { ended.contains($0.node.process) } ?? false
            return PeerStatus(
                node: peer.name,
                isReached: !hasEnded && !peer.link.isFailing && peer.contactAt > .zero
                    && now <= peer.contactAt + times.silence,
                isHeard: !hasEnded && peer.askedAt > .zero && now <= peer.askedAt + times.silence,
                isLost: peer.isReported,
                isUnstable: peer.link.isUnstable(now: now),
                hasEnded: hasEnded || peer.link.isRefused
            )
        }
    }

    mutating func noteLink(_ index: Int, sentAt: MonotonicTime, failure: RPCError?) {
        let wasAwake = sentAt > awakeAt
        guard let failure else {
            return peers[index].link.noteAnswer(isSlow: wasAwake && now >= sentAt + times.heartbeat, now: now)
        }
        peers[index].link.noteFailedHeartbeat(
            // The system's words for ECONNREFUSED.
            isRefused: failure.message.hasSuffix("Connection refused"),
            isOutage: wasAwake && peers[index].contactAt > .zero,
            now: now
        )
    }

    // MARK: Readiness

    /// It can answer or forward the requests for half of its own shards, or for half of all shards. So a shard that
    /// fails at all nodes makes none of them unready.
    var canServe: Bool {
        guard let map, incarnation > 0, !isReplaced else { return false }
        var own = (count: 0, usable: 0)
        var all = own
        var isThere: [ShardView.Replica: Bool] = [:]
        for replica in replicas {
            let wanted = map.members(of: replica.shard)
            if wanted.isEmpty { continue }
            let members = replica.view.flatMap { $0.recovering.isEmpty ? $0.members : nil } ?? []
            let isUsable =
                !members.isEmpty
                && members.allSatisfy { member in
                    var process = member
                    process.joined = 0
                    if let known = isThere[process] { return known }
                    let answers =
                        !isOver(member) && (member.node == node || isInContact(member.node) || isNew(member.node))
                    isThere[process] = answers
                    return answers
                }
            all = (all.count + 1, all.usable + (isUsable ? 1 : 0))
            if wanted.contains(node) { own = (own.count + 1, own.usable + (isUsable ? 1 : 0)) }
        }
        return 2 * all.usable >= all.count || own.count > 0 && 2 * own.usable >= own.count
    }

    /// It has just started: its heartbeats arrive, and this node's next attempt to connect will reach it.
    private func isNew(_ name: String) -> Bool {
        guard let index = peerIndex[name] else { return false }
        return peers[index].contactAt == .zero && peers[index].askedAt > .zero && !peers[index].isReported
    }

    /// The shards that this node lacks, and can get from a node that runs.
    var shardsToCopy: [Int] {
        replicas.filter { replica in
            guard [.waiting, .joining].contains(state(of: replica)), let view = replica.view else { return false }
            return view.members.contains { member in
                member.node != node && !isOver(member) && peerIndex[member.node].map { !peers[$0].isReported } == true
            }
        }.map(\.shard)
    }
}
