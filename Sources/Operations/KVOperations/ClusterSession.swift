import KVClient
import KVCluster
import KVCore
import KVSharding
import KVStatus
import KVWire
import ShardKV

/// Finds the shard map that the servers currently use (the map "in force"). A local map file may be stale.
extension ClientOptions {
    /// How long to wait for the other nodes after the first one has answered.
    private static let stragglerTime = Duration.milliseconds(300)

    /// Returns the servers' current shard map, and makes the client use it. Falls back to the file if no node answers.
    func shardMap(of client: ShardKVClient) async throws(CommandFailure) -> ShardMap {
        let known = try await knownMap(of: client)
        guard !shardMapPath.isEmpty,
            let inForce = try? await mapInForce(client, timeout: min(plainTimeout, .seconds(1)))
        else { return known }
        return follow(inForce, client) ? inForce.map : known
    }

    /// Returns the client's map, from its file or from a server. The map may be stale.
    func knownMap(of client: ShardKVClient) async throws(CommandFailure) -> ShardMap {
        do throws(ShardKVError) { return try await client.fetchShardMap(timeout: plainTimeout) } catch {
            guard error.code == .deadlineExceeded else { throw CommandFailure(error) }
            let advice = "a new cluster has none until enough nodes run: see shardkv plan --registry REGISTRY"
            throw CommandFailure("\(CommandFailure(error).message); \(advice)")
        }
    }

    /// Makes the client use the servers' map. If the client's map comes from a file and places the shards identically,
    /// the client keeps it, because this host may reach the nodes at other addresses.
    /// - Returns: whether the client's map was replaced.
    @discardableResult
    func follow(_ inForce: (map: ShardMap, epoch: UInt64), _ client: ShardKVClient) -> Bool {
        let isSame = shardMapPath.isEmpty ? inForce.map.hasSameContent : inForce.map.hasSamePlacement
        if client.shardMap.map(isSame) == true { return false }
        client.cluster.follow(inForce.map, epoch: inForce.epoch)
        return true
    }

    /// Asks the nodes for their shard maps, and returns the one with the highest epoch (version number).
    /// - Parameter nodes: the nodes to ask, or nil for all nodes.
    func mapInForce(
        _ client: ShardKVClient,
        at nodes: [String]? = nil,
        timeout: Duration? = nil
    ) async throws(CommandFailure) -> (map: ShardMap, epoch: UInt64) {
        let known = try await knownMap(of: client)
        let timeout = timeout ?? plainTimeout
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

/// Polls the cluster's status, and keeps up with changes of the shard map.
struct StatusReader {
    /// How long servers may take to activate a changed map file.
    private static let newFileMilliseconds: UInt64 = 10_000

    private let client: ShardKVClient
    private let options: ClientOptions
    private let awaitsFile: Bool
    private let first: ShardMap
    /// The client's map, and the epoch of the servers' map, when the two were last compared.
    private var checked: (map: ShardMap, epoch: UInt64)?

    /// - Parameter deadline: the time until which to wait for a new cluster's first map. If it is set, the reader also
    ///   keeps using a recently changed map file, to give the servers time to activate it. If it is nil, the reader
    ///   does neither.
    init(
        _ client: ShardKVClient,
        _ options: ClientOptions,
        waitingUntil deadline: ContinuousClock.Instant? = nil
    ) async throws(CommandFailure) {
        while let deadline, ContinuousClock.now < deadline, !Task.isCancelled,
            (try? await options.knownMap(of: client)) == nil
        {
            try? await Task.sleep(for: .milliseconds(100))
        }
        first = try await options.knownMap(of: client)
        self.client = client
        self.options = options
        awaitsFile = deadline != nil
    }

    /// Fetches the status of all nodes, or only of the node given by --node.
    mutating func ask() async -> ClusterStatus {
        let map = client.shardMap ?? first
        let status = await ask(map)
        guard let newest = status.statuses.max(by: { $0.mapEpoch < $1.mapEpoch }),
            checked?.map != map || newest.mapEpoch > checked?.epoch ?? 0, !(awaitsFile && isFileNew),
            let inForce = try? await options.mapInForce(client, at: [newest.node])
        else { return status }
        let isFirst = checked == nil
        let hasChanged = options.follow(inForce, client)
        checked = (hasChanged ? inForce.map : map, inForce.epoch)
        guard hasChanged else { return status }
        if isFirst, !options.shardMapPath.isEmpty {
            StandardStream.note("note: \(options.shardMapPath) is not the shard map in force; see shardkv shardmap get")
        }
        return await ask(inForce.map)
    }

    private func ask(_ map: ShardMap) async -> ClusterStatus {
        await .ask(client, map, nodes: options.node.map { [$0] }, timeout: options.plainTimeout)
    }

    private var isFileNew: Bool {
        guard let changed = FileIdentity(path: options.shardMapPath)?.modifiedAtMilliseconds else { return false }
        let now = SteadyClock.wall.milliseconds
        return max(now, changed) - min(now, changed) <= Self.newFileMilliseconds
    }
}
