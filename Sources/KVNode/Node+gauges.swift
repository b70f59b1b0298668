import KVSharding
import Synchronization

/// What replication knows in numbers, for monitoring; the status tells the same in words.
package struct ReplicationGauges: Sendable, Hashable {
    package struct Peer: Sendable, Hashable {
        package var isUp: Bool
        /// How far its wall clock is ahead of this node's.
        package var clockAheadMilliseconds: Int64
    }

    /// Shards with a replica here that lack another one which the shard map wants.
    package var underReplicatedShards = 0
    /// Shards that began empty because all that had them had lost their records.
    package var emptiedShards = 0
    /// The keys and values that copies have brought since the start, in bytes.
    package var copiedBytes = 0
    /// The other nodes of the shard map.
    package var peers: [String: Peer] = [:]

    package init() {}
}

extension Node {
    package var replicationGauges: ReplicationGauges {
        let coordinator = replication.withLock { $0 }
        var gauges = ReplicationGauges()
        guard let map = coordinator.map else { return gauges }
        gauges.underReplicatedShards = coordinator.replicas.count { replica in
            guard replica.joined > 0, let view = replica.view else { return false }
            return map.members(of: replica.shard).contains { view.member($0) == nil }
        }
        gauges.copiedBytes = copies.receivedBytes.load(ordering: .relaxed)
        gauges.emptiedShards = coordinator.lossCount
        for peer in coordinator.peers where map.nodes[peer.name] != nil {
            gauges.peers[peer.name] = .init(isUp: !peer.isReported, clockAheadMilliseconds: peer.clockAhead)
        }
        return gauges
    }
}
