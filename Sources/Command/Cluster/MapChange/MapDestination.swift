import KVCluster
import KVRegistries
import KVRegistry
import KVSharding
import KVStatus
import ShardKVServer

/// Where a new shard map must be written to activate it: a file that servers watch, their registry (the store of
/// cluster metadata), or both.
struct MapDestination {
    /// The path of the map file, or an empty string if there is none.
    let path: String
    let registry: (publisher: MapPublisher, routing: KeyRouting)?

    /// - Parameters:
    ///   - isInForce: whether the file holds the servers' current map. If not, perhaps no server watches the file, so
    ///     the map is also written to the registry if that is accessible.
    ///   - dryRun: if true, nothing will be written, so it is no error if there is neither a file nor a registry.
    /// - Throws: if the registry is needed but unusable, or if the planner manages this cluster's map.
    static func open(
        _ path: String,
        isInForce: Bool,
        _ options: RegistryOptions,
        _ status: ClusterStatus,
        dryRun: Bool
    ) async throws(CommandFailure) -> MapDestination {
        let (cluster, isNamed): (OperatedCluster, Bool)
        if options.location != nil {
            (cluster, isNamed) = (try OperatedCluster(options), true)
        } else {
            do { (cluster, isNamed) = (try await OperatedCluster(namedIn: status, options), false) } catch {
                if path.isEmpty && !dryRun { throw error }
                return MapDestination(path: path, registry: nil)
            }
        }
        let record = try await cluster.read()
        if record.isPlanned { throw CommandFailure(MapPublisher.plannedRefusal) }
        guard let identity = record.identity else {
            throw CommandFailure("\(cluster.registry.location) has no cluster: give the servers' --registry")
        }
        if isInForce && !isNamed { return MapDestination(path: path, registry: nil) }
        return MapDestination(
            path: path,
            registry: (MapPublisher(Membership(operatorOf: cluster.registry)), identity.routing)
        )
    }

    func write(_ map: ShardMap) async throws(CommandFailure) {
        if let registry {
            let outcome: MapPublisher.Outcome
            do throws(RegistryError) {
                outcome = try await registry.publisher.publish(map, isChange: true, routing: registry.routing)
            } catch { throw CommandFailure(error.message) }
            switch outcome {
            case .inForce: break
            case .isOld(let why), .refused(let why): throw CommandFailure("the new shard map is refused: \(why)")
            }
        }
        if !path.isEmpty { try FollowedFile.replace(path, with: map.json(), mode: 0o644) }
    }
}
