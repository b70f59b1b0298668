/// The state of replication on one node, as metrics.
package struct ReplicationGauges: Sendable, Hashable {
    package struct Peer: Sendable, Hashable {
        package var isUp: Bool
        /// How far the peer's wall clock is ahead of this node's.
        package var clockAheadMilliseconds: Int64
    }

    /// Shards with a replica here that have fewer replicas than the shard map asks for.
    package var underReplicatedShards = 0
    /// Shards that may have lost acknowledged writes, until an operator acknowledges that.
    package var emptiedShards = 0
    /// The bytes of keys and values that this node has received in shard transfers since it started.
    package var copiedBytes = 0
    /// The other nodes of the shard map.
    package var peers: [String: Peer] = [:]

    package init() {}
}
