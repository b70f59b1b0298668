import KVCore
import KVMembership
import KVSharding
import Synchronization

/// Whether a node wants requests: the answer of `/readyz` and of gRPC's health service.
package struct Readiness: Sendable, Hashable {
    /// Why it wants none; empty = it is ready.
    package var obstacles: [String]

    package var isReady: Bool { obstacles.isEmpty }

    package init(obstacles: [String] = []) { self.obstacles = obstacles }
}

/// What readiness depends on besides the present.
struct ReadinessHistory {
    /// The node has been ready once. Shards that move to it later do not make it unready, or each change of the map
    /// would stop all nodes.
    var hasStarted = false
    /// Since when it cannot serve; nil = it can.
    var unableSince: MonotonicTime?
}

extension Node {
    /// Read it several times a second, because it measures how long the node has been unable to serve.
    package var readiness: Readiness {
        if info.statusInputs.withLock({ $0.isDraining }) { return Readiness(obstacles: ["the node is draining"]) }
        let hasStarted = info.readiness.withLock { $0.hasStarted }
        let (canServe, missing) = membership { ($0.canServe, hasStarted ? [] : $0.shardsToCopy) }
        if !hasStarted, canServe, missing.isEmpty, let share = membership({ $0.awaitedShare }) {
            let obstacle =
                switch share {
                case .coming: "the node is new, and waits until the planner has given it its share"
                case .plannerIsPaused: "the node is new, and gets no shards until shardkv policy --resume"
                case .nodeIsRemoved: "the node was removed, and gets no shards until shardkv node add \(name)"
                }
            return Readiness(obstacles: [obstacle])
        }
        let now = environment.now
        return info.readiness.withLock { history in
            history.unableSince = canServe ? nil : history.unableSince ?? now
            if !missing.isEmpty {
                return Readiness(obstacles: ["the node has started, and still copies \(missing.listedShards)"])
            }
            if canServe { history.hasStarted = true }
            // The failure of another node stops shards for a moment, at all nodes at once.
            let isBrief = history.hasStarted && now <= (history.unableSince ?? now) + times.isolation
            return Readiness(obstacles: canServe || isBrief ? [] : [Problem.cannotServe(name).statement])
        }
    }

    /// Nil = the node can serve, or has failed only for a moment.
    var servingProblem: Problem? {
        guard let since = info.readiness.withLock({ $0.unableSince }), environment.now > since + times.isolation,
            !membership({ $0.canServe || $0.isLeaving })
        else { return nil }
        return .cannotServe(name)
    }
}
