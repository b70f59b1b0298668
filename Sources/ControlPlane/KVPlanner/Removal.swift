import KVMetadata
package import KVShardMap

/// The planner's progress in moving all shards off some removed nodes, and the obstacles to finishing.
package struct Removal: Sendable {
    /// The number of replicas that the removed nodes still hold or copy, or that the shard map assigns to them.
    package private(set) var replicaCount = 0
    /// The reasons why the removal cannot finish without an operator, each with its remedy.
    package private(set) var obstacles: [String] = []
    /// The shards that have no reachable in-sync replica, and whose last copy may be on a removed node.
    package private(set) var lastCopies: [Int] = []

    /// - Parameter planner: a planner whose policy lists the nodes as removed.
    /// - Throws: any error of `Planner.plan()`.
    package init(of names: [String], _ planner: Planner) throws(ShardMapError) {
        guard let map = planner.map else { return }
        func canHold(_ name: String) -> Bool { planner.conditions[name]?.canJoin == true }
        func isLive(_ member: ShardView.Replica) -> Bool {
            let hasRestarted = planner.registrations[member.node]?.incarnation ?? 0 > member.incarnation
            return planner.conditions[member.node]?.answers == true && !hasRestarted
        }
        var listed = Set<Int>()
        var blockers = Set<String>()
        var isMember = false
        for shard in map.shards {
            let owners = map.members(of: shard)
            let view = planner.views[shard - 1]
            let members = view?.members.map(\.node) ?? []
            // A former replica counts while the shard needs a recovery, which may choose that copy (R15).
            let former = view?.members.contains(where: isLive) == true ? [] : (view?.former ?? []).map(\.replica.node)
            replicaCount += names.count { owners.contains($0) || view?.replica($0) != nil || former.contains($0) }
            if owners.contains(where: names.contains) { listed.insert(shard) }
            let live = members.filter { planner.conditions[$0]?.answers == true }
            let holders = (view?.replicas ?? []).map(\.node) + (view?.former ?? []).map(\.replica.node)
            if live.isEmpty, holders.contains(where: names.contains) { lastCopies.append(shard) }
            // A replica leaves only when all nodes that the map assigns to the shard are in sync.
            guard live.contains(where: names.contains) else { continue }
            isMember = true
            blockers.formUnion(
                owners.filter { !planner.policy.removed.contains($0) && !live.contains($0) && !canHold($0) }
            )
        }
        guard replicaCount > 0 else { return }
        if !blockers.isEmpty {
            let others = blockers.sorted(by: NaturalOrder.precedes)
            let remaining = Set(map.nodes.keys).subtracting(planner.policy.removed).subtracting(others).count
            obstacles.append(
                "shards of \(names.listed) also lack \(others.listed): bring \(others.listed) back, or "
                    + Plan.Reason.removalAdvice(others + names, remaining: remaining, planner.policy)
            )
        }
        let reasons = try planner.plan().reasons
        let lacksTarget = reasons.contains {
            if case .noTarget(let shards) = $0 { !listed.isDisjoint(with: shards) } else { false }
        }
        for reason in reasons {
            switch reason {
            case .paused: break
            case .noTarget where lacksTarget, .full where lacksTarget, .tooManySilent where isMember: break
            default: continue
            }
            let (summary, remedy) = reason.words(planner.policy)
            obstacles.append("\(summary): \(remedy)")
        }
    }
}
