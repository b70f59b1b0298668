import Glibc
import KVAdmin
import KVCore
import KVDiskLog
package import KVEventLoop
package import KVMembership
package import KVMetadata
package import KVNode
import KVRedisLua
package import KVRegistry
package import KVRegistryBackends
import KVReplica
import KVServerProtocol
package import KVShardMap
import KVStatus
import KVWire
package import Logging
import Synchronization

/// A running server. `Startup` assembles it. `run` drives the node's timers, and passes on changes of the registry, the
/// map file (`MapReloader`) and the certificates (`SecurityReloader`). `Drain` shuts it down.
package final class NodeServer: Sendable {
    package struct Configuration: Sendable {
        /// The map file to watch, or nil if the server gets its map only from the registry.
        let shardMapPath: String?
        let node: String
        let version: String
        let security: ServerSecurity
        /// Opens the registry. It returns nil to let `RegistryLocation` choose a directory.
        package var openRegistry: @Sendable () throws(RegistryError) -> (any Registry)? = { nil }
        /// The TLS credentials for etcd, or nil if the registry needs no TLS.
        package var etcdSecurity: EtcdSecurity?
        /// The address to advertise in a cluster without map files. It defaults to the listener's, or to the host name.
        package var address: NodeAddress?
        /// The failure domain that the planner uses for this node. It defaults to the node's host.
        package var zone: String?
        package var grpcListen: NodeAddress?
        package var redis: RedisListener?
        /// For tests: whether Redis collections of a few items are already trees of pages.
        package var hasTinyPages = false
        /// The secret from `--cluster-secret-file`, or nil if the registry stores the secret.
        package var fileSecret: String?
        /// The event loops' thread count and limits. `Startup` adds the listeners, from the shard map and `security`,
        /// and the size limits, from `memory` and the cluster's settings.
        package var loops = ServerConfiguration(listeners: [])
        package var memory = MemoryLimits()
        /// The settings to use if this server bootstraps a new cluster.
        package var settings = SettingsChange()
        /// Whether the server bootstraps a cluster of which it is the only node.
        package var isSingleNode = false
        /// The folder for the registry if all servers of the map file are started together, and nil otherwise.
        package var runFolder: String?
        package var drainTimeout = Duration.zero
        package var copyOptions = CopyOptions()
        package var dataDirectory: String?
        package var ablations: Ablations = []

        /// This machine's name.
        package static var hostName: String {
            var name = [UInt8](repeating: 0, count: 256)
            _ = name.withUnsafeMutableBytes { gethostname($0.baseAddress!.assumingMemoryBound(to: CChar.self), 255) }
            return String(decoding: name.prefix { $0 != 0 }, as: UTF8.self)
        }

        /// - Parameter version: the release number of the program.
        package init(shardMapPath: String?, node: String, version: String, security: ServerSecurity) {
            self.shardMapPath = shardMapPath
            self.node = node
            self.version = version
            self.security = security
        }
    }

    /// How often the node checks that the registry accepts writes.
    private static let registryMilliseconds = 1000

    let watchdog: Watchdog
    private let configuration: Configuration
    private let logger: Logger
    private let membership: Membership
    private let publisher: MapPublisher
    private let environment: ServerEnvironment
    private let node: Node
    private let server: EpollServer
    private let data: DataDirectory?
    private let scripts: ScriptSupervisor
    private let security: SecurityReloader
    private let settings: SettingsReloader
    private let mapReloader: MapReloader
    private let recorder: EventRecorder
    private let host: HostMeter
    private let followsCrash: Bool
    private let overload = Mutex(OverloadMonitor())
    /// The revision up to which the registry was read at the start.
    private let revision: UInt64
    /// Yields when the registry shows that this process must exit.
    private let dismissals = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    /// Yields when the node's readiness may have changed.
    private let readinessChanges = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))

    /// Joins the cluster, opens the ports, and starts to answer requests.
    package static func start(_ configuration: Configuration, logger: Logger) async throws(StartFailure) -> NodeServer {
        do { return try await Startup(configuration, logger).run() } catch { throw StartFailure("\(error)") }
    }

    /// - Parameter snapshot: the registry's content after this process has registered.
    init(
        _ configuration: Configuration,
        _ logger: Logger,
        membership: Membership,
        mapReloader: MapReloader,
        settings: SettingsReloader,
        environment: ServerEnvironment,
        node: Node,
        server: EpollServer,
        watchdog: Watchdog,
        data: DataDirectory?,
        scripts: ScriptSupervisor,
        followsCrash: Bool,
        snapshot: RegistrySnapshot
    ) {
        self.configuration = configuration
        self.logger = logger
        self.membership = membership
        self.mapReloader = mapReloader
        self.settings = settings
        self.environment = environment
        self.node = node
        self.server = server
        self.watchdog = watchdog
        self.data = data
        self.scripts = scripts
        self.followsCrash = followsCrash
        recorder = EventRecorder(node, found: data?.found, now: environment.now)
        host = HostMeter(dataDirectory: configuration.dataDirectory)
        publisher = MapPublisher(membership.registry) { node.audit.note(.ofMapFile($0)) }
        security = SecurityReloader(
            node: configuration.node,
            configuration.security,
            etcd: configuration.etcdSecurity,
            audit: node.audit,
            logger
        )
        revision = snapshot.revision
        node.setTokens(security.tokens)
        take(snapshot)
    }

    /// The node's current status and counters, for the admin port.
    var reading: MetricsSnapshot {
        let now = environment.now
        return MetricsSnapshot(
            status: node.status(now: now),
            map: node.map,
            readiness: node.readiness,
            replication: node.replicationGauges,
            calls: node.callTotals,
            callsByToken: node.callsByToken,
            internalRequests: node.internalRequests,
            busySeconds: server.busySeconds,
            followsCrash: followsCrash,
            shedRequests: Overload.count.load(ordering: .relaxed),
            connectionCount: server.connectionCount,
            slowConnectionCount: server.slowConnectionCount,
            certificates: security.certificates,
            residentBytes: ProcessMemory.residentBytes,
            scripts: scripts.statistics,
            redisLimits: node.redis.exceededCounts,
            eventCounts: node.events.counts,
            log: data.map {
                .init(
                    state: $0.log.state,
                    backlog: node.backlog(of: $0.log),
                    slices: node.checkpointSlices,
                    damage: $0.log.damage,
                    flushLatency: node.flushLatency
                )
            }
        )
    }

    func makeSurvey() -> ClusterSurvey { ClusterSurvey(node, environment) }

    // MARK: Running

    /// Serves until a signal arrives or another process replaces this node, and then shuts down gracefully.
    /// - Throws: if some records were neither written to disk nor handed over to another node.
    package func run(_ signals: ServerSignals) async throws(ShutdownFailure) {
        signals.beginServing()
        let manager = ServiceManager()
        // The exit does not wait for this task, because a connection attempt to a dead host cannot be cancelled.
        let etcdProbes = Task { await self.probeEtcd() }
        defer { etcdProbes.cancel() }
        // The timers run in an event loop, so that its pauses do not count as the silence of other nodes.
        server.every(milliseconds: ReplicationTimes.tick) { [self, memory = MemoryMonitor(configuration.memory)] in
            memory.follow(node, server)
            node.tick { recorder.observeTimerGap(milliseconds: $0, now: environment.now) }
            if node.hasOutageJustEnded { environment.dialer.pingForwardingConnections() }
            if node.readinessMayHaveChanged() { readinessChanges.continuation.yield() }
        }
        let lastCopies = await withTaskGroup(of: Void.self) { group in
            if configuration.shardMapPath != nil {
                group.addTask {
                    await self.repeatEvery(Int(ShardMapFile.pollIntervalMilliseconds)) { await self.followFile() }
                }
            }
            group.addTask { await self.repeatEvery(Self.registryMilliseconds) { await self.checkRegistry() } }
            group.addTask {
                for await snapshot in self.membership.registry.changes(since: self.revision) { self.take(snapshot) }
            }
            group.addTask {
                await self.repeatEvery(1000) {
                    self.followSecurity()
                    self.checkOverload()
                    self.node.runHousekeeping()
                    if self.recorder.isFollowingChange { self.readinessChanges.continuation.yield() }
                }
            }
            group.addTask { await self.followReadiness() }
            group.addTask { await self.repeatEvery(Node.loadSampleMilliseconds) { self.sampleLoad() } }
            if let data { group.addTask { await data.run(self.node) } }
            group.addTask {
                for await _ in signals.reloads {
                    self.security.forgetFiles()
                    self.followSecurity()
                }
            }
            group.addTask { await manager?.announceReadiness { self.node.readiness.obstacles } }
            await waitForEnd(signals)
            manager?.announceEnd()
            defer { group.cancelAll() }
            return node.isLeftOut ? [] : await drain()
        }
        server.shutDown()
        security.writeAuditLog(endsPeriod: true)
        node.noteCleanStop()
        try data?.close()
        if node.isLeftOut { throw .leftOut(node: node.name) }
        if node.hasLostRegistration { throw .registrationLost }
        if data == nil, !lastCopies.isEmpty { throw .lastCopyLost(shards: lastCopies) }
        logger.info("ended")
    }

    private func take(_ snapshot: RegistrySnapshot) {
        node.registryChanged(snapshot.entries)
        settings.follow(node.settings)
        data?.log.raiseFormat(to: node.settings.value.format)
        environment.update(node.addresses)
        if node.isReplaced || settings.objection(to: node.settings) != nil { dismissals.continuation.yield() }
    }

    private func followSecurity() {
        let addresses = node.addresses
        let neighbours = SecurityReloader.Neighbours(
            host: addresses[node.name]?.host,
            nodes: Set(addresses.keys),
            wrongPeers: environment.dialer.wrongPeers,
            failingDials: environment.dialer.failingDials
        )
        node.setProblems(security.refresh(neighbours), from: "security")
        node.setTokens(security.tokens)
        node.followTokens()
    }

    private func checkOverload() {
        let shedCount = Overload.count.load(ordering: .relaxed)
        let problems = overload.withLock { $0.sample(at: node.name, shedCount: shedCount, connections: server.usage) }
        node.setProblems(problems, from: "overload")
    }

    private func sampleLoad() {
        let load = node.sampleLoad()
        overload.withLock { $0.record(load) }
        let usage = host.sample(
            flushes: node.flushLatency,
            busySeconds: server.busySeconds,
            milliseconds: load.durationMilliseconds
        )
        node.setHostUsage(usage)
        recorder.observe(load, usage, now: environment.now)
    }

    /// Passes the node's readiness to the ports' health checks, and records what has changed it.
    private func followReadiness() async {
        for await _ in readinessChanges.stream {
            server.setServing(node.readiness.isReady)
            recorder.observeMembership(now: environment.now)
            // Computing readiness visits every shard, so a node with many shards does it less often.
            await Self.pause(min(node.shardCount / 10, 500))
        }
    }

    private func checkRegistry() async {
        if node.isLeftOut || node.hasLostRegistration { dismissals.continuation.yield() }
        do throws(RegistryError) {
            try await membership.registry.check()
            node.setRegistryFailure(nil)
        } catch { node.setRegistryFailure(error.message) }
    }

    private func probeEtcd() async {
        guard let etcd = membership.registry.store as? EtcdRegistry else { return }
        var monitor = EtcdMonitor(etcd)
        while !Task.isCancelled {
            let next = ContinuousClock.now + EtcdMonitor.interval
            let members = await monitor.probe().map {
                EtcdMember(
                    id: $0.id,
                    name: $0.name,
                    address: $0.address,
                    failure: $0.failure ?? "",
                    isUnlisted: $0.isUnlisted
                )
            }
            node.setEtcdMembers(members)
            try? await Task.sleep(until: next, clock: .continuous)
        }
    }

    /// Returns when a shutdown signal arrives, another process has replaced this node, the registry was rebuilt
    /// without it, or it lacks the disk or the memory that changed settings require.
    private func waitForEnd(_ signals: ServerSignals) async {
        await withTaskGroup(of: Void.self) { group in
            group.addTask { for await _ in signals.ends { return } }
            group.addTask { for await _ in self.dismissals.stream { return } }
            await group.next()
            group.cancelAll()
        }
        if node.isReplaced {
            logger.critical("another process is now running as \(node.name), so this process is exiting")
        }
        if let objection = settings.objection(to: node.settings) {
            logger.critical("this node cannot meet the cluster's new settings, and exits: \(objection)")
        }
    }

    /// Hands this node's shards over to other nodes, and lets its clients finish their requests.
    /// - Returns: the non-empty shards of which this node still has the last copy.
    private func drain() async -> [Int] {
        logger.info("draining")
        // A very recent edit of the map file may assign this node's shards to other nodes.
        await followFile()
        let drain = Drain(node, server, timeout: configuration.drainTimeout, logger)
        async let mark: Void = markStop()
        let lastCopies = await drain.run(membership.registry, hasDisk: data != nil, take: take)
        await mark
        return lastCopies
    }

    /// A node with a disk notes its clean stop there instead.
    private func markStop() async {
        guard data == nil, !node.problems.contains(where: { $0.kind == .registryFails }) else { return }
        let mark = StopMark(node: node.name)
        await mark.write(process: node.process, to: membership.registry, replacing: node.registryCopy.entries)
    }

    private func followFile() async { await mapReloader.poll(for: node, with: publisher) }

    /// Runs `body` at the multiples of the period, so that the server's timers share their wake-ups.
    private func repeatEvery(_ milliseconds: Int, _ body: () async -> Void) async {
        while !Task.isCancelled {
            await Self.pause(milliseconds - Int(environment.now.milliseconds % UInt64(milliseconds)))
            await body()
        }
    }

    private static func pause(_ milliseconds: Int) async {
        try? await Task.sleep(for: .milliseconds(milliseconds))
    }
}
