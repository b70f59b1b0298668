import KVCore
import KVMembership
import KVWire
import Synchronization

/// A node's routing table: the known replicas of every shard, including the shards that it does not host.
final class ShardDirectory: Sendable {
    /// What forwarding needs to know of a shard. It is kept apart from the `ReplicaState`, which is costly to copy.
    struct Route {
        var view = View.Number.none
        /// The first node of the view, or of the shard map while the shard has no view.
        var primary: String?
        /// Whether the shard is known to have no replica at all.
        var hasNoNode = false
    }

    private struct Observer {
        let viewChanged: @Sendable (_ shard: Int) -> Void
    }

    private let node: String
    private let observer = Mutex<Observer?>(nil)
    private let changedAt = Atomic<UInt64>(0)
    private let replicaStates: Mutex<[ReplicaState?]>
    private let routes: Mutex<[Route]>

    init(node: String, shardCount: Int) {
        self.node = node
        replicaStates = Mutex(Array(repeating: nil, count: shardCount))
        routes = Mutex(Array(repeating: Route(), count: shardCount))
    }

    /// Returns the shard's membership state, or nil if the node does not know it yet.
    func replicaState(of shard: Int) -> ReplicaState? { replicaStates.withLock { $0[shard - 1] } }

    func route(of shard: Int) -> Route { routes.withLock { $0[shard - 1] } }

    func set(_ replicaState: ReplicaState, of shard: Int, now: StopwatchTime) {
        let view = replicaState.redirect
        let route = Route(view: view.number, primary: view.members.first?.node, hasNoNode: view.members.isEmpty)
        routes.withLock { $0[shard - 1] = route }
        let old = replicaStates.withLock { exchange(&$0[shard - 1], with: replicaState) }
        if old?.redirect.number == view.number, old?.role.isPrimary == replicaState.role.isPrimary { return }
        changedAt.store(now.nanoseconds(since: .zero), ordering: .relaxed)
        observer.withLock { $0 }?.viewChanged(shard)
    }

    /// When a shard last got a new view, or this node last began or ceased to act as a primary.
    var lastViewChange: StopwatchTime { StopwatchTime(nanoseconds: changedAt.load(ordering: .relaxed)) }

    /// Sets the function that hears of each such change. It is called under the coordinator's lock.
    func onViewChange(_ body: @escaping @Sendable (_ shard: Int) -> Void) {
        observer.withLock { $0 = Observer(viewChanged: body) }
    }

    /// Returns the newest replica list that the node knows for the shard.
    func view(of shard: Int) -> View? { replicaStates.withLock { $0[shard - 1]?.redirect } }

    /// Whether this node expects to get a replica of the shard, or has not read the registry yet.
    func isWaiting(for shard: Int) -> Bool { replicaStates.withLock { $0[shard - 1]?.isWaiting ?? true } }

    /// Whether the shard is known to have no node, and therefore no keys.
    func isUnassigned(_ shard: Int) -> Bool { replicaStates.withLock { $0[shard - 1]?.isUnassigned ?? false } }

    func notReady(_ shard: Int) -> RPCError {
        let replicaState = replicaState(of: shard)
        return RPCError(
            .unavailable,
            replicaState?.tooFewMembers ?? replicaState?.lackOfDisks ?? "node \(node) cannot serve shard \(shard) now",
            reason: .notReady,
            retryAfterMilliseconds: 10,
            view: replicaState?.redirect
        )
    }
}
