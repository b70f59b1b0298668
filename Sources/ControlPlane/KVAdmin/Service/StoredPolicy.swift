import KVCore
package import KVMetadata
package import KVRegistry
import KVShardMap
package import KVWire

/// Reads and writes the cluster's policy in the registry.
///
/// The policy tells the planner how to place shards, for example with how many replicas. A cluster is planned if its
/// shard map comes from the planner and not from a file.
package struct StoredPolicy: Sendable {
    private let registry: any Registry
    private let onChange: ChangeObserver

    package init(_ registry: any Registry, onChange: @escaping ChangeObserver = { _ in }) {
        self.registry = registry
        self.onChange = onChange
    }

    /// Applies a change, unless it would leave too few nodes for the replicas.
    /// - Returns: the policy in force. An empty change only reads it.
    func change(_ change: ChangePolicyRequest, at wall: WallTime) async throws(RPCError) -> PolicyReport {
        if change.isDryRun || change == ChangePolicyRequest() {
            return PolicyReport(try await registry.record().policy(after: change, at: wall), at: wall)
        }
        var lines: [String] = []
        let policy: ClusterPolicy
        do {
            policy = try await replace { record throws(RPCError) in
                let next = try record.policy(after: change, at: wall)
                var old = (record.isPlanned ? record.policy : record.policyKeepingMap) ?? next
                old.isPlanned = record.isPlanned
                lines = AuditedPolicy(policy: next, wall: wall).changes(since: AuditedPolicy(policy: old, wall: wall))
                return next
            }
        } catch {
            for line in lines where error.code == .unavailable { onChange("may have \(line)") }
            throw error
        }
        lines.forEach(onChange)
        var report = PolicyReport(policy, at: wall)
        if change.mode == .file, let map = try await registry.record().map { report.shardMap = map.json() }
        return report
    }

    /// Replaces the policy by compare-and-set.
    /// - Parameter next: computes the new policy from the current metadata. It is called again after a conflict with
    ///   another writer.
    @discardableResult
    package func replace(_ next: (ClusterRecord) throws(RPCError) -> ClusterPolicy) async throws(RPCError)
        -> ClusterPolicy
    {
        while true {
            let record = try await registry.record()
            let policy = try next(record)
            if policy == record.policy { return policy }
            do throws(RegistryError) {
                if try await record.replacePolicy(by: policy, in: registry) { return policy }
            } catch { throw RPCError(.unavailable, "the policy may or may not have changed: \(error.message)") }
        }
    }
}

extension ClusterRecord {
    /// The policy to adopt when a cluster switches from a map file to the planner. It is derived from the current map,
    /// and is nil if there is no map.
    var policyKeepingMap: ClusterPolicy? {
        guard var next = map.map(ClusterPolicy.init(keeping:)) else { return nil }
        next.replaceAfterMilliseconds = policy?.replaceAfterMilliseconds ?? next.replaceAfterMilliseconds
        return next
    }

    /// Returns the policy, or throws if the cluster is not planned.
    func plannedPolicy() throws(RPCError) -> ClusterPolicy {
        if let policy, policy.isPlanned { return policy }
        if map != nil { throw RPCError(.failedPrecondition, "the cluster follows a map file: add --mode planned") }
        throw RPCError(
            .failedPrecondition,
            "the registry has no cluster: check --registry, or run shardkv init --registry REGISTRY --nodes N"
        )
    }

    func policy(after change: ChangePolicyRequest, at wall: WallTime) throws(RPCError) -> ClusterPolicy {
        if !isPlanned, change.mode != .sameMode, let kept = policyKeepingMap {
            return try applying(change, to: kept, at: wall)
        }
        return try applying(change, to: plannedPolicy(), at: wall)
    }

