package import KVMetadata
package import KVPlanner
package import KVShardMap

/// Notes about where the replicas are. None of them keeps a cluster from being ready.
extension Problem {
    package static func exposed(_ exposure: ShardMap.Exposure) -> Problem {
        Problem(
            .shardsExposed,
            .notice,
            about: .shards,
            shards: exposure.shards,
            exposure.summary,
            remedy: "assign these shards a node in another location"
        )
    }

    /// Returns a notice for the postponed moves of a plan, and one for each of its obstacles.
    package static func of(_ plan: Plan, _ policy: ClusterPolicy) -> [Problem] {
        // A planner that hears few nodes may itself be partitioned, so it does not advise removing them.
        for case .tooManySilent(let silent, let nodeCount) in plan.reasons where 2 * silent.count > nodeCount {
            let summary = "the planner cannot reach \(silent.count) of \(nodeCount) nodes, and may itself be cut off"
            return [Problem(.plannerWaits, .notice, summary, remedy: "check the network, and bring those nodes back")]
        }
        let count = plan.laterMoves.count
        let later =
            "the planner will move \(count) more replica\(count == 1 ? "" : "s") after the current copies finish"
        return (count > 0 ? [Problem(.plannerWaits, .notice, later, remedy: "")] : [])
            + plan.reasons.map { reason in
                let (summary, remedy) = reason.words(policy)
                return Problem(.plannerWaits, .notice, nodes: nodesToGiveUp(for: reason), summary, remedy: remedy)
            }
    }

    /// The nodes that the reason's remedy would remove or stop.
    private static func nodesToGiveUp(for reason: Plan.Reason) -> [String] {
        switch reason {
        case .silent(let nodes), .stalled(let nodes, true), .removedRuns(let nodes), .tooManySilent(let nodes, _): nodes
        default: []
        }
    }

    package static func plannerFails(_ error: ShardMapError) -> Problem {
        Problem(
            .plannerWaits,
            .warning,
            "the planner cannot find a valid shard map: \(error.summary)",
            remedy: "stop that node, and correct its options"
        )
    }

    /// - Parameter reason: the registry's error message.
    package static func plannedMapRefused(_ reason: String) -> Problem {
        Problem(.plannerWaits, .critical, "the planner cannot store the next shard map", remedy: reason)
    }
}
