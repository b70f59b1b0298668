import KVMetadata
import KVPlanner
import KVShardMap
import KVStatus

/// The result of this node's last planning round, for `shardkv status`.
enum PlannerOutcome: Sendable {
    case plan(Plan, ClusterPolicy)
    case failure(ShardMapError)
    /// The registry has refused the planned map, for this reason.
    case refused(String)

    /// Returns the obstacles to the plan. The planner heeds even a moment's silence, but a healthy node may stall for
    /// that long, so the operator hears only of nodes that are lost.
    func problems(isLost: (String) -> Bool) -> [Problem] {
        switch self {
        case .failure(let error): return [.plannerFails(error)]
        case .refused(let reason): return [.plannedMapRefused(reason)]
        case .plan(var plan, let policy):
            plan.reasons = plan.reasons.filter { reason in
                switch reason {
                case .silent(let nodes), .noSpare(let nodes, _), .tooManySilent(let nodes, _): nodes.allSatisfy(isLost)
                default: true
                }
            }
            return Problem.of(plan, policy)
        }
    }
}
