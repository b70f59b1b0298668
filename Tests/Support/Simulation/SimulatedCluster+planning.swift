internal import KVAdmin
internal import KVMembership
package import KVMetadata
import KVPlanner
internal import KVRegistry
internal import KVShardMap
internal import KVWire

/// What an operator sees of a planned cluster, and does to it.
extension SimulatedCluster {
    private func entry(_ key: String) -> RegistryEntry? { registry.table.entries(since: 0).first { $0.key == key } }

    package var policy: ClusterPolicy? { entry(ClusterPolicy.key).flatMap { try? ClusterPolicy(json: $0.value) } }

    /// Puts a policy in force at once.
    package func setPolicy(_ policy: ClusterPolicy) {
        administerAtOnce { _, registry in try await StoredPolicy(registry).replace { _ in policy } }
    }

    /// Time passes until the nodes serve one map for a while, with nothing left to do. If the planner is at rest
    /// because a replica fits nowhere, the operator follows its advice, and adds memory.
    /// - Returns: what is wrong with the last map.
    package func bringPlannerToRest() -> [String] {
        var faults = ["there is no map"]
        var (revision, quietLeases) = (registry.table.revision, 0)
        // A node that was dropped more than once waits before it joins again.
        for _ in 0..<400 where quietLeases < 3 || !faults.isEmpty {
            run(milliseconds: times.lease)
            quietLeases = registry.table.revision == revision ? quietLeases + 1 : 0
            revision = registry.table.revision
            if let map, let policy { faults = placementFaults(map, policy) }
        }
        if quietLeases < 3 { return faults + ["the planner does not come to rest"] }
        guard !faults.isEmpty, lacksRoomForReplicas else { return faults }
        log("the nodes get more memory")
        liftMemoryLimits()
        return bringPlannerToRest()
    }

    /// Whether all replicas of the map serve, but the documented limit of 80 % keeps a shard of a removed node, or each
    /// shard with too few replicas, off all other nodes (docs/concepts/placement.md).
    private var lacksRoomForReplicas: Bool {
        guard let map, let policy, isSettled(map) else { return false }
        let statuses = Set(processes.keys).subtracting(policy.removed).compactMap(status)
        let incomplete = map.shards.filter { map.members(of: $0).count < policy.replicas }
        func fitsNowhere(_ shard: Int) -> Bool {
            let sizes = statuses.flatMap(\.shards).filter { $0.shard == shard }.map {
                Planner.Memory.bytes(keys: Int($0.keys + $0.tombstones), bytes: Int($0.bytes))
            }
            func lacksRoom(_ node: GetStatusResponse) -> Bool {
                let bytes = node.memoryBytes + UInt64(sizes.max() ?? 0)
                return node.memoryLimitBytes > 0 && bytes > node.memoryLimitBytes / 100 * 80
            }
            let others = statuses.filter { !map.members(of: shard).contains($0.node) }
            return !others.isEmpty && others.allSatisfy(lacksRoom)
        }
        return !incomplete.isEmpty && incomplete.allSatisfy(fitsNowhere)
            || policy.removed.flatMap(map.shards(of:)).contains(where: fitsNowhere)
    }

    private func placementFaults(_ map: ShardMap, _ policy: ClusterPolicy) -> [String] {
        var faults = map.exposures.map { "\($0.shards.listedShards): \($0.summary)" }
        if !isSettled(map) { faults.append("not all replicas of the planner's map serve") }
        let wanted = Set(processes.keys).subtracting(policy.removed)
        if Set(map.nodes.keys) != wanted { faults.append("the map has \(map.nodeNames), not \(wanted.sorted())") }
        let moved = map.nodeNames.filter { map.nodes[$0] != address(of: $0) }
        if !moved.isEmpty { faults.append("the map has earlier addresses of \(moved)") }
        let uneven = map.shards.filter { map.members(of: $0).count != policy.replicas }
        if !uneven.isEmpty { faults.append("\(uneven.listedShards): not \(policy.replicas) replicas") }
        for names in Dictionary(grouping: map.nodeNames, by: { map.zones[$0] }).values {
            let counts = names.map { map.shards(of: $0).count }
            // A large cluster's nodes may have from 75 to 120 % of their share, give or take one (see `Planner`).
            let tolerance = map.nodes.count > 7 ? 2 + counts.max()! * 45 / 120 : 1
            if counts.max()! - counts.min()! > tolerance { faults.append("\(names) have \(counts) shards") }
        }
        return faults.sorted()
    }
}
