import Glibc
import KVCluster
import KVRegistries
import KVRegistry
import KVSharding
import KVStatus
import KVWire
import ShardKVServer

/// Gives a command direct access to a cluster's registry: the etcd or directory that stores its metadata.
struct OperatedCluster {
    let registry: GenerationalRegistry

    init(_ options: RegistryOptions) throws(CommandFailure) {
        let registry: (any Registry)?
        do throws(RegistryError) { registry = try options.open() } catch { throw CommandFailure(error.message) }
        guard let registry else { throw CommandFailure("name the servers' --registry") }
        self.registry = GenerationalRegistry(registry)
    }

    /// Opens the registry that the nodes use.
    init(namedIn status: ClusterStatus, _ options: RegistryOptions) async throws(CommandFailure) {
        guard let node = status.nodes.lazy.compactMap({ try? $0.answer.get() }).first else {
            throw CommandFailure(
                "no node answers, so the registry is unknown: add --registry. \(status.faults.first ?? "")"
            )
        }
        // Only the owner may use a directory registry, because the servers could not open another user's files.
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

    /// Replaces the cluster's placement policy with the result of `next`; see `StoredPolicy.replace`.
    @discardableResult
    func changePolicy(_ next: (ClusterRecord) throws(RPCError) -> ClusterPolicy) async throws(CommandFailure)
        -> ClusterPolicy
    {
        do throws(RPCError) { return try await StoredPolicy(registry).replace(next) } catch {
            throw CommandFailure(error.message)
        }
    }
}
