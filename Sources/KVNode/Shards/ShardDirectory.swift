import KVMembership
import KVWire
import Synchronization

/// A node's routing table: the known replicas of every shard, including the shards that it does not host.
final class ShardDirectory: Sendable {
    private let node: String
    private let publications: Mutex<[ReplicaState?]>

    init(node: String, shardCount: Int) {
        self.node = node
        publications = Mutex(Array(repeating: nil, count: shardCount))
    }

    /// Returns the shard's membership state, or nil if the node does not know it yet.
    func publication(of shard: Int) -> ReplicaState? { publications.withLock { $0[shard - 1] } }

    func set(_ publication: ReplicaState, of shard: Int) { publications.withLock { $0[shard - 1] = publication } }

    /// Returns the newest replica list that the node knows for the shard.
    func view(of shard: Int) -> View? { publications.withLock { $0[shard - 1]?.redirect } }

    /// Whether this node expects to get a replica of the shard, or has not read the registry yet.
    func isWaiting(for shard: Int) -> Bool { publications.withLock { $0[shard - 1]?.isWaiting ?? true } }

    func notReady(_ shard: Int) -> RPCError {
        let publication = publication(of: shard)
        return RPCError(
            .unavailable,
            publication?.tooFewMembers ?? "node \(node) cannot serve shard \(shard) now",
            reason: .notReady,
            retryAfterMilliseconds: 10,
            view: publication?.redirect
        )
    }
}
