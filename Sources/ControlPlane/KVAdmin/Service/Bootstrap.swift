import KVCore
package import KVMetadata
import KVRegistry
package import KVWire

/// Bootstraps a planned cluster. It has no request in admin.proto, because no node serves before it.
package struct Bootstrap {
    package struct Outcome {
        /// What has happened, in one line.
        package let headline: String
        package let policy: PolicyReport
        /// The chosen settings that are not in force, because the cluster has others already.
        package let ignored: SettingsChange
    }

    private let nodeCount: Int
    private let shardCount: Int?
    private let policy: ChangePolicyRequest
    private let settings: SettingsChange

    /// - Parameters:
    ///   - nodeCount: how many nodes the first shard map waits for.
    ///   - shardCount: nil for the default.
    ///   - policy: the differences from the default policy.
    ///   - settings: the choices from which the first server creates the settings.
    package init(
        nodeCount: Int,
        shardCount: Int?,
        policy: ChangePolicyRequest = ChangePolicyRequest(),
        settings: SettingsChange = SettingsChange()
    ) {
        self.nodeCount = nodeCount
        self.shardCount = shardCount
        self.policy = policy
        self.settings = settings
    }

    /// Writes the settings and the policy. A cluster that has a policy and a shard map stays as it is.
    package func run(on service: AdminService) async throws(RPCError) -> Outcome {
        // Store the settings first, because waiting servers start as soon as the policy exists.
        let existing: ClusterSettings?
        do throws(RegistryError) { existing = try await StoredSettings(service.registry).prepare(settings) } catch {
            throw RPCError(.unavailable, error.message)
        }
        if let existing, let objection = settings.objection(toLevelWithDisks: existing.durability != .memory) {
            throw RPCError(.failedPrecondition, objection)
        }
        var headline = ""
        let written = try await StoredPolicy(service.registry).replace { record throws(RPCError) in
            if let kept = record.policy, record.map != nil {
                headline = "the cluster exists, and nothing was changed; to change the cluster, use shardkv policy"
                return kept
            }
            headline =
                record.map == nil
                ? "the cluster starts when \(nodeCount) node\(nodeCount == 1 ? " runs" : "s run")"
                : "the cluster is planned now"
            return try firstPolicy(in: record, at: service.clock.wall)
        }
        let ignored = existing.map(settings.differing(from:)) ?? SettingsChange()
        return Outcome(headline: headline, policy: PolicyReport(written, at: service.clock.wall), ignored: ignored)
    }

    private func firstPolicy(in record: ClusterRecord, at wall: WallTime) throws(RPCError) -> ClusterPolicy {
        let count = record.identity?.shardCount ?? shardCount ?? ClusterPolicy.defaultShardCount
        if let shardCount, shardCount != count {
            throw RPCError(
                .invalidArgument,
                "the cluster has \(count) shards, and that number cannot be changed: omit --shards"
            )
        }
        guard record.identity != nil || count <= ClusterPolicy.maxNewShards else {
            throw RPCError(.invalidArgument, "too many shards: --shards must be 1…\(ClusterPolicy.maxNewShards)")
        }
        let replicas = min(nodeCount, ClusterPolicy.defaultReplicas)
        let fresh = ClusterPolicy(nodeCount: nodeCount, shardCount: count, replicas: replicas)
        return try record.applying(policy, to: record.policyKeepingMap ?? fresh, at: wall)
    }
}
