import KVCore
import KVMembership
import KVMetadata
import KVReplica
import KVShardMap
import KVStatus
import Synchronization

/// Whether a node should receive requests: the answer of `/readyz` and of gRPC's health service.
package struct Readiness: Sendable, Hashable {
    /// A regular step of a node's life in which it is not ready. A load balancer should send it no new connections, but
    /// keep the open ones.
    package enum Phase: String, Sendable {
        case starting
        case draining
    }

    /// The reasons why the node is not ready. It is empty if the node is ready.
    package var obstacles: [String]
    /// Nil if the node is ready, or if a fault keeps it from serving.
    package var phase: Phase?

    package var isReady: Bool { obstacles.isEmpty }

    package init(obstacles: [String] = [], phase: Phase? = nil) {
        self.obstacles = obstacles
        self.phase = phase
    }
}

/// Decides whether the node is ready. It tolerates short interruptions, such as the failover of another node.
final class ReadinessProbe: Sendable {
    private struct History {
        /// Whether the node has ever been ready. Shards that move to it later do not make it unready, because each
        /// change of the shard map would otherwise take all nodes out of service.
        var hasStarted = false
        /// When the node became unable to serve, or nil if it can serve.
        var unableSince: MonotonicTime?
        /// The conditions at the last call of `mayHaveChanged`.
        var conditions: ServingConditions?
    }

    private let node: NodeContext
    private let membership: MembershipDriver
    private let history = Mutex(History())

    init(_ node: NodeContext, membership: MembershipDriver) {
        self.node = node
        self.membership = membership
    }

    /// Whether `check` may have a new result since the last call. It is false while a ready node's cluster is calm.
    func mayHaveChanged() -> Bool {
        let conditions = membership.withCoordinator { $0.servingConditions }
        return history.withLock { history in
            exchange(&history.conditions, with: conditions) != conditions || !history.hasStarted
                || history.unableSince != nil
        }
    }

    /// Returns the node's readiness, and visits every shard for that. Call it whenever it `mayHaveChanged`, because it
    /// also measures how long the node has been unable to serve.
    func check(isDraining: Bool) -> Readiness {
        if isDraining { return Readiness(obstacles: ["the node is draining"], phase: .draining) }
        let hasStarted = history.withLock { $0.hasStarted }
        let (canServe, missing) = membership.read { ($0.canServe, hasStarted ? [] : $0.shardsToCopy) }
        if !hasStarted, canServe, missing.isEmpty, let share = membership.read({ $0.awaitedShare }) {
            let obstacle =
                switch share {
                case .coming: "the node is new, and is waiting for the planner to assign its shards"
                case .plannerIsPaused: "the node is new, and gets no shards until shardkv policy --resume"
                case .nodeIsRemoved:
                    "the node was removed, and gets no shards until shardkv node add \(node.name.quotedForShell)"
                }
            return Readiness(obstacles: [obstacle], phase: .starting)
        }
        let now = node.environment.now
        return history.withLock { history in
            history.unableSince = canServe ? nil : history.unableSince ?? now
            if !missing.isEmpty {
                let obstacle = "the node has started, and is still copying \(missing.listedShards)"
                return Readiness(obstacles: [obstacle], phase: .starting)
            }
            if canServe { history.hasStarted = true }
            // Stay ready through a brief interruption. One node's failure pauses shards on all the others, which must
            // not all be taken out of service.
            let isBrief = history.hasStarted && now <= (history.unableSince ?? now) + node.times.isolation
            return Readiness(obstacles: canServe || isBrief ? [] : [Problem.cannotServe(node.name).statement])
        }
    }

    /// The problem to report if the node has been unable to serve for more than a moment.
    var problem: Problem? {
        guard let since = history.withLock({ $0.unableSince }), node.environment.now > since + node.times.isolation,
            !membership.read({ $0.canServe || $0.isLeaving })
        else { return nil }
        return .cannotServe(node.name)
    }
}
