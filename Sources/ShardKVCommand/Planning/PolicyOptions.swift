import ArgumentParser
import Glibc
import KVRegistry
import KVSharding
import KVWire
import ShardKV
import ShardKVServer

/// The options of commands that read or change the policy. They need access to the registry, which any node names.
struct PolicyOptions: ParsableArguments {
    @OptionGroup var registry: RegistryOptions
    @OptionGroup var client: ClientOptions

    func open() async throws(CommandFailure) -> OperatedCluster {
        if registry.location != nil { return try OperatedCluster(registry) }
        let status = try await client.withClient { connection throws(CommandFailure) in
            let map = try await client.shardMap(of: connection)
            return await ClusterStatus.ask(connection, map, timeout: client.plainTimeout)
        }
        return try await OperatedCluster(namedIn: status, registry)
    }

    /// Asks the nodes of a map from the registry.
    func status(_ map: ShardMap) async throws(CommandFailure) -> ClusterStatus {
        try await client.withClient {
            $0.shardMap = .json(Array(map.json().utf8))
        } _: { connection throws(CommandFailure) in
            await ClusterStatus.ask(connection, map, timeout: client.plainTimeout)
        }
    }
}

/// A cluster as a command sees it through the registry.
struct OperatedCluster {
    let registry: any Registry

    init(_ options: RegistryOptions) throws(CommandFailure) {
        let registry: (any Registry)?
        do throws(RegistryError) { registry = try options.open() } catch { throw CommandFailure(error.message) }
        guard let registry else { throw CommandFailure("name the servers' --registry") }
        self.registry = registry
    }

    /// Opens the registry that the nodes use.
    init(namedIn status: ClusterStatus, _ options: RegistryOptions) async throws(CommandFailure) {
        guard let node = status.nodes.lazy.compactMap({ try? $0.answer.get() }).first else {
            throw CommandFailure(
                "no node answers, so the registry is unknown: add --registry. \(status.faults.first ?? "")"
            )
        }
        // Files of another user would lock the servers out.
        var folder = stat()
        guard node.registry.hasPrefix("etcd://") || stat(node.registry, &folder) == 0 && folder.st_uid == geteuid()
        else {
            throw CommandFailure(
                "the registry is the directory \(node.registry): run this command on the servers' machine, as their user"
            )
        }
        var options = options
        options.location = node.registry
        try self.init(options)
        guard try await read().identity?.name == node.cluster else {
            throw CommandFailure("from here \(node.registry) is not the registry of these nodes: add --registry")
        }
    }

    func read() async throws(CommandFailure) -> ClusterRecord {
        do throws(RegistryError) { return try await ClusterRecord(reading: registry) } catch {
            throw CommandFailure(error.message)
        }
    }

    /// Changes the policy by compare-and-set.
    /// - Parameter next: makes the policy from what the registry holds. It runs again if another command was faster.
    @discardableResult
    func changePolicy(
        _ next: (ClusterRecord) throws(CommandFailure) -> ClusterPolicy
    ) async throws(CommandFailure) -> ClusterPolicy {
        while true {
            let record = try await read()
            let policy = try next(record)
            if policy == record.policy { return policy }
            do throws(RegistryError) {
                if try await record.replacePolicy(by: policy, in: registry) { return policy }
            } catch { throw CommandFailure(error.message) }
        }
    }
}

extension ClusterRecord {
    /// - Parameter instead: what to do in a cluster that follows a map file.
    func plannedPolicy(or instead: String) throws(CommandFailure) -> ClusterPolicy {
        if let policy, policy.isPlanned { return policy }
        if map == nil { throw CommandFailure("the registry has no cluster: check --registry, or run shardkv init") }
        throw CommandFailure("the cluster follows a map file: \(instead)")
    }

    /// The policy with which a cluster that follows a map file would be planned; nil = there is no map.
    var policyKeepingMap: ClusterPolicy? {
        guard var next = map.map(ClusterPolicy.init(keeping:)) else { return nil }
        next.replaceAfterMilliseconds = policy?.replaceAfterMilliseconds ?? next.replaceAfterMilliseconds
        return next
    }

    /// Throws unless enough nodes stay for the policy's replicas.
    func requireNodes(for policy: ClusterPolicy) throws(CommandFailure) {
        let count = map.map { $0.nodes.keys.count { !policy.removed.contains($0) } } ?? policy.nodeCount
        guard count < policy.replicas else { return }
        throw CommandFailure(
            "\(count) node\(count == 1 ? "" : "s") cannot hold \(policy.replicas) replicas of a shard: "
                + "start another node first and wait until shardkv status lists it, or choose fewer replicas"
        )
    }
}
