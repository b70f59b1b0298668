import KVAdmin
import KVMetadata
import KVShardMap
import KVStatus
import KVWire

/// Describes the data and the redundancy that a change of placement gives up, as phrases for `Confirmation`.
enum PlacementLosses {
    /// Returns the losses of replacing one shard map with another.
    /// - Parameter status: the cluster's current status, which provides the shards' sizes.
    static func ofReplacing(_ old: ShardMap, with new: ShardMap, _ status: ClusterStatus) -> [String] {
        let erased = new.erasedShards(after: old)
        let kept = new.shards.filter { !new.members(of: $0).isEmpty }
        let notShrunk = kept.filter { new.members(of: $0).count >= old.members(of: $0).count }

        func reductions(of quantity: String, in shards: [Int], _ value: (ShardMap, Int) -> Int) -> [String] {
            let reduced = shards.filter { value(new, $0) < value(old, $0) }
            return Dictionary(grouping: reduced) { "from \(value(old, $0)) to \(value(new, $0))" }
                .map { "reduce the \(quantity) of \($0.value.listedShards) \($0.key)" }.sorted()
        }

        var losses = erased.isEmpty ? [] : ["permanently erase \(erased.listedShards) (\(size(of: erased, status)))"]
        losses += reductions(of: "replicas", in: kept) { $0.members(of: $1).count }
        losses += reductions(of: "minimum of in-sync replicas", in: kept) { $0.minMembers(of: $1) }
        losses += reductions(of: "hosts", in: notShrunk) { map, shard in
            Set(map.members(of: shard).map { map.nodes[$0]?.host }).count
        }
        if new.zones.isEmpty { return losses }
        // Both maps use the new zone names, because relabeling a node does not move it.
        losses += reductions(of: "zones", in: notShrunk) { map, shard in
            Set(map.members(of: shard).map { new.zone(of: $0) ?? old.zone(of: $0) }).count
        }
        return losses
    }

    /// Returns the losses of a policy change.
    /// - Parameter call: sends a request to the cluster. It only receives dry runs.
    /// - Throws: the error with which the cluster would refuse the change.
    static func ofPolicyChange(
        _ change: ChangePolicyRequest,
        call: (ChangePolicyRequest) async throws -> PolicyReport
    ) async throws -> [String] {
        guard change.replicas != nil || change.minMembers != nil else { return [] }
        var preview = change
        preview.isDryRun = true
        let new = try await call(preview)
        preview.replicas = nil
        preview.minMembers = nil
        let old = try await call(preview)
        var losses: [String] = []
        if new.replicas < old.replicas {
            losses.append("reduce the replicas of each shard from \(old.replicas) to \(new.replicas)")
        }
        if new.minMembers < old.minMembers {
            losses.append("reduce the minimum of in-sync replicas from \(old.minMembers) to \(new.minMembers)")
        }
        return losses
    }

    /// Returns the losses of removing nodes from a planned cluster. The planner keeps the number of replicas, but may
    /// have to place them on fewer hosts or in fewer zones. Removing a node that is down gives up nothing.
    static func ofRemoving(_ names: [String], _ admin: Admin) async throws -> [String] {
        guard !names.isEmpty, let status = try? await admin.nodes.status(of: nil) else { return [] }
        let policy = try await admin.call(GetPolicyRequest())
        let nodes = status.map.nodeNames.filter { !policy.removed.contains($0) }
        let staying = nodes.filter { !names.contains($0) }
        guard staying.count >= policy.replicas else { return [] }
        // If no node answers, the cluster is stopped or out of this command's reach, so every node counts.
        let down = status.statuses.isEmpty ? [] : status.nodes.filter(\.isSilent).map(\.name)
        let present = staying + nodes.filter { !down.contains($0) }

        func reduction(of quantity: String, _ domain: (String) -> String?) -> [String] {
            let old = min(policy.replicas, Set(present.map(domain)).count)
            let new = Set(staying.map(domain)).count
            return new < old ? ["reduce the \(quantity) of each shard from \(old) to \(new)"] : []
        }

        let hosts = reduction(of: "hosts") { status.map.nodes[$0]?.host }
        return status.map.zones.isEmpty ? hosts : hosts + reduction(of: "zones") { status.map.zone(of: $0) }
    }

    /// Returns a text such as `20 keys, 1.5 KiB`.
    private static func size(of shards: [Int], _ status: ClusterStatus) -> String {
        let serving = status.statuses.flatMap(\.shards).filter { $0.state == .serving }
        let replicas = Dictionary(grouping: serving, by: \.shard)
        var keys: UInt64 = 0
        var bytes: UInt64 = 0
        for shard in shards {
            guard let replica = replicas[shard]?.first else { return "an unknown number of keys" }
            keys += replica.keys
            bytes += replica.bytes
        }
        return "\(keys) key\(keys == 1 ? "" : "s"), \(ByteSize(bytes: Int(clamping: bytes)))"
    }
}
