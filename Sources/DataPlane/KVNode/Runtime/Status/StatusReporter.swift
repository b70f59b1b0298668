import KVCore
import KVMembership
import KVMetadata
import KVPlanner
import KVReplica
import KVShardMap
import KVStatus
import KVStorage
import KVWire
import Synchronization

/// Assembles the node's status, problems and gauges from its other parts. Replication never depends on it.
final class StatusReporter: Sendable {
    /// The facts that the server and the planner report, because the node cannot look them up.
    struct Inputs {
        /// Why the newest shard map was rejected. It is empty if that map is in force.
        var mapError = ""
        var isDraining = false
        var tokens: TokensInForce?
        var authorityFingerprint = ""
        /// Keyed by the part of the server that found them.
        var problems: [String: [Problem]] = [:]
        var plannerOutcome: PlannerOutcome?
        var connections = ConnectionUsage()
        var etcdMembers: [EtcdMember] = []
        var host: HostUsage?
    }

    private let node: NodeContext
    private let info: NodeInfo
    private let redis: RedisSupport
    private let replicas: LocalReplicas
    private let membership: MembershipDriver
    private let copies: ShardCopyManager
    private let disk: NodeDisk
    private let scrubber: ScrubberDriver
    private let layouts: LayoutKeeper
    private let quarantine: QuarantineWriter
    private let probe: ReadinessProbe
    private let inputs = Mutex(Inputs())
    private let refusals = Mutex(MemoryRefusals())
    /// When each memory limit may be logged again.
    private let nextLogTimes = Mutex<[MemoryRefusals.Limit: MonotonicTime]>([:])

    init(
        _ node: NodeContext,
        info: NodeInfo,
        redis: RedisSupport,
        replicas: LocalReplicas,
        membership: MembershipDriver,
        copies: ShardCopyManager,
        disk: NodeDisk,
        scrubber: ScrubberDriver,
        layouts: LayoutKeeper,
        quarantine: QuarantineWriter
    ) {
        self.node = node
        self.info = info
        self.replicas = replicas
        self.membership = membership
        self.copies = copies
        self.disk = disk
        self.quarantine = quarantine
        self.redis = redis
        self.scrubber = scrubber
        self.layouts = layouts
        probe = ReadinessProbe(node, membership: membership)
    }

    func update(_ change: (inout Inputs) -> Void) { inputs.withLock { change(&$0) } }

    var readiness: Readiness { probe.check(isDraining: inputs.withLock { $0.isDraining }) }

    func readinessMayHaveChanged() -> Bool { probe.mayHaveChanged() }

    /// Whether the planner places the shards, instead of a map file.
    private var isPlanned: Bool { membership.read { $0.policy != nil } }

    // MARK: Status

    /// The status without the shards' digests and the load history.
    func status(now: MonotonicTime) -> GetStatusResponse {
        var status = statusWithoutShards(now: now)
        status.shards = (1...node.shardCount).compactMap { self.status(of: $0, now: now) }
        for index in status.shards.indices { replicas.withStores { measure(&status.shards[index]) } }
        return status
    }

    /// The status with the digests and the load history. It is too slow for an event loop.
    func fullStatus(now: MonotonicTime) -> GetStatusResponse {
        var status = status(now: now)
        status.events = info.events.reports(now: now, withDetails: false)
        status.load = info.load.withLock { $0.samples(now: now) }
        for index in status.shards.indices {
            status.shards[index].digest = replicas.withStores {
                guard let store = replicas.table.records(status.shards[index].shard) else {
                    return 0
                }
                var root = RootDigest()
                var budget = Int.max / 2
                _ = store.add(to: &root, budget: &budget)
                return root.value
            }
        }
        return status
    }

    func statusWithoutShards(now: MonotonicTime) -> GetStatusResponse {
        let statusInputs = inputs.withLock { $0 }
        var status = GetStatusResponse(
            node: node.name,
            serverVersion: info.serverVersion,
            mapEpoch: membership.read { $0.epoch },
            shardCount: node.shardCount,
            uptimeMilliseconds: now.milliseconds(since: info.startedAt),
            memoryBytes: UInt64(node.pool.allocatedBytes),
            memoryLimitBytes: UInt64(node.pool.limitBytes),
            mapError: statusInputs.mapError,
            isDraining: statusInputs.isDraining,
            cluster: node.cluster.name,
            registry: info.registry,
            problems: problems.map(\.report),
            peers: membership.read { $0.peers }
        )
        status.connections = statusInputs.connections
        status.host = statusInputs.host
        status.wallMilliseconds = node.clock.wall.milliseconds
        status.tokens = statusInputs.tokens
        status.authorityFingerprint = statusInputs.authorityFingerprint
        status.isPlanned = isPlanned
        status.hasDisk = node.log != nil
        status.etcdMembers = statusInputs.etcdMembers
        status.settings = node.settings.report
        status.memoryParts = node.budget.parts
        status.databases = replicas.table.settings.databases.usage
        // Release 0.5.0 reads this marker. Without it, that release refuses `redis protect` and `redis shard`.
        status.servesChanges = true
        status.enforcesLayouts = true
        status.reportsLostRanges = true
        status.layouts = layouts.reports
        status.crossSlotUses = redis.crossSlotUses
        status.crossSlotPipelines = redis.crossSlotPipelines
        status.memoryBudgetBytes = node.budget.totalBytes
        return status
    }

