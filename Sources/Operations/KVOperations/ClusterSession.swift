import KVClient
import KVMetadata
package import KVShardMap
import KVWire
package import ShardKV
import Synchronization

/// An open client of a cluster, with the operator's choices for its calls. `ClusterConnector` opens and closes it.
///
/// A session finds the shard map that the servers currently use (the map "in force"), because a map file may be stale.
package struct ClusterSession: Sendable {
    package let client: ShardKVClient
    package var timeouts: CallTimeouts
    /// The only node that gets requests, or nil for all nodes.
    package let node: String?
    /// The path of the shard map's file, or an empty string if the map comes from the servers.
    let shardMapPath: String
    private let mapAge = MapAge()

    /// How long to wait for the other nodes after the first one has answered.
    private static let stragglerTime = Duration.milliseconds(300)

    /// Returns the servers' current shard map, and makes the client use it. Falls back to the file if no node answers.
    /// A map that came from the servers is used for a few seconds, because each question waits for a silent node.
    package func shardMap() async throws(CommandFailure) -> ShardMap {
        let known = try await knownMap()
        guard !shardMapPath.isEmpty || mapAge.resetIfOld(),
            let inForce = try? await mapInForce(timeout: min(timeouts.plain, .seconds(1)))
        else { return known }
        return follow(inForce) ? inForce.map : known
    }

    /// Returns the client's map, from its file or from a server. The map may be stale.
    func knownMap() async throws(CommandFailure) -> ShardMap {
        do throws(ShardKVError) { return try await client.fetchShardMap(timeout: timeouts.plain) } catch {
            guard error.code == .deadlineExceeded else { throw CommandFailure(error) }
            let advice = "a new cluster has none until enough nodes run: see shardkv plan --registry REGISTRY"
            var failure = CommandFailure("\(CommandFailure(error).message); \(advice)")
            failure.isTransient = true
            throw failure
        }
    }

    /// Makes the client use the servers' map. If the client's map comes from a file and places the shards identically,
    /// the client keeps it, because this host may reach the nodes at other addresses.
    /// - Returns: whether the client's map was replaced.
    @discardableResult
    func follow(_ inForce: (map: ShardMap, epoch: UInt64)) -> Bool {
        let isSame = shardMapPath.isEmpty ? inForce.map.hasSameContent : inForce.map.hasSamePlacement
        if client.shardMap.map(isSame) == true { return false }
        client.cluster.follow(inForce.map, epoch: inForce.epoch)
        return true
    }

    /// Asks the nodes for their shard maps, and returns the one with the highest epoch (version number).
    /// - Parameter nodes: the nodes to ask, or nil for all nodes.
    package func mapInForce(
        at nodes: [String]? = nil,
        timeout: Duration? = nil
    ) async throws(CommandFailure) -> (map: ShardMap, epoch: UInt64) {
        let known = try await knownMap()
        let timeout = timeout ?? timeouts.plain
        var failure = CommandFailure("the shard map has no nodes")
        let newest = await withTaskGroup(of: Result<GetShardMapResponse, CommandFailure>?.self) { group in
            let names = nodes ?? known.nodeNames
            for node in names {
                group.addTask {
                    do throws(ShardKVError) {
                        return .success(try await client.send(GetShardMapRequest(), to: node, timeout: timeout))
                    } catch { return .failure(CommandFailure(error)) }
                }
            }
            defer { group.cancelAll() }
            var newest: GetShardMapResponse?
            for _ in names {
                guard case let result?? = await group.next() else { break }
                switch result {
                case .failure(let error): failure = error
                case .success(let answer):
                    if newest == nil {
                        group.addTask {
                            try? await Task.sleep(for: Self.stragglerTime)
                            return nil
                        }
                    }
                    if answer.epoch >= newest?.epoch ?? 0 { newest = answer }
                }
            }
            return newest
        }
        guard let newest, let map = try? ShardMap(json: newest.json) else { throw failure }
        return (map, newest.epoch)
    }
}

/// The time since a session has last asked for the shard map. The client learns of a newer map only from a refusal,
/// which a node that is gone cannot send. So a command that runs for long must ask again.
private final class MapAge: Sendable {
    private static let longest = Duration.seconds(5)
    private let askedAt = Mutex(ContinuousClock.now)

    /// Returns whether it is time to ask again.
    func resetIfOld() -> Bool {
        askedAt.withLock { askedAt in
            guard askedAt.duration(to: .now) >= Self.longest else { return false }
            askedAt = .now
            return true
        }
    }
}
