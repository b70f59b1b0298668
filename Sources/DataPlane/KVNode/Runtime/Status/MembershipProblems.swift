import KVCore
import KVMembership
import KVMetadata
import KVReplica
import KVShardMap
import KVStatus

/// Turns the replication coordinator's state of this node's shards into problems for `shardkv status`. Problems that
/// only show when the reports of several nodes are compared, such as network faults, are found by the cluster's status.
struct MembershipProblems {
    /// For how long a loss of data makes the cluster unready. Afterwards it is only a notice.
    private static let freshLossMilliseconds: UInt64 = 600_000

    let node: NodeContext

    /// Returns the problems of this node's shards and peers.
    /// - Parameter plannerOutcome: counts only if this node is the one that plans.
    func find(in membership: MembershipDriver, plannerOutcome: PlannerOutcome?) -> [Problem] {
        let wall = node.clock.wall
        let backupPath = node.settings.value.backupPath
        return membership.withCoordinator { coordinator in
            let status = coordinator.status
            var problems = lossProblems(status, wall: wall, backupPath: backupPath) + waitProblems(status)
            problems += Self.grouped(status.belowMinimum.map { ($0.shard, [$0.reason] + $0.missing) }).map {
                .tooFewMembers($0[0], shards: $1, missing: Array($0.dropFirst()), isPlanned: status.policy != nil)
            }
            if let (key, value) = coordinator.unreadableValues.min(by: { $0.key < $1.key }) {
                problems.append(.registryValueUnreadable(at: node.name, key: key, value.reason))
            }
            if let (shards, nodes) = status.overdueFailover { problems.append(.failoverOverdue(shards, from: nodes)) }
            problems += status.fullFollowers.filter(\.isOutOfMemory).map { .followerFull($0.node) }
            problems += status.slowNodes.map(Problem.nodeSlow)
            if status.isReplaced { problems.append(.nodeReplaced(node.name)) }
            problems += status.exposures.map(Problem.exposed)
            guard coordinator.isFirstPlanner, let plannerOutcome else { return problems }
            return problems + plannerOutcome.problems(isLost: status.isLost)
        }
    }

    private func lossProblems(_ status: MembershipStatus, wall: WallTime, backupPath: String?) -> [Problem] {
        let losses = status.losses
        let freshSince = wall.earlier(by: Self.freshLossMilliseconds).milliseconds
        let fresh = Set(losses.filter { $0.loss.wallMilliseconds >= freshSince }.map { RecordLoss($0.loss) })
        return Self.grouped(losses.map { ($0.shard, RecordLoss($0.loss)) }).map { loss, shards in
            let isRepaired = shards.compactMap(status.view).allSatisfy { view in
                view.gaps.contains { $0.view == view.loss?.view && $0.repairedIn > 0 }
            }
            let isAvoidable = loss.kind == .everything && !loss.nodes.contains(where: status.hasDisk)
            return .recordsLost(
                loss,
                shards: shards,
                isFresh: fresh.contains(loss),
                isAvoidable: isAvoidable,
                isRepaired: isRepaired,
                backupPath: backupPath
            )
        }
    }

    private func waitProblems(_ status: MembershipStatus) -> [Problem] {
        Self.grouped(status.waits).map { wait, shards in
            switch wait {
            case .nodes(let others): .shardsWait(shards, at: node.name, for: others)
            case .dispensableNodes(let others):
                .shardsWaitBriefly(shards, for: others, seconds: node.times.absence / 1000)
            case .incompleteDisks(let others): .disksIncomplete(of: others, shards: shards)
            case .disks(let others): .disksMissing(of: others, shards: shards)
            }
        }
    }

    /// Groups shards by equal findings, in the order in which the findings first occur.
    private static func grouped<Finding: Hashable>(_ findings: [(Int, Finding)]) -> [(Finding, [Int])] {
        var groups: [(Finding, [Int])] = []
        var places: [Finding: Int] = [:]
        for (shard, finding) in findings {
            if let place = places[finding] {
                groups[place].1.append(shard)
            } else {
                places[finding] = groups.count
                groups.append((finding, [shard]))
            }
        }
        return groups
    }
}
