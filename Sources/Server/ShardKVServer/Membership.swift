import KVAdmin
import KVCluster
import KVRegistries
import KVRegistry
import KVSharding

/// A server's access to its cluster's registry, through which it learns the cluster's identity and registers as a node.
struct Membership: Sendable {
    let registry: GenerationalRegistry
    let node: String
    let process: UInt64

    /// Opens the registry, and claims the node's name there.
    /// - Parameter openRegistry: returns nil to use the local directory registry that belongs to the map file.
    static func join(
        openRegistry: () throws(RegistryError) -> (any Registry)?,
        mapPath: String,
        map: ShardMap?,
        node: String
    ) async throws(RegistryError) -> Membership {
        // Numbers below 2^53 are exact in every JSON implementation.
        let process = UInt64.random(in: 1..<1 << 53)
        do throws(RegistryError) {
            let registry: any Registry
            if let named = try openRegistry() {
                registry = named
            } else {
                if let map, let remote = map.nodes.values.first(where: { !$0.isLocal }) {
                    throw RegistryError(
                        .unusable,
                        """
                        \(remote) is not an address of this machine: servers on several machines need etcd; \
                        add --registry etcd://HOST:2379, the same for all
                        """
                    )
                }
                registry = try RegistryLocation().open(map: mapPath, node: node, process: process) { path in
                    (try? ShardMap(path: path)).map { Set($0.nodeNames) }
                }
            }
            try await registry.begin(process: process, node: node)
            return Membership(registry: GenerationalRegistry(registry), node: node, process: process)
        } catch { throw RegistryError(.unusable, "\(node) can't join its cluster: \(error.message)") }
    }

    /// Returns the cluster's identity from the registry. If there is none yet, it creates one with `routing`, or throws
    /// if `routing` is nil.
    func identity(routing: KeyRouting?, fileSecret: String? = nil) async throws(RegistryError)
        -> ClusterIdentity
    {
        while true {
            if let entry = try await entry("cluster") { return try registry.value(of: entry) }
            guard let routing else {
                throw RegistryError(.unusable, "\(registry.location) has no cluster: give the servers' --registry")
            }
            let identity = ClusterIdentity(routing: routing, fileSecret: fileSecret)
            _ = try await registry.replace([RegistryChange(key: "cluster", expected: 0, value: identity.json)])
        }
    }

    /// Stores the fingerprint of the secret that this server uses, which is the first in its file. So the registry
    /// follows a rotation, and afterwards refuses a server that has only the old secret.
    func recordFingerprint(of fileSecret: String) async throws(RegistryError) {
        while let stored = try await entry("cluster") {
            var identity: ClusterIdentity = try registry.value(of: stored)
            _ = try identity.unlocked(by: fileSecret)
            if identity.secret == ClusterIdentity.entry(fileSecret) { return }
            identity.secret = ClusterIdentity.entry(fileSecret)
            _ = try await registry.replace([
                RegistryChange(key: stored.key, expected: stored.revision, value: identity.json)
            ])
        }
    }

    /// Publishes the node's address, and the process that serves as the node from now on.
    /// - Returns: the node's incarnation, which is the registry revision of this write.
    func register(at address: NodeAddress, redis: NodeAddress?, zone: String?, disk: UInt64?)
        async throws(RegistryError)
        -> UInt64
    {
        let key = "node/\(node)"
        var registration = NodeRegistration(address: address, process: process, zone: zone, disk: disk)
        registration.redisAddress = redis
        let value = registration.json
        while true {
            let expected = try await entry(key)?.revision ?? 0
            let outcomes = try await registry.replace([RegistryChange(key: key, expected: expected, value: value)])
            if case .written(let revision)? = outcomes.first { return revision }
        }
    }

    func entry(_ key: String) async throws(RegistryError) -> RegistryEntry? {
        try await registry.read().entries.first { $0.key == key }
    }
}
