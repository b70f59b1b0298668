import KVMembership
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
    /// Shards that may have lost acknowledged writes, until an operator acknowledges that.
    package var emptiedShards = 0
    /// The keys and values that copies have brought since the start, in bytes.
    package var copiedBytes = 0
    /// The other nodes of the shard map.
    package var peers: [String: Peer] = [:]

    package init() {}
}

extension Node {
    package var replicationGauges: ReplicationGauges {
        var gauges = ReplicationGauges()
        gauges.copiedBytes = copies.receivedBytes.load(ordering: .relaxed)
        membership { status in
            gauges.underReplicatedShards = status.underReplicatedCount
            gauges.emptiedShards = status.losses.count
            for other in status.map?.nodeNames ?? [] where other != name {
                gauges.peers[other] = .init(
                    isUp: !status.isLost(other),
                    clockAheadMilliseconds: status.clockAhead(of: other) ?? 0
                )
            }
        }
        return gauges
    }
}
