import KVCore
import KVMembership
import KVSharding
import Synchronization

/// Words what this node knows by itself of its shards. The cluster's status judges other nodes and the network.
extension Node {
    /// For how long a loss is more than a notice, so that the cluster is not ready.
    private static let freshLossMilliseconds: UInt64 = 600_000

    var membershipProblems: [Problem] {
        let (wall, plannerProblems) = (environment.wall, info.statusInputs.withLock { $0.plannerProblems })
        return replication.withLock { coordinator in
            let status = coordinator.status
            var problems = lossProblems(status, wall: wall) + waitProblems(status) + clockProblems(status)
            problems += Self.grouped(status.belowMinimum.map { ($0.shard, [$0.reason] + $0.missing) }).map {
                .tooFewMembers($0[0], shards: $1, missing: Array($0.dropFirst()), isPlanned: status.policy != nil)
            }
            if let (key, value) = coordinator.unreadableValues.min(by: { $0.key < $1.key }) {
                problems.append(.registryValueUnreadable(at: name, key: key, value.reason))
            }
            problems += status.slowNodes.map(Problem.nodeSlow)
            if status.isReplaced { problems.append(.nodeReplaced(name)) }
            return problems + status.exposures.map(Problem.exposed)
                + (coordinator.isFirstPlanner ? plannerProblems : [])
        }
    }

    private func lossProblems(_ status: MembershipStatus, wall: WallTime) -> [Problem] {
        let losses = status.losses
        let freshSince = wall.earlier(by: Self.freshLossMilliseconds).milliseconds
        let fresh = Set(losses.filter { $0.loss.wallMilliseconds >= freshSince }.map { RecordLoss($0.loss) })
        return Self.grouped(losses.map { ($0.shard, RecordLoss($0.loss)) }).map { loss, shards in
            let isAvoidable = loss.kind == .everything && !loss.nodes.contains(where: status.hasDisk)
            return .recordsLost(loss, shards: shards, isFresh: fresh.contains(loss), isAvoidable: isAvoidable)
        }
    }

    private func waitProblems(_ status: MembershipStatus) -> [Problem] {
        Self.grouped(status.waits).map { wait, shards in
            switch wait {
            case .nodes(let others): .shardsWait(shards, at: name, for: others)
            case .dispensableNodes(let others): .shardsWaitBriefly(shards, for: others, seconds: times.absence / 1000)
            case .disks(let others): .disksMissing(of: others, shards: shards)
            }
        }
    }

    /// The clock that differs from most others is the wrong one. With two nodes, that cannot be decided.
    private func clockProblems(_ status: MembershipStatus) -> [Problem] {
        var clocks = [(node: name, ahead: Int64(0))]
        for other in status.map?.nodeNames ?? [] where !status.isLost(other) {
            if let ahead = status.clockAhead(of: other) { clocks.append((other, ahead)) }
        }
        clocks.sort { $0.ahead < $1.ahead }
        let (usual, tolerance) = (clocks[clocks.count / 2].ahead, MembershipStatus.clockTolerance)
        let wrong = clocks.filter { ($0.ahead &- usual).magnitude > tolerance }.map(\.node)
        if wrong.isEmpty { return [] }
        let groups = clocks.count == 2 ? [clocks.map(\.node).sorted()] : wrong.sorted().map { [$0] }
        return groups.map { .clockDiffers($0, limitSeconds: Int64(tolerance / 1000)) }
    }

    /// The shards that have each finding in common, in the order of their first shards.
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
