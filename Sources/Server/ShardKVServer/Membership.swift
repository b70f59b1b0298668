import KVAdmin
import KVDiskLog
import KVEventLoop
import KVMetadata
import KVRegistry
import KVRegistryBackends
import KVShardMap

/// A server's access to its cluster's registry, through which it learns the cluster's identity.
struct Membership: Sendable {
    let registry: GenerationalRegistry
    let node: String
    let process: UInt64
    /// Whether the map file has changed while all servers of a local cluster were stopped.
    let isMapEdited: Bool
    /// What all runs of a local cluster have in common: the path of the map file, or the port of a single node. It is
    /// nil if the server has a data directory or was given a registry.
    let lineage: String?

    /// Opens the registry, and claims the node's name there.
    /// - Parameter map: the content of the server's map file, if it has a valid one.
    static func join(_ configuration: NodeServer.Configuration, map: ShardMap?) async throws(RegistryError)
        -> Membership
    {
        let node = configuration.node
        // Numbers below 2^53 are exact in every JSON implementation.
        let process = UInt64.random(in: 1..<1 << 53)
        do throws(RegistryError) {
            let (store, isMapEdited, place) = try openRegistry(configuration, map: map, process: process)
            try await store.begin(process: process, node: node)
            let registry = GenerationalRegistry(store)
            let lineage = configuration.dataDirectory == nil ? place : nil
            return Membership(
                registry: registry,
                node: node,
                process: process,
                isMapEdited: isMapEdited,
                lineage: lineage
            )
        } catch { throw RegistryError(.unusable, "\(node) can't join its cluster: \(error.message)") }
    }

    private static func openRegistry(_ configuration: NodeServer.Configuration, map: ShardMap?, process: UInt64)
        throws(RegistryError) -> (any Registry, isMapEdited: Bool, place: String?)
    {
        if let named = try configuration.openRegistry() { return (named, false, nil) }
        if let remote = map?.nodes.values.first(where: { !$0.isLocal }) {
            throw RegistryError(
                .unusable,
                """
                \(remote) is not an address of this machine: servers on several machines need etcd; add --registry \
                etcd://HOST:2379, with the same value on all servers
                """
            )
        }
        let location = try RegistryLocation()
        let server = LocalServer(
            node: configuration.node,
            process: process,
            dataDirectory: configuration.dataDirectory,
            clusterOfData: { path, node in FileDisk.owner(of: path).flatMap { $0.node == node ? $0.cluster : nil } }
        )
        guard let path = configuration.shardMapPath else {
            let address = configuration.security.listenerOfAddress ?? configuration.address
            let name = address.map { "\($0.port)" } ?? "default"
            return (try location.openSingle(named: name, for: server), false, location.place(ofSingle: name))
        }
        let opened = try location.open(map: path, for: server, runFolder: configuration.runFolder) { path in
            (try? ShardMap(path: path)).map { Set($0.nodeNames) }
        }
        return (opened.registry, opened.isMapEdited, try location.place(ofMap: path))
    }

    /// Returns the cluster's identity from the registry. If there is none yet, it creates one with `routing`, or throws
    /// if `routing` is nil.
    func identity(routing: KeyRouting?, fileSecret: String? = nil) async throws(RegistryError)
        -> ClusterIdentity
    {
        while true {
            if let entry = try await entry("cluster") { return try registry.value(of: entry) }
            guard let routing else {
                throw RegistryError(
                    .unusable,
                    "\(registry.location) has no cluster: use the same --registry as the servers"
                )
            }
            guard routing.shardCount <= ShardMap.maxNewShards else {
                let limit = "a new cluster can have at most \(ShardMap.maxNewShards)"
                throw RegistryError(.unusable, "\(routing.shardCount) shards are too many: \(limit)")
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

    func entry(_ key: String) async throws(RegistryError) -> RegistryEntry? {
        try await registry.read().entries.first { $0.key == key }
    }
}
