import Glibc
import KVRegistry
import KVSharding

/// Where a new shard map is written to put it in force: a file that servers follow, their registry, or both.
struct MapDestination {
    /// Empty = there is none.
    let path: String
    let registry: (publisher: MapPublisher, shardCount: Int)?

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
        let membership = try await Membership.join(registry: registry, mapPath: path, map: map, node: "an operator")
        do throws(RegistryError) {
            let identity = try await membership.identity(shardCount: nil)
            return MapDestination(path: path, registry: (MapPublisher(membership), identity.shardCount))
        } catch { throw CommandFailure(error.message) }
    }

    func write(_ map: ShardMap) async throws(CommandFailure) {
        if let registry {
            let outcome: MapPublisher.Outcome
            do throws(RegistryError) {
                outcome = try await registry.publisher.publish(map, isChange: true, shardCount: registry.shardCount)
            } catch { throw CommandFailure(error.message) }
            switch outcome {
            case .inForce: break
            case .isOld(let why), .refused(let why): throw CommandFailure("the new shard map is refused: \(why)")
            }
        }
        if !path.isEmpty { try Self.replaceFile(path, with: map.json()) }
    }

    /// In one step, so that nobody reads half of it. A symbolic link stays one.
    static func replaceFile(_ path: String, with text: String) throws(CommandFailure) {
        var target = path
        if let resolved = realpath(path, nil) {
            target = String(cString: resolved)
            free(resolved)
        } else if errno != ENOENT {
            throw failure(path)
        }
        let next = "\(target).\(getpid()).next"
        var information = stat()
        let mode = stat(target, &information) == 0 ? information.st_mode & 0o777 : 0o644
        let file = Glibc.open(next, O_WRONLY | O_CREAT | O_EXCL, mode)
        guard file >= 0 else { throw failure(next) }
        let isWritten = text.withCString { Glibc.write(file, $0, strlen($0)) == strlen($0) } && fsync(file) == 0
        close(file)
        guard isWritten, rename(next, target) == 0 else {
            defer { unlink(next) }
            throw failure(target)
        }
    }

    private static func failure(_ path: String) -> CommandFailure {
        CommandFailure("cannot write the shard map \(path): \(String(cString: strerror(errno)))")
    }
}
