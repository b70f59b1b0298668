import KVCore
import KVMetadata
import KVShardMap
package import KVStatus
import KVWire
import ShardKV

/// Polls the cluster's status, and keeps up with changes of the shard map.
package struct StatusReader {
    /// How long servers may take to activate a changed map file.
    private static let newFileMilliseconds: UInt64 = 10_000
    /// How long the replicas' content hashes must differ to count. A write needs less to reach all replicas.
    package static let settlingTime = Duration.seconds(1)
    private static let pollingPause = Duration.milliseconds(100)

    private let session: ClusterSession
    private let awaitsFile: Bool
    /// Receives a line for the operator if the map file is stale.
    private let note: (String) -> Void
    private let first: ShardMap
    /// The client's map, and the epoch of the servers' map, when the two were last compared.
    private var checked: (map: ShardMap, epoch: UInt64)?

    /// - Parameter deadline: the time until which to wait for a new cluster's first map. If it is set, the reader also
    ///   keeps using a recently changed map file, to give the servers time to activate it. If it is nil, the reader
    ///   does neither.
    package init(
        _ session: ClusterSession,
        waitingUntil deadline: ContinuousClock.Instant?,
        note: @escaping (String) -> Void
    ) async throws(CommandFailure) {
        while let deadline, ContinuousClock.now < deadline, !Task.isCancelled,
            (try? await session.knownMap()) == nil
        {
            try? await Task.sleep(for: .milliseconds(100))
        }
        first = try await session.knownMap()
        self.session = session
        self.note = note
        awaitsFile = deadline != nil
    }

    /// Fetches the status of all nodes, or only of the node that the session has chosen.
    package mutating func ask() async -> ClusterStatus {
        let map = session.client.shardMap ?? first
        let status = await ask(map)
        guard let newest = status.statuses.max(by: { $0.mapEpoch < $1.mapEpoch }),
            checked?.map != map || newest.mapEpoch > checked?.epoch ?? 0, !(awaitsFile && isFileNew),
            let inForce = try? await session.mapInForce(at: [newest.node])
        else { return status }
        let isFirst = checked == nil
        let hasChanged = session.follow(inForce)
        checked = (hasChanged ? inForce.map : map, inForce.epoch)
        guard hasChanged else { return status }
        if isFirst, !session.shardMapPath.isEmpty {
            note("note: \(session.shardMapPath) is not the current shard map; see shardkv shardmap get")
        }
        return await ask(inForce.map)
    }

    /// Polls until the cluster is ready or the deadline passes. Only the latest status decides, because a node may seem
    /// ready for a moment before it learns that it was removed from its shards.
    package mutating func ask(untilReadyOr deadline: ContinuousClock.Instant) async -> ClusterStatus {
        while true {
            let isLast = ContinuousClock.now >= deadline || Task.isCancelled
            var status = await ask()
            if status.mayDiffer, isLast || status.obstacles.isEmpty { status = await settle(status) }
            if isLast || status.obstacles.isEmpty { return status }
            try? await Task.sleep(for: Self.pollingPause)
        }
    }

    /// Polls until each difference between replicas in `first` has changed, or has lasted for `settlingTime`.
    private mutating func settle(_ first: ClusterStatus) async -> ClusterStatus {
        let end = ContinuousClock.now + Self.settlingTime
        while true {
            try? await Task.sleep(for: Self.pollingPause)
            let isLast = ContinuousClock.now >= end || Task.isCancelled
            var status = await ask()
            status.differing = status.differing(since: first)
            if isLast || status.differing.isEmpty { return status }
        }
    }

    private func ask(_ map: ShardMap) async -> ClusterStatus {
        await .ask(session.client, map, nodes: session.node.map { [$0] }, timeout: session.timeouts.plain)
    }

    private var isFileNew: Bool {
        guard let changed = FileIdentity(path: session.shardMapPath)?.modifiedAtMilliseconds else { return false }
        let now = SteadyClock.wall.milliseconds
        return max(now, changed) - min(now, changed) <= Self.newFileMilliseconds
    }
}
