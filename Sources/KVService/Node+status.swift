import KVSharding
import KVStorage
package import KVWire
import Synchronization

extension Node {
    /// - Parameter now: the steady clock.
    package func status(now: UInt64) -> GetStatusResponse {
        var status = statusWithoutShards(now: now)
        status.shards = self.status(of: 1...shardCount, now: now)
        withStores { measure(&status.shards, now: now) }
        return status
    }

    func statusWithoutShards(now: UInt64) -> GetStatusResponse {
        let condition = condition.withLock { $0 }
        let (epoch, problems, notices) = replication.withLock { ($0.epoch, $0.problems, $0.notices) }
        var status = GetStatusResponse(
            node: name,
            serverVersion: serverVersion,
            mapEpoch: epoch,
            shardCount: shardCount,
            uptimeMilliseconds: now - min(now, startedAt),
            memoryBytes: UInt64(pool.allocatedBytes),
            memoryLimitBytes: UInt64(pool.limitBytes),
            mapError: condition.mapError,
            isDraining: condition.isDraining,
            cluster: cluster.name,
            registry: registry,
            problems: [condition.registryProblem, diskProblem].compactMap(\.self) + condition.securityProblems
                + problems,
            notices: notices
        )
        status.connections = condition.connections
        return status
    }

    package func setSecurityProblems(_ problems: [String]) {
        condition.withLock { $0.securityProblems = problems.map { "\(name): \($0)" } }
    }

    /// What the node's connections hold, for its status.
    package func setConnections(_ usage: ConnectionUsage) { condition.withLock { $0.connections = usage } }

    /// What this node does with a shard.
    package func state(of shard: Int) -> ShardState {
        replication.withLock { $0.state(of: $0.replicas[shard - 1]) }
    }

    /// What the status of one shard takes, in nanoseconds by estimate: mostly a look at its digests.
    var costOfShardStatus: Int { 5000 + 2 * bucketCount }

    /// Without what `measure` adds. Shards that this node has nothing to do with are left out.
    func status(of shards: some Sequence<Int>, now: UInt64) -> [ShardStatus] {
        let copies = condition.withLock { $0.copies }
        return replication.withLock { coordinator in
            shards.compactMap { shard in
                let replica = coordinator.replicas[shard - 1]
                let state = coordinator.state(of: replica)
                if state == .absent { return nil }
                var status = ShardStatus(shard: shard, state: state)
                let view = coordinator.clientView(replica)
                status.view = view.number
                status.members = view.members
                status.joining = view.joining
                status.awaited = coordinator.awaited(replica)
                if let copy = copies[shard] {
                    status.copiedKeys = UInt64(copy.keys)
                    status.copiedBytes = UInt64(copy.bytes)
                    status.source = copy.source
                    status.copyElapsedMilliseconds = now - min(now, copy.startedAt)
                }
                return status
            }
        }
    }

    /// Adds what the shards hold. To be called where no store is released.
    func measure(_ shards: inout [ShardStatus], now: UInt64) {
        for index in shards.indices {
            guard let store = table[shards[index].shard].store?.takeUnretainedValue() else { continue }
            let statistics = store.statistics
            shards[index].keys = UInt64(statistics.liveCount)
            shards[index].bytes = UInt64(statistics.liveBytes)
            shards[index].tombstones = UInt64(statistics.tombstoneCount)
            shards[index].digest = store.root(cutoff: now)
        }
    }
}

extension ShardStore {
    /// How far the clocks of nodes may be apart whose digests are compared.
    private static let skewMilliseconds: UInt64 = 5000

    /// A hash of all live records, but for those that expire near `cutoff`.
    func root(cutoff: UInt64) -> UInt64 {
        root(cutoff: cutoff, skewMilliseconds: Self.skewMilliseconds)
    }
}