    /// Returns `policy` with the change applied.
    /// - Throws: INVALID_ARGUMENT for an invalid change, or FAILED_PRECONDITION if too few nodes would remain.
    func applying(_ change: ChangePolicyRequest, to policy: ClusterPolicy, at wall: WallTime) throws(RPCError)
        -> ClusterPolicy
    {
        if let fault = change.fault { throw RPCError(.invalidArgument, fault) }
        guard change.shardMap.isEmpty else { throw RPCError(.failedPrecondition, MapPublisher.plannedRefusal) }
        guard change.address.isEmpty, change.zone.isEmpty else {
            throw RPCError(.failedPrecondition, "the cluster is planned: give --address and --zone to the new server")
        }
        try requireKnown(change.remove)
        var policy = policy
        policy.isPlanned = change.mode != .file
        policy.removed = policy.removed.union(change.remove).subtracting(change.add)
        policy.replicas = change.replicas ?? policy.replicas
        policy.replaceAfterMilliseconds = change.replaceAfterMilliseconds ?? policy.replaceAfterMilliseconds
        if let pause = change.pauseMilliseconds {
            policy.pausedUntilMilliseconds = pause == 0 ? 0 : wall.milliseconds + pause
        }
        if change.replicas != nil || !change.remove.isEmpty { try requireNodes(for: policy) }
        guard let minimum = change.minMembers else { return policy }
        guard minimum <= policy.replicas else {
            let message = "--min-members is \(minimum), and a shard has only \(policy.replicas) replicas"
            throw RPCError(.invalidArgument, message)
        }
        policy.minMembers = minimum == 0 ? nil : minimum
        return policy
    }

    /// The nodes of the map or, before the first map exists, all registered nodes.
    var nodeNames: [String] { map?.nodeNames ?? registrations.keys.sorted(by: NaturalOrder.precedes) }

    func requireKnown(_ names: [String]) throws(RPCError) {
        let known = Set(registrations.keys).union(nodeNames).union(policy?.removed ?? [])
        guard let unknown = names.first(where: { !known.contains($0) }) else { return }
        throw RPCError(.invalidArgument, "there is no node \(unknown); there are \(nodeNames.joined(separator: ", "))")
    }

    /// Throws unless enough nodes stay for the policy's replicas.
    private func requireNodes(for policy: ClusterPolicy) throws(RPCError) {
        let count = map.map { $0.nodes.keys.count { !policy.removed.contains($0) } } ?? policy.nodeCount
        guard count < policy.replicas else { return }
        throw RPCError(
            .failedPrecondition,
            "\(count) node\(count == 1 ? "" : "s") cannot hold \(policy.replicas) replicas of a shard: "
                + "start another node first and wait until shardkv status lists it, or choose fewer replicas"
        )
    }
}

extension ChangePolicyRequest {
    /// The longest duration that a policy accepts: 100 years.
    private static let maxMilliseconds: UInt64 = 36_500 * 86_400_000
    /// The most nodes that a request may name, which bounds the time to answer it.
    private static let maxNames = 1000

    /// Why this change is invalid for any cluster, or nil if it is valid.
    package var fault: String? {
        if add.count + remove.count > Self.maxNames { return "name at most \(Self.maxNames) nodes at once" }
        if !(1...255).contains(replicas ?? 1) { return "--replicas must be 1…255" }
        if !(0...255).contains(minMembers ?? 0) { return "--min-members must be 0…255" }
        if !(1000...Self.maxMilliseconds).contains(replaceAfterMilliseconds ?? 1000) {
            return "--replace-after must be at least 1s, and at most 100 years"
        }
        if pauseMilliseconds ?? 0 > Self.maxMilliseconds { return "--pause must be at most 100 years" }
        if mode == .file, self != Self(mode: .file) { return "--mode file has no policy: edit the map instead" }
        if !address.isEmpty, NodeAddress(parsing: address) == nil { return "--address must be HOST:PORT" }
        if !address.isEmpty || !zone.isEmpty, add.count != 1 { return "--address and --zone describe one new node" }
        if let both = add.first(where: remove.contains) { return "\(both) cannot be both added and removed" }
        if !shardMap.isEmpty, !add.isEmpty || !remove.isEmpty { return "give either a shard map, or nodes" }
        return nil
    }

    /// Whether the request has nothing that only the planner would follow.
    var fitsMapFile: Bool {
        mode == .sameMode && replicas == nil && minMembers == nil && replaceAfterMilliseconds == nil
            && pauseMilliseconds == nil
    }
}

extension PolicyReport {
    init(_ policy: ClusterPolicy, at wall: WallTime) {
        self.init()
        guard policy.isPlanned else { return }
        isPlanned = true
        shards = policy.shardCount
        replicas = policy.replicas
        minMembers = min(replicas, policy.minMembers ?? (replicas >= 3 ? 2 : 1))
        replaceAfterMilliseconds = policy.replaceAfterMilliseconds
        pausedMilliseconds = WallTime(milliseconds: policy.pausedUntilMilliseconds).milliseconds(since: wall)
        removed = policy.removed.sorted(by: NaturalOrder.precedes)
    }
}
