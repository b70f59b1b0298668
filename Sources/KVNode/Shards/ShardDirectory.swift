import KVMembership
import KVWire
import Synchronization

/// What a node knows of each shard's replicas, also where it has none: where requests go.
final class ShardDirectory: Sendable {
    private let node: String
    private let publications: Mutex<[ReplicaState?]>

    init(node: String, shardCount: Int) {
        self.node = node
        publications = Mutex(Array(repeating: nil, count: shardCount))
    }

    /// Nil = the node does not know yet.
    func publication(of shard: Int) -> ReplicaState? { publications.withLock { $0[shard - 1] } }

    func set(_ publication: ReplicaState, of shard: Int) { publications.withLock { $0[shard - 1] = publication } }

    /// The newest view that the node knows.
    func view(of shard: Int) -> View? { publications.withLock { $0[shard - 1]?.redirect } }

    /// See `ReplicaState.isWaiting`. That also holds until the node has read the registry.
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
