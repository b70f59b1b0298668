import Glibc
import KVRegistry
import KVSharding
import ShardKVServer

/// Where a new shard map is written to put it in force: a file that servers follow, their registry, or both.
struct MapDestination {
    /// Empty = there is none.
    let path: String
    let registry: (publisher: MapPublisher, routing: KeyRouting)?

    static func open(path: String, registry: RegistryOptions, _ map: ShardMap) async throws(CommandFailure)
        -> MapDestination
    {
        guard registry.location != nil else {
            if path.isEmpty {
                throw CommandFailure(
                    "name the shard map file that a server here follows (--shardmap FILE), or the servers' --registry"
                )
            }
            return MapDestination(path: path, registry: nil)
        }
        do throws(RegistryError) {
            let membership = try await Membership.join(
                openRegistry: registry.open,
                mapPath: path,
                map: map,
                node: "an operator"
            )
            let identity = try await membership.identity(routing: nil)
            return MapDestination(path: path, registry: (MapPublisher(membership), identity.routing))
        } catch { throw CommandFailure(error.message) }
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
