package import KVCore
import KVMembership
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

    /// With the digests and the load, as another node would get it. It takes long, so no event loop calls it.
    package func fullStatus(now: MonotonicTime) -> GetStatusResponse {
        var status = status(now: now)
        status.load = info.load.withLock { $0.samples(now: now) }
        for index in status.shards.indices {
            status.shards[index].digest = withStores {
                guard let store = table.store(status.shards[index].shard)?.takeUnretainedValue() else { return 0 }
                var (root, budget) = (RootDigest(), Int.max / 2)
                _ = root.add(store, budget: &budget)
                return root.value
            }
        }
        return status
    }

    func statusWithoutShards(now: MonotonicTime) -> GetStatusResponse {
        let statusInputs = info.statusInputs.withLock { $0 }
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
            problems: problems.map(\.report),
            peers: membership { $0.peers }
        )
        status.connections = statusInputs.connections
        (status.isPlanned, status.hasDisk, status.etcdMembers) = (policy != nil, log != nil, statusInputs.etcdMembers)
        status.settings = settings.report
        (status.memoryParts, status.memoryBudgetBytes) = (budget.parts, budget.totalBytes)
        return status
    }

    /// The problems that this node knows by itself, in the order of `shardkv status`.
    package var problems: [Problem] {
        let inputs = info.statusInputs.withLock { $0 }
        var problems = inputs.problems.sorted { $0.key < $1.key }.flatMap(\.value)
        problems += [diskProblem, memoryProblem, servingProblem].compactMap(\.self) + asideProblems
        if budget.hasLastingRefusals, let largest = budget.parts.dropFirst(2).max(by: { $0.bytes < $1.bytes }) {
            problems.append(.overloaded(at: name, largestPart: largest.name))
        }
        if !inputs.mapError.isEmpty { problems.append(.mapRefused(at: name, inputs.mapError)) }
        return (problems + membershipProblems).merged
    }

    /// From 90 % of the limit on.
    private var memoryProblem: Problem? {
        let percent = memoryPercent
        guard percent >= 90 else { return nil }
        return .memoryFull(
            at: name,
            percent: percent,
            isFull: !hasRoom,
            cause: oversizedShard,
            isPlanned: policy != nil
        )
    }

    /// The shard that has over a quarter of this node's records, and several times as much as most other shards have.
    private var oversizedShard: (shard: Int, percent: Int)? {
        let sizes = withStores {
            (1...shardCount).compactMap { shard in
                table.store(shard).map { store in
                    let statistics = store.takeUnretainedValue().statistics
                    return (
                        shard: shard,
                        bytes: Planner.Memory.bytes(keys: statistics.liveCount, bytes: statistics.liveBytes)
                    )
                }
            }
        }.sorted { $0.bytes > $1.bytes }
        let total = sizes.reduce(0) { $0 + $1.bytes }
        guard shardCount > 1, let largest = sizes.first, 4 * largest.bytes > total,
            sizes.count == 1 || largest.bytes > 4 * sizes[sizes.count / 2].bytes
        else { return nil }
        return (largest.shard, 100 * largest.bytes / total)
    }

    /// Replaces the problems that one part of the process has found.
    /// - Parameter source: names that part, such as `registry`.
    package func setProblems(_ problems: [Problem], from source: String) {
        info.statusInputs.withLock { $0.problems[source] = problems }
    }

    /// The result of the last probe of etcd, for the node's status.
    package func setEtcdMembers(_ members: [EtcdMember]) { info.statusInputs.withLock { $0.etcdMembers = members } }

    /// What the node's connections hold, for its status.
    package func setConnections(_ usage: ConnectionUsage) {
        info.statusInputs.withLock { $0.connections = usage }
        budget.connections.store(usage.bytes + usage.count * Self.idleConnectionBytes, ordering: .relaxed)
    }

    /// About what a connection with TLS takes between two requests.
    private static var idleConnectionBytes: Int { 16 << 10 }

    /// What this node does with a shard.
    package func state(of shard: Int) -> ShardState { membership { $0.state(of: shard) } }

    /// Without the digest and what `measure` adds; nil = this node has nothing to do with the shard.
    func status(of shard: Int, now: MonotonicTime) -> ShardStatus? {
        guard var status = membership({ $0.status(of: shard) }) else { return nil }
        let floor = WallTime(milliseconds: withStream(shard) { $0.calls.floor })
        status.idsRefusedMilliseconds = floor.milliseconds(since: environment.wall)
        if let copy = copies.progress(of: shard) {
            status.copiedKeys = UInt64(copy.keys)
            status.copiedBytes = UInt64(copy.bytes)
            status.source = copy.source
            status.copyElapsedMilliseconds = now.milliseconds(since: copy.startedAt)
        }
        return status
    }

    /// Adds what the shard holds. To be called where no store is released.
    func measure(_ status: inout ShardStatus) {
        guard let statistics = table.store(status.shard)?.takeUnretainedValue().statistics else { return }
        status.keys = UInt64(statistics.liveCount)
        status.bytes = UInt64(statistics.liveBytes)
        status.tombstones = UInt64(statistics.tombstoneCount)
    }
}
