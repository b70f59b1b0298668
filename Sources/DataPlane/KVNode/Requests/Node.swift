package import KVCore
package import KVDiskLog
package import KVMembership
package import KVMetadata
package import KVRegistry
package import KVReplica
package import KVServerProtocol
package import KVShardMap
package import KVStatus
package import KVStorage
import KVWire
import Synchronization

/// One server of the cluster, without its sockets and threads. This type assembles the node's parts, and is their
/// interface to the server and to the simulation.
///
/// `LocalReplicas` has the data. `MembershipDriver` decides which replicas exist, and what they may do. `NodeDisk` and
/// `Checkpointer` make them durable, `StatusReporter` describes them, and `PlannerDriver` moves shards between nodes.
/// No part refers back to the node. Requests arrive through one `NodeHandler` for each event loop.
package final class Node: Sendable {

    let context: NodeContext
    let replicas: LocalReplicas
    let membership: MembershipDriver
    let disk: NodeDisk
    let reporter: StatusReporter
    let info: NodeInfo
    let outages: OutageRecorder
    let forwarder: Forwarder
    let rebuilder: RegistryRebuilder
    let proofs: MembershipProofs
    let lockQueues = LockQueues()
    let lockWithdrawals = LockWithdrawals()
    package let redis: RedisSupport
    package let redisMasters = RedisMasterTracker()
    let subscriberReporter: SubscriberReporter
    private let layouts: LayoutKeeper
    private let copies: ShardCopyManager
    private let quarantine: QuarantineWriter
    private let checkpointer: Checkpointer?
    private let scrubber: ScrubberDriver
    let planner: PlannerDriver
    /// The revision under which this process has registered, or 0.
    private let claimedIncarnation = Atomic<UInt64>(0)
    private let registrationIsLost = Atomic(false)

    package var name: String { context.name }
    package var process: UInt64 { context.process }
    package var cluster: ClusterIdentity { context.cluster }
    package var shardCount: Int { context.shardCount }
    package var settings: NodeSettings { context.settings }
    package var audit: AuditLog { context.audit }
    package var pool: MemoryPool { context.pool }
    package var budget: MemoryBudget { context.budget }
    var times: ReplicationTimes { context.times }
    var ablations: Ablations { context.ablations }
    var log: NodeLog? { context.log }
    var environment: any NodeEnvironment { context.environment }
    var clock: ClusterClock { context.clock }
    var table: ShardTable { replicas.table }
    var directory: ShardDirectory { replicas.directory }

    /// Creates a node. It has no replicas until `registryChanged` gives it the registry's contents.
    /// - Parameters:
    ///   - process: the random number, greater than 0, under which this process is registered.
    ///   - settings: the cluster's settings, until the node reads newer ones from the registry.
    ///   - lineage: what all runs of the cluster have in common, if it ends with its run (R1).
    ///   - bucketCount: the number of buckets in each store's digests. It must be the same on all nodes, and by default
    ///     follows from the number of shards.
    ///   - log: the write-ahead log, or nil to keep records in memory only.
    ///   - replayed: the records that were recovered from the log, in stores of `pool`.
    ///   - quarantineFolder: where to save copies with writes that their shard lost in a recovery.
    ///   - report: receives events for the operator, on any thread.
    package init(
        name: String,
        process: UInt64,
        cluster: ClusterIdentity,
        settings: ClusterSettings,
        pool: MemoryPool,
        serverVersion: String,
        registry: String = "",
        lineage: String? = nil,
        times: ReplicationTimes = ReplicationTimes(),
        copyOptions: CopyOptions = CopyOptions(),
        slices: SliceSizes = SliceSizes(),
        ablations: Ablations = [],
        bucketCount: Int? = nil,
        log: WriteAheadLog? = nil,
        replayed: ReplayedShards? = nil,
        quarantineFolder: (any QuarantineFolder)? = nil,
        environment: any NodeEnvironment,
        report: @escaping @Sendable (ReplicationEvent) -> Void = { _ in }
    ) {
        precondition(
            slices.tombstoneMilliseconds > times.longestCall + 2 * times.bulk,
            "a tombstone must outlive every request in flight"
        )
        let now = environment.now
        context = NodeContext(
            name: name,
            process: process,
            cluster: cluster,
            lineage: lineage?.hash64,
            settings: settings,
            pool: pool,
            times: times,
            slices: slices,
            ablations: ablations,
            log: log.map { NodeLog($0, process: process, routing: cluster.routing, now: now) },
            environment: environment,
            report: report
        )
        let bucketCount = bucketCount ?? BucketLayout.bucketCount(shardCount: cluster.shardCount)
        copies = ShardCopyManager(copyOptions)
        replicas = LocalReplicas(context, copies: replayed?.copies ?? [:], bucketCount: bucketCount)
        quarantine = QuarantineWriter(context, replicas: replicas, folder: quarantineFolder)
        membership = MembershipDriver(
            context,
            replicas: replicas,
            copies: copies,
            quarantine: quarantine,
            registry: replayed?.registry ?? RegistryCopy(),
            intactSince: replayed?.intactSince,
            now: now
        )
        checkpointer = Checkpointer(context, replicas: replicas, membership: membership)
        disk = NodeDisk(context, replicas: replicas, membership: membership, checkpointer: checkpointer)
        scrubber = ScrubberDriver(context)
        info = NodeInfo(serverVersion: serverVersion, registry: registry, startedAt: now) { environment.stopwatch }
        outages = OutageRecorder(noticeMilliseconds: times.isolation)
        rebuilder = RegistryRebuilder(context, membership: membership, location: registry)
        let subscribers = SubscriberDirectory(process: process, times: times, clock: context.clock)
        redis = RedisSupport(
            node: name,
            budget: context.budget,
            clocks: environment,
            subscribers: subscribers,
            log: context.report
        )
        subscriberReporter = SubscriberReporter(context, membership: membership, directory: subscribers)
        layouts = LayoutKeeper(context, replicas: replicas, membership: membership)
        reporter = StatusReporter(
            context,
            info: info,
            redis: redis,
            replicas: replicas,
            membership: membership,
            copies: copies,
            disk: disk,
            scrubber: scrubber,
            layouts: layouts,
            quarantine: quarantine
        )
        planner = PlannerDriver(context, membership: membership, reporter: reporter)
        forwarder = Forwarder(context, directory: replicas.directory)
        proofs = MembershipProofs(secret: context.secret)
    }

    /// Work that waits refers to the parts that hold it, and would keep them all in memory.
    deinit {
        log?.forgetWaiting()
        copies.cancelAll()
    }

    /// Creates the handler of one event loop. The loop must also call its `maintain`, for background work.
    /// - Parameters:
    ///   - sink: receives the responses that are not ready by the end of their batch.
    ///   - rules: the ACL, or nil if clients need no token.
    package func makeHandler(sink: any DeferredResponseSink, rules: AccessRules? = nil) -> NodeHandler {
        NodeHandler(node: self, sink: sink, rules: rules)
    }

    /// Runs the node's timers. Call it about every 50 ms. It visits only the shards that wait for something.
    /// - Parameter onGap: receives the milliseconds since the previous call, or 0 at the first.
    package func tick(onGap: (_ milliseconds: UInt64) -> Void = { _ in }) {
        onGap(context.timerGaps.tick(now: environment.now))
        membership.updateClock()
        membership.step(.tick(memoryPercent: context.memoryPercent))
        outages.update(membership.read { $0.connectivity }, now: environment.now)
        membership.read(redisMasters.update)
        forwarder.tick()
        subscriberReporter.advance()
        layouts.tick(now: environment.now)
        redis.noteUsedMemory(bytes: usedMemoryBytes)
        membership.memory.makeRoom(membership)
        replicas.saveCommitMarksIfDue()
        if !membership.memory.hasRoom { reporter.logFull(.node, now: environment.now) }
        budget.tick(now: environment.now)
        budget.peerHasCrowdedCalls.store(membership.read { $0.peerHasCrowdedCalls }, ordering: .relaxed)
        if let log {
            budget.log.store(log.records.bufferedBytes, ordering: .relaxed)
            log.records.limitBuffer(to: 2 * budget.maxUnflushedBytes)
        }
        planner.planIfDue()
        disk.checkHealth()
    }

    /// Traps if the state of a replica breaks an invariant. It is too slow for a server.
    package func checkReplicaInvariants() {
        for shard in 1...shardCount where table.hasReplica(shard) {
            replicas.withReplica(shard) { $0.checkInvariants() }
        }
    }

    /// Returns a function that tells how many milliseconds the time on which most nodes agree is ahead of the host's.
    package func makeClockCorrection() -> @Sendable () -> Int { { [clock] in Int(clock.correction) } }

    /// Frees the old call results and buffers of all shards, if that was last done 5 s ago. It is too slow for an event
    /// loop.
    package func runHousekeeping() { replicas.tick(notifying: membership.step) }

    func isShard(_ number: Int) -> Bool { number >= 1 && number <= shardCount }

    func check(shard: Int) throws(RPCError) {
        if !isShard(shard) {
            throw RPCError(.invalidArgument, "there is no shard \(shard): the cluster has \(shardCount)")
        }
    }

    // MARK: Membership

    /// Applies entries of the registry: all of them at first, and later the changed ones.
    package func registryChanged(_ entries: [RegistryEntry]) {
        guard membership.registryChanged(entries) else { return }
        membership.read(redisMasters.update)
        let claimed = claimedIncarnation.load(ordering: .relaxed)
        guard claimed > 0, RegistryGeneration.of(entries) > RegistryGeneration.of(claimed) else { return }
        if !membership.read({ $0.isRegistered }) { registrationIsLost.store(true, ordering: .relaxed) }
    }

    /// Whether the registry was lost before this process could read its registration back, so that the rebuilt one
    /// lacks it. If so, the process must exit, and start again.
    package var hasLostRegistration: Bool { registrationIsLost.load(ordering: .relaxed) }

    /// All that the node has seen of the registry, including what its disk remembers.
    package var registryCopy: RegistryCopy { membership.gate.copy }

    /// Applies `registryCopy`, so that a process which waits for a rebuild of the registry can take part in it.
    package func recallRegistry() { membership.recallRegistry() }

    /// Whether the registry was rebuilt without this node. If so, this process must exit.
    package var isLeftOut: Bool { membership.gate.isLeftOut }

    /// The shard map in force, or nil before the first one.
    package var map: ShardMap? { membership.read { $0.map } }

    /// The epoch (number) of the shard map in force, or 0 before the first one.
    package var mapEpoch: UInt64 { membership.read { $0.epoch } }

    /// The addresses of all registered nodes, including those that the shard map no longer names.
    package var addresses: [String: NodeAddress] { membership.read { $0.addresses } }

    /// The Redis ports of the cluster's nodes, by name.
    package var redisAddresses: [String: NodeAddress] { membership.read { $0.redisAddresses } }

    /// The memory of the records, and of the work in progress.
    package var usedMemoryBytes: Int { pool.allocatedBytes + budget.usedWorkingBytes }

    /// The Redis databases that refuse flushes.
    package var protectedDatabases: [Int] { context.settings.value.protectedDatabases }

    /// Whether the shard is known to have no node, and therefore no keys.
    package func isUnassigned(_ shard: Int) -> Bool { directory.isUnassigned(shard) }

    /// The number of a shard's view, and its nodes with in-sync replicas (members), the primary first.
    package func members(of shard: Int) -> (view: UInt64, names: [String]) {
        directory.view(of: shard).map { ($0.number, $0.members.map(\.node)) } ?? (0, [])
    }

    /// Those of the nodes that have been silent for two lease periods, or have exited.
    package func lostNodes(among nodes: [String]) -> [String] {
        membership.read { status in nodes.filter { $0 != name && status.isLost($0) } }
    }

    /// Whether another process has registered under this node's name. If so, this process must exit.
    package var isReplaced: Bool { membership.read { $0.isReplaced } }

    /// This node's role in a shard.
    package func state(of shard: Int) -> ShardState { membership.read { $0.state(of: shard) } }

    /// The planner's policy, or nil if the cluster follows a map file.
    package var policy: ClusterPolicy? { membership.read { $0.policy } }

    // MARK: Draining

    /// Starts a graceful shutdown: the node gives up each replica whose shard has other members. The caller should wait
    /// while `isHandoverPending`, for at most `milliseconds`.
    package func beginDraining(milliseconds: UInt64 = 10_000) {
        reporter.update { $0.isDraining = true }
        membership.step(.leave(by: environment.now + milliseconds))
    }

    package var isHandoverPending: Bool { membership.read { $0.isHandoverPending } }

    /// Whether all peers of this node are lost, stopped or shutting down, although it needs them for replication.
    package var isStranded: Bool { membership.read { $0.isStranded } }

    /// The shards that would have no member left if this process exited now.
    package var lastHeldShards: [Int] { membership.read { $0.lastHeldShards } }

    /// The `lastHeldShards` that are not empty.
    package var lastCopies: [Int] {
        lastHeldShards.filter { shard in
            replicas.withStores { table.records(shard)?.statistics.liveCount ?? 0 > 0 }
        }
    }

    // MARK: Disk

    /// The id of the node's data directory, or nil if it has none.
    package var diskID: UInt64? { log?.diskID }

    /// Checks whether the disk is older than the registry knows it to be. If so, it gets a new `diskID`, and the status
    /// reports that. Call it before the process registers.
    /// - Parameter registry: all entries of the registry.
    package func checkDiskAge(against registry: [RegistryEntry]) -> Problem? {
        guard disk.relabelIfRolledBack(registry) else { return nil }
        let problem = Problem.diskRolledBack(at: name)
        setProblems([problem], from: "disk's age")
        return problem
    }

    /// Writes this process's incarnation, the number under which it has registered, to the disk. Call it before
    /// serving: the next process reads that number to tell which process the data came from.
    /// - Returns: false if the disk fails.
    package func claimDisk(incarnation: UInt64) -> Bool {
        claimedIncarnation.store(incarnation, ordering: .relaxed)
        return disk.claim(incarnation: incarnation)
    }

    /// Sets the function that wakes the thread which calls `flushLog`.
    package func onWaitingForDisk(_ wakeUp: (@Sendable () -> Void)?) { log?.onWaiting(wakeUp) }

    /// Writes and syncs all new records of the write-ahead log, and blocks meanwhile.
    /// - Returns: whether the disk now has everything that was in the log before the call.
    @discardableResult
    package func flushLog() -> Bool { disk.flushLog() }

    /// Does one step of the disk's background work, and blocks meanwhile. It scrubs the files at their pace. Then it
    /// saves a copy with writes that its shard lost in a recovery, loads copies for a recovery, or advances a
    /// checkpoint.
    /// - Parameter isWanted: start a checkpoint however short the write-ahead log is.
    /// - Returns: whether there is more to do now.
    package func advanceCheckpoint(isWanted: Bool = false) -> Bool {
        scrubber.scrub()
        if let (shard, isEmpty) = quarantine.writeNext() {
            membership.step(.quarantine(shard: shard, isEmpty: isEmpty))
        } else if membership.loader.isDue, quarantine.isIdle {
            checkpointer?.cancel()
            membership.loader.load(for: membership)
        } else {
            return checkpointer?.advance(isWanted: isWanted) ?? false
        }
        return true
    }

    /// Records a clean stop in the write-ahead log. Call it after the last request, and before the log is closed.
    package func noteCleanStop() { disk.noteCleanStop() }

    /// The position that the write-ahead log has for the node's copy of a shard, whether or not it is flushed.
    package func loggedPosition(of shard: Int) -> CopyPosition? { membership.copy(of: shard)?.loggedPosition }

    // MARK: Status and metrics

    /// The status without the shards' digests and the load history.
    package func status(now: MonotonicTime) -> GetStatusResponse { reporter.status(now: now) }

    /// The status with the digests and the load history. It is too slow for an event loop.
    package func fullStatus(now: MonotonicTime) -> GetStatusResponse { reporter.fullStatus(now: now) }

    /// The problems that this node can detect on its own, in the order of `shardkv status`.
    package var problems: [Problem] { reporter.problems }

    /// Whether the node is ready for traffic. Read it whenever it may have changed, because reading also measures how
    /// long the node has been unable to serve.
    package var readiness: Readiness { reporter.readiness }

    /// Whether `readiness` may have changed since the last call. It is cheap enough for every tick.
    package func readinessMayHaveChanged() -> Bool { reporter.readinessMayHaveChanged() }

    package var replicationGauges: ReplicationGauges { reporter.replicationGauges }

    package var checkpointSlices: CheckpointSliceStatistics { checkpointer?.slices ?? CheckpointSliceStatistics() }

    /// The calls since the start, by port and command.
    package var callTotals: [CallMeter.Total] { info.callTotals }

    /// The calls since the start, by the name of their token in the ACL.
    package var callsByToken: [String: Int] { info.callsByToken }

    /// The requests of other nodes and of the Redis port since the start.
    package var internalRequests: [(method: String, count: Int)] { info.internalRequests }

    /// The latest calls that have kept an event loop busy, oldest first.
    package var expensiveCalls: [SlowCall] { info.slowLog.culprits }

    /// Lets a node that will never run again be freed, although it has forwarded requests that are still open.
    package func dropForwardedRequests() { forwarder.dropRequests() }

    /// When the last stall ended that was long enough for this node to be dropped, or zero if there was none.
    var lastStallEnd: MonotonicTime { context.timerGaps.lastStall(now: environment.now).end }

    /// The time since the last `tick`, or 0 before the first.
    package var millisecondsSinceTick: UInt64 { context.timerGaps.millisecondsSinceTick(now: environment.now) }

    /// Whether a stall of this node, or a loss of contact with another node, has ended in the last 3 seconds.
    package var hasOutageJustEnded: Bool {
        let end = outages.contents.peers.values.reduce(lastStallEnd) { max($0, $1.lastEnd) }
        return end > .zero && environment.now < end + 3000
    }

    package var flushLatency: LatencyHistogram { log?.flushLatency ?? LatencyHistogram() }

    /// How far the disk is behind, not counting the pauses of this process.
    package func backlog(of records: WriteAheadLog) -> WriteAheadLog.Backlog { disk.backlog(of: records) }

    /// How often to call `sampleLoad`. The load history then covers five minutes.
    package static let loadSampleMilliseconds = 5000

    /// Adds a sample to the load history, and returns it.
    package func sampleLoad() -> LoadSample {
        let totals = callTotals
        let now = environment.now
        return info.load.withLock { history in
            history.add(totals, memoryBytes: pool.allocatedBytes, now: now)
            return history.newest ?? LoadSample()
        }
    }

    /// The recent events for the node's status. The server records them.
    package var events: EventLog { info.events }

    /// A snapshot, which can be examined without holding up the event loops.
    package var membershipStatus: MembershipStatus { membership.read { $0 } }

    package var statusWithoutShards: GetStatusResponse { reporter.statusWithoutShards(now: environment.now) }

    /// The bytes of keys, values and calls that copies have received since the start.
    package var copiedBytes: Int { copies.receivedBytes.load(ordering: .relaxed) }

    package func setHostUsage(_ usage: HostUsage) { reporter.update { $0.host = usage } }

    /// Replaces the problems that one part of the server has found.
    /// - Parameter source: the name of that part, such as `registry`.
    package func setProblems(_ problems: [Problem], from source: String) {
        reporter.update { $0.problems[source] = problems }
    }

    /// Reports why the newest shard map was rejected. An empty message clears the error.
    package func setMapError(_ message: String) { reporter.update { $0.mapError = message } }

    /// Reports why the registry cannot be read. Nil clears the failure.
    package func setRegistryFailure(_ message: String?) {
        setProblems(message.map { [.registryFails(at: name, $0)] } ?? [], from: "registry")
    }

    package func setTokens(_ tokens: TokensInForce) { reporter.update { $0.tokens = tokens } }

    package func setAuthority(fingerprint: String) { reporter.update { $0.authorityFingerprint = fingerprint } }

    /// Reports the result of the last probe of etcd.
    package func setEtcdMembers(_ members: [EtcdMember]) { reporter.update { $0.etcdMembers = members } }

    /// Reports the memory of the server's connections, which counts against the node's budget.
    package func setConnections(_ usage: ConnectionUsage) {
        reporter.update { $0.connections = usage }
        budget.connections.store(usage.bytes + usage.count * Self.idleConnectionBytes, ordering: .relaxed)
    }

    /// The approximate memory of an idle TLS connection.
    private static var idleConnectionBytes: Int { 16 << 10 }
}
