package import KVCore
import KVSharding
import KVStorage
package import KVWire
import Synchronization

extension Node {
    /// The status without the shards' digests.
    package func status(now: MonotonicTime) -> GetStatusResponse {
        var status = statusWithoutShards(now: now)
        status.shards = (1...shardCount).compactMap { self.status(of: $0, now: now) }
        for index in status.shards.indices { withStores { measure(&status.shards[index]) } }
        return status
    }

    func statusWithoutShards(now: MonotonicTime) -> GetStatusResponse {
        let statusInputs = info.statusInputs.withLock { $0 }
        let problems = problems
        var status = GetStatusResponse(
            node: name,
            serverVersion: info.serverVersion,
            mapEpoch: mapEpoch,
            shardCount: shardCount,
            uptimeMilliseconds: now.milliseconds(since: info.startedAt),
            memoryBytes: UInt64(pool.allocatedBytes),
            memoryLimitBytes: UInt64(pool.limitBytes),
            mapError: statusInputs.mapError,
            isDraining: statusInputs.isDraining,
            cluster: cluster.name,
            registry: info.registry,
            problems: problems.filter { $0.severity != .notice }.map(\.text) + statusInputs.securityProblems,
            notices: problems.filter { $0.severity == .notice }.map(\.text)
        )
        status.connections = statusInputs.connections
        return status
    }

    /// The problems that this node knows by itself, in the order of `shardkv status`.
    package var problems: [Problem] {
        let found = info.statusInputs.withLock { $0.problems }.sorted { $0.key < $1.key }.flatMap(\.value)
        return (found + [diskProblem].compactMap(\.self) + replication.withLock { $0.problems }).merged
    }

    /// Replaces the problems that one part of the process has found.
    /// - Parameter source: names that part, such as `registry`.
    package func setProblems(_ problems: [Problem], from source: String) {
        info.statusInputs.withLock { $0.problems[source] = problems }
    }

    package func setSecurityProblems(_ problems: [String]) {
        info.statusInputs.withLock { $0.securityProblems = problems.map { "\(name): \($0)" } }
    }

    /// What the node's connections hold, for its status.
    package func setConnections(_ usage: ConnectionUsage) { info.statusInputs.withLock { $0.connections = usage } }

    /// What this node does with a shard.
    package func state(of shard: Int) -> ShardState {
        replication.withLock { $0.state(of: $0.replicas[shard - 1]) }
    }

    /// Without the digest and what `measure` adds; nil = this node has nothing to do with the shard.
    func status(of shard: Int, now: MonotonicTime) -> ShardStatus? {
        let copy = copies.progress(of: shard)
        return replication.withLock { coordinator in
            let replica = coordinator.replicas[shard - 1]
            let state = coordinator.state(of: replica)
            if state == .absent { return nil }
            var status = ShardStatus(shard: shard, state: state)
            let view = coordinator.clientView(replica)
            status.view = view.number
            status.members = view.members
            status.joining = view.joining
            status.awaited = coordinator.awaited(replica)
            if let copy {
                status.copiedKeys = UInt64(copy.keys)
                status.copiedBytes = UInt64(copy.bytes)
                status.source = copy.source
                status.copyElapsedMilliseconds = now.milliseconds(since: copy.startedAt)
            }
            return status
        }
    }

    /// Adds what the shard holds. To be called where no store is released.
    func measure(_ status: inout ShardStatus) {
        guard let statistics = table.store(status.shard)?.takeUnretainedValue().statistics else { return }
        status.keys = UInt64(statistics.liveCount)
        status.bytes = UInt64(statistics.liveBytes)
        status.tombstones = UInt64(statistics.tombstoneCount)
    }
}