    /// A shard's status without its digest and sizes, or nil if this node has no role in the shard.
    func status(of shard: Int, now: MonotonicTime) -> ShardStatus? {
        guard var status = membership.read({ $0.status(of: shard) }) else { return nil }
        let (cutoff, last) = replicas.withReplica(shard) { (WallTime(milliseconds: $0.callCutoff), $0.last) }
        status.idsRefusedMilliseconds = cutoff.milliseconds(since: node.clock.wall)
        status.lastVersion = last
        if let copy = copies.status(of: shard), let source = copy.source {
            status.copiedKeys = UInt64(copy.keys)
            status.copiedBytes = UInt64(copy.bytes)
            status.source = source
            status.copyRemainingMilliseconds = copy.remainingMilliseconds(at: now)
            status.copyElapsedMilliseconds = now.milliseconds(since: copy.startedAt)
        }
        return status
    }

    /// Adds the shard's sizes to its status. Call it inside `withStores`.
    func measure(_ status: inout ShardStatus) {
        guard let statistics = replicas.table.records(status.shard)?.statistics else { return }
        status.keys = UInt64(statistics.liveCount)
        status.bytes = UInt64(statistics.liveBytes)
        status.tombstones = UInt64(statistics.tombstoneCount)
    }

    var replicationGauges: ReplicationGauges {
        var gauges = ReplicationGauges()
        gauges.copiedBytes = copies.receivedBytes.load(ordering: .relaxed)
        membership.read { status in
            gauges.underReplicatedShards = status.underReplicatedCount
            gauges.emptiedShards = status.losses.count
            for other in status.map?.nodeNames ?? [] where other != node.name {
                gauges.peers[other] = .init(
                    isUp: !status.isLost(other),
                    clockAheadMilliseconds: node.clock.vote.lead(of: other) ?? 0
                )
            }
        }
        return gauges
    }

    // MARK: Problems

    /// The problems that this node can detect on its own, in the order of `shardkv status`.
    var problems: [Problem] {
        let inputs = inputs.withLock { $0 }
        var problems = inputs.problems.sorted { $0.key < $1.key }.flatMap(\.value)
        problems += [disk.problem, memoryProblem, probe.problem].compactMap(\.self) + quarantine.problems
        problems += replicas.table.settings.databases.beingSharded.map(Problem.shardingUnfinished)
        problems += fullDatabases + redis.problems
        problems += [scrubber.problem, replicas.deadlines.problem].compactMap(\.self) + node.clock.problems
        if node.budget.hasLastingRefusals, let largest = node.budget.parts.dropFirst(2).max(by: { $0.bytes < $1.bytes })
        {
            problems.append(.overloaded(at: node.name, largestPart: largest.name))
        }
        problems += largeDatabases + stalledCopies + backupProblems
        if !inputs.mapError.isEmpty { problems.append(.mapRefused(at: node.name, inputs.mapError)) }
        problems += MembershipProblems(node: node).find(in: membership, plannerOutcome: inputs.plannerOutcome)
        return problems.merged
    }

    private var backupProblems: [Problem] {
        let settings = node.settings.value
        let reached = WallTime(milliseconds: settings.lastBackupMilliseconds ?? 0)
        var problems: [Problem] = []
        if settings.hasContinuousBackups, node.clock.wall.milliseconds(since: reached) > 300_000 {
            problems.append(.backupsBehind(hasAny: settings.lastBackupMilliseconds != nil))
        }
        if settings.isRecoveryWindowShort { problems.append(.recoveryWindowShort) }
        return problems
    }

    private var stalledCopies: [Problem] {
        copies.problems(at: node.environment.now).sorted { $0.key < $1.key }.compactMap { shard, obstacle in
            membership.read { $0.state(of: shard) } == .absent ? nil : .copyStalled(shard, at: node.name, by: obstacle)
        }
    }

