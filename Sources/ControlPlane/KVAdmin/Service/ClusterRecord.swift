package import KVMetadata
package import KVRegistry
package import KVShardMap
import KVWire

/// A decoded snapshot of all cluster metadata in the registry.
package struct ClusterRecord: Sendable {
    package private(set) var identity: ClusterIdentity?
    /// The placement policy, or nil if the cluster has only ever used map files.
    package private(set) var policy: ClusterPolicy?
    package private(set) var map: ShardMap?
    package private(set) var registrations: [String: (node: NodeRegistration, incarnation: UInt64)] = [:]
    package private(set) var views: [Int: ShardView] = [:]
    /// The cluster's settings with their registry revision, or nil if no server has started yet.
    package private(set) var settings: (value: ClusterSettings, revision: UInt64)?
    /// The settings that `shardkv init` left for the first server.
    package private(set) var initialSettings: (value: SettingsChange, revision: UInt64)?
    private var policyRevision: UInt64 = 0
    private var mapEntry: RegistryEntry?

    package var isPlanned: Bool { policy?.isPlanned == true }

    /// The nodes that the shard map or a view (a shard's list of current replicas) names. Before the first map, these
    /// are all nodes that have registered.
    package var nodesInUse: Set<String> {
        guard let map else { return Set(registrations.keys) }
        return Set(map.nodes.keys).union(views.values.flatMap(\.replicas).map(\.node))
    }

    /// - Throws: if the registry fails, or one of its values cannot be read.
    package init(reading registry: any Registry) async throws(RegistryError) {
        try self.init(await registry.read().entries, of: registry)
    }

    /// - Throws: if one of the values cannot be read.
    package init(_ entries: [RegistryEntry], of registry: any Registry) throws(RegistryError) {
        for entry in entries {
            let parts = entry.key.split(separator: "/", maxSplits: 1).map(String.init)
            switch parts.first {
            case "cluster": identity = try registry.value(of: entry) as ClusterIdentity
            case ClusterPolicy.key:
                policy = try registry.value(of: entry) as ClusterPolicy
                policyRevision = entry.revision
            case ClusterSettings.key: settings = (try registry.value(of: entry), entry.revision)
            case SettingsChange.initialKey: initialSettings = (try registry.value(of: entry), entry.revision)
            case "map":
                map = try? ShardMap(json: entry.value)
                mapEntry = entry
                if map == nil { throw registry.unreadable(entry, "it is not a shard map") }
            case "node" where parts.count == 2:
                let registration: NodeRegistration = try registry.value(of: entry)
                registrations[parts[1]] = (registration, registration.incarnation ?? entry.revision)
            case "shard" where parts.count == 2:
                if let shard = Int(parts[1]) { views[shard] = try registry.value(of: entry) as ShardView }
            default: break
            }
        }
    }

    /// Replaces the policy by compare-and-set. Afterwards, no map that was computed from the old policy can be written.
    /// - Returns: false if the policy has changed since this record was read, and nothing was written.
    func replacePolicy(by policy: ClusterPolicy, in registry: any Registry) async throws(RegistryError) -> Bool {
        let change = RegistryChange(key: ClusterPolicy.key, expected: policyRevision, value: policy.json)
        guard case .written? = try await registry.replace([change]).first else { return false }
        // Rewrite the map to raise its revision. The compare-and-set of anybody who read the old policy then fails.
        var entry = mapEntry
        while let map = entry {
            let same = RegistryChange(key: map.key, expected: map.revision, value: map.value)
            guard case .conflict(let newer)? = try await registry.replace([same]).first else { break }
            entry = newer
        }
        return true
    }
}

extension Registry {
    /// Reads the cluster's metadata. Throws UNAVAILABLE if the registry fails.
    func record() async throws(RPCError) -> ClusterRecord {
        do throws(RegistryError) { return try await ClusterRecord(reading: self) } catch {
            throw RPCError(.unavailable, error.message)
        }
    }

    /// - Throws: if the value is malformed, or has a newer format.
    package func value<Value: RegistryValue>(of entry: RegistryEntry) throws(RegistryError) -> Value {
        do { return try Value(json: entry.value) } catch { throw unreadable(entry, error.description) }
    }

    func unreadable(_ entry: RegistryEntry, _ reason: String) -> RegistryError {
        RegistryError(
            .unusable,
            "the entry \(entry.key) of \(location) is damaged, or was written by a newer release: \(reason); upgrade, "
                + "or restore the last valid value"
        )
    }
}