    /// Records that a memory limit has refused a write.
    func recordRefusal(by limit: MemoryRefusals.Limit, now: MonotonicTime) {
        let usage = usage(of: limit)
        refusals.withLock { $0.record(limit, usage, now: now) }
        logFull(limit, now: now)
    }

    /// Logs that a memory limit is reached, at most once a minute.
    func logFull(_ limit: MemoryRefusals.Limit, now: MonotonicTime) {
        let isDue = nextLogTimes.withLock { times in
            guard now >= times[limit, default: .zero] else { return false }
            times[limit] = now + 60_000
            return true
        }
        guard isDue else { return }
        let usage = usage(of: limit)
        switch limit {
        case .node: node.report(.memoryFull(limitBytes: usage.limitBytes))
        case .database(let database): node.report(.databaseFull(database, limitBytes: usage.limitBytes))
        }
    }

    private func usage(of limit: MemoryRefusals.Limit) -> MemoryRefusals.Usage {
        switch limit {
        case .node: .init(bytes: node.pool.allocatedBytes, limitBytes: node.pool.limitBytes)
        case .database(let database):
            .init(
                bytes: replicas.table.settings.databases.dataBytes(of: database),
                limitBytes: node.settings.limit(ofDatabase: database)
            )
        }
    }

    private func isRefusing(_ limit: MemoryRefusals.Limit) -> Bool {
        let usage = usage(of: limit)
        return refusals.withLock { $0.isRefusing(limit, usage, now: node.environment.now) }
    }

    /// Reported once the records use 90 % of their memory limit, or writes are refused.
    private var memoryProblem: Problem? {
        let percent = node.memoryPercent
        let isFull = !membership.memory.hasRoom || isRefusing(.node)
        guard isFull || percent >= 90 else { return nil }
        return .memoryFull(
            at: node.name,
            percent: percent,
            isFull: isFull,
            cause: oversizedShard,
            isPlanned: isPlanned
        )
    }

    /// The unsharded Redis databases that take 30% of the memory for records. Sharding needs room for a second copy, so
    /// a database is reported from 15% on if that copy would fill the node to 70%.
    private var largeDatabases: [Problem] {
        guard node.shardCount > 1, node.memoryPercent >= 30 else { return [] }
        return replicas.withStores {
            let stores = (1...node.shardCount).compactMap { replicas.table.records($0) }
            return replicas.table.settings.databases.usage.compactMap { usage in
                let percent = 100 * usage.bytes / node.pool.limitBytes
                let isLarge = percent >= 30 || percent >= 15 && node.memoryPercent + percent >= 70
                guard isLarge, stores.count(where: { $0.keyCount(inGroup: usage.database).keys > 0 }) == 1 else {
                    return nil
                }
                return .databaseLarge(usage.database, at: node.name, percent: percent)
            }
        }
    }

    /// The Redis databases that use 90 % of their own limits, or refuse writes.
    private var fullDatabases: [Problem] {
        let budget = replicas.table.settings.databases
        let fullAtFollowers: UInt16 = membership.read { $0.fullFollowers }.reduce(0) { $0 | $1.databases }
        return budget.usage.map(\.database).compactMap { database in
            let usage = usage(of: .database(database))
            let hasFullFollower = fullAtFollowers >> database & 1 == 1 && budget.hasShardedKeys(in: database)
            let isFull = usage.isExhausted || hasFullFollower || isRefusing(.database(database))
            guard usage.limitBytes > 0, isFull || usage.percent >= 90 else { return nil }
            return .databaseFull(database, at: node.name, isFull: isFull, limitBytes: usage.limitBytes)
        }
    }

    /// The shard that has over a quarter of this node's data, and over four times as much as the median shard.
    private var oversizedShard: (shard: Int, percent: Int)? {
        let sizes = replicas.withStores {
            (1...node.shardCount).compactMap { shard in
                replicas.table.records(shard).map { store in
                    let statistics = store.statistics
                    return (
                        shard: shard,
                        bytes: Planner.Memory.bytes(keys: statistics.liveCount, bytes: statistics.liveBytes)
                    )
                }
            }
        }.sorted { $0.bytes > $1.bytes }
        let total = sizes.reduce(0) { $0 + $1.bytes }
        guard node.shardCount > 1, let largest = sizes.first, 4 * largest.bytes > total,
            sizes.count == 1 || largest.bytes > 4 * sizes[sizes.count / 2].bytes
        else { return nil }
        return (largest.shard, 100 * largest.bytes / total)
    }
}
