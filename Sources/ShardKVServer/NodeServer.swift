import KVCore
import KVGRPC
import KVDiskLog
import KVMembership
package import KVRegistry
package import KVNode
package import KVSharding
import KVStorage
package import KVEventLoop
import KVConnections
import KVWire
package import Logging
import NIOCore
import NIOPosix
import Synchronization

/// One node as a process runs it: the service, its sockets, the shard map's file, the registry, and the clock that
/// drives them.
package final class NodeServer: Sendable {
    package struct Configuration: Sendable {
        /// Nil = the server follows the registry alone.
        let shardMapPath: String?
        let node: String
        let version: String
        let security: ServerSecurity
        /// Returns nil for the registry of the shard map's file on this machine.
        package var openRegistry: @Sendable () throws(RegistryError) -> (any Registry)? = { nil }
        /// Nil = the registry needs no TLS.
        package var etcdSecurity: EtcdSecurity?
        /// Where others reach a node of a planned cluster; nil = where it listens, or at the host's name.
        package var address: ListenAddress?
        /// In a planned cluster; nil = the node's host.
        package var zone: String?
        package var grpcListen: ListenAddress?
        package var redis: RedisListener?
        /// Nil = the registry has the cluster's secret.
        package var fileSecret: String?
        /// The loops' threads and limits. The listeners follow from the shard map and from `security`, and the sizes
        /// from `memory` and the cluster's settings.
        package var loops = ServerConfiguration(listeners: [])
        package var memory = MemoryLimits()
        /// The options that count for a new cluster.
        package var settings = SettingsChange()
        /// Nothing of the cluster outlives this process, so each start decides the settings again.
        package var beginsAnew = false
        package var drainTimeout = Duration.zero
        package var copyOptions = Node.CopyOptions()
        package var dataDirectory: String?
        package var ablations: Ablations = []

        /// - Parameter version: of the program.
        package init(shardMapPath: String?, node: String, version: String, security: ServerSecurity) {
            self.shardMapPath = shardMapPath
            self.node = node
            self.version = version
            self.security = security
        }
    }

    private static let eventLoopGroup = MultiThreadedEventLoopGroup.singleton
    /// How often replication looks at the time.
    private static let tickMilliseconds = 50
    /// How often the node asks whether the registry takes writes.
    private static let registryMilliseconds = 1000
    /// How often a ready node checks that it still is.
    private static let readinessMilliseconds = 500
    /// How long clients have to read their answers, after GOAWAY and the last late answer.
    private static let farewellMilliseconds = 500

    private let configuration: Configuration
    private let logger: Logger
    private let membership: Membership
    private let publisher: MapPublisher
    private let environment: ServerEnvironment
    private let node: Node
    private let server: EpollServer
    private let data: DataDirectory?
    private let security: SecurityFollower
    private let settings: SettingsFollower
    private let file: Mutex<ShardMapFile?>
    /// The revision up to which the registry was read at the start.
    private let revision: UInt64

    /// Joins the cluster, binds the address and starts to answer.
    package static func start(_ configuration: Configuration, logger: Logger) async throws(StartFailure) -> NodeServer {
        var file = configuration.shardMapPath.map(ShardMapFile.init(path:))
        let (map, fault) = firstLook(&file)
        do throws(RegistryError) {
            let membership = try await Membership.join(
                openRegistry: configuration.openRegistry,
                mapPath: configuration.shardMapPath ?? "",
                map: map,
                node: configuration.node
            )
            // After a power cut, or on a busy host, etcd may need longer to start than this server.
            let etcd = membership.registry as? EtcdRegistry
            etcd?.waitWhileUnavailable { logger.warning("the start waits for the registry: \($0.message)") }
            defer { etcd?.waitWhileUnavailable(nil) }
            return try await NodeServer(configuration, logger, membership, file, map, fault)
        } catch { throw StartFailure(error.message) }
    }

    private static func firstLook(_ file: inout ShardMapFile?) -> (ShardMap?, String?) {
        switch file?.poll(now: SteadyClock.wall.milliseconds) {
        case nil: (nil, nil)
        case .changed(let map, _): (map, nil)
        case .refused(let error): (nil, error.summary)
        case .unchanged, .restored: preconditionFailure("the first look at a shard map finds one or an error")
        }
    }

    private init(
        _ configuration: Configuration,
        _ logger: Logger,
        _ membership: Membership,
        _ file: ShardMapFile?,
        _ map: ShardMap?,
        _ fault: String?
    ) async throws(RegistryError) {
        self.configuration = configuration
        self.logger = logger
        self.membership = membership
        self.file = Mutex(file)
        publisher = MapPublisher(membership)
        security = SecurityFollower(
            node: configuration.node,
            configuration.security,
            etcd: configuration.etcdSecurity,
            logger
        )
        let path = configuration.shardMapPath ?? ""
        let found = try await configuration.awaitCluster(in: membership.registry, logger)
        if map == nil, found.map == nil, !found.isPlanned {
            throw RegistryError(.unusable, "shard map \(path): \(fault ?? "")")
        }
        let settings = try SettingsFollower(configuration, in: found, of: membership.registry, logger)
        self.settings = settings
        let peerCredentials = configuration.security.isMapSecure ? configuration.security.peerCredentials : nil
        let peerTLS = peerCredentials.map { TLSOptions(credentials: $0, serverName: .node) }
        let admission = try await membership.seekAdmission(map: map, tls: peerTLS)
        let planned = found.isPlanned ? found.policy.map { KeyRouting(shardCount: $0.shardCount, hashTags: true) } : nil
        let identity = try await membership.identity(
            routing: planned ?? map?.routing,
            fileSecret: configuration.fileSecret
        )
        .unlocked(by: configuration.fileSecret)
        if let objection = configuration.redis?.objection(to: identity.routing) {
            throw RegistryError(.unusable, objection)
        }
        var mapError = found.isPlanned ? "" : fault ?? ""
        if let map {
            switch try await publisher.publish(map, isChange: false, routing: identity.routing) {
            case .inForce: break
            case .isOld(let why): logger.notice("\(path) has no effect: \(why)")
            case .refused(let why): mapError = why
            }
        }
        let record = try await ClusterRecord(reading: membership.registry)
        let isOneMachine = membership.registry is DirectoryRegistry
        let (address, listen) = try configuration.place(in: record, file: map, isOneMachine: isOneMachine)
        if record.isPlanned, record.policy?.removed.contains(configuration.node) == true {
            logger.warning("this node was removed, and gets no shards: shardkv node add \(configuration.node)")
        }
        if !mapError.isEmpty {
            self.file.withLock { $0?.follower.forgetMap() }
            logger.error("\(path) is refused, the map in force stays: \(mapError)")
        }

        let times = ReplicationTimes()
        var peerOptions = ConnectionOptions(memberOf: identity, node: configuration.node, process: membership.process)
        peerOptions.tls = peerTLS
        environment = ServerEnvironment(
            registry: membership.registry,
            times: times,
            options: peerOptions,
            eventLoopGroup: Self.eventLoopGroup
        )
        let recordBytes = configuration.memory.recordBytes(under: settings.atStart)
        let pool = MemoryPool(limitBytes: recordBytes, hashSeed: .random(in: .min ... .max))
        let data = try Self.openData(configuration, identity, pool, logger)
        if let objection = admission.objection(ofDisk: data?.found.incarnation ?? 0) {
            throw RegistryError(.unusable, objection)
        }
        self.data = data
        let node = Node(
            name: configuration.node,
            process: membership.process,
            cluster: identity,
            settings: settings.atStart,
            pool: pool,
            serverVersion: configuration.version,
            registry: membership.registry.location,
            times: times,
            copyOptions: configuration.copyOptions,
            ablations: configuration.ablations,
            log: data?.log,
            found: data?.found,
            asideFolder: data?.asideFolder,
            environment: environment,
            report: { logger.report($0) }
        )
        self.node = node
        node.setMapError(mapError)
        node.budget.divide(
            recordBytes: recordBytes,
            reserveBytes: configuration.memory.reserveBytes(under: settings.atStart)
        )
        server = Self.makeServer(configuration, at: listen, logger, node, environment.dialer)
        server.setServing(false)
        let redisAddress = try Self.listen(server, configuration, membership, logger).flatMap {
            configuration.redis?.address(boundTo: $0, nodeHost: address.host)
        }
        try await settings.join()
        // The disk has its id before the registry does.
        node.flushLog()
        let incarnation = try await membership.register(
            at: address,
            redis: redisAddress,
            zone: configuration.zone,
            disk: node.diskID
        )
        guard node.claimDisk(incarnation: incarnation) else {
            let reason = data?.log.state.reason ?? "the disk fails"
            throw RegistryError(.unusable, "\(configuration.node) can't write to its data directory: \(reason)")
        }
        let snapshot = try await membership.registry.read()
        revision = snapshot.revision
        take(snapshot)
    }

    private static func openData(
        _ configuration: Configuration,
        _ cluster: ClusterIdentity,
        _ pool: MemoryPool,
        _ logger: Logger
    ) throws(RegistryError) -> DataDirectory? {
        guard let path = configuration.dataDirectory else { return nil }
        do throws(StartFailure) {
            return try DataDirectory.open(
                path,
                cluster: cluster.name,
                node: configuration.node,
                pool: pool,
                routing: cluster.routing,
                logger
            )
        } catch { throw RegistryError(.unusable, error.message) }
    }

    private static func makeServer(
        _ configuration: Configuration,
        at address: NodeAddress,
        _ logger: Logger,
        _ node: Node,
        _ dialer: Dialer
    ) -> EpollServer {
        let address = ListenAddress(host: address.host, port: UInt16(address.port))
        var serverConfiguration = configuration.loops
        serverConfiguration.requestLimit = node.settings.requestLimit
        serverConfiguration.memoryBudgetBytes = configuration.memory.connectionBytes(
            workingBytes: node.budget.workingBytes
        )
        serverConfiguration.listeners = configuration.security.listeners(at: address)
        if let address = configuration.grpcListen {
            var listener = configuration.security.bestListener(at: address)
            listener.translator = GRPCPort()
            serverConfiguration.listeners.append(listener)
        }
        if let redis = configuration.redis {
            serverConfiguration.listeners.append(redis.configuration(for: node, configuration.security))
        }
        let rules = configuration.security.rules?.rules
        return EpollServer(configuration: serverConfiguration, logger: logger, dialer: dialer) { _, answers in
            node.makeHandler(answers: answers, rules: rules)
        }
    }

    /// - Returns: the Redis port, if there is one.
    private static func listen(
        _ server: EpollServer,
        _ configuration: Configuration,
        _ membership: Membership,
        _ logger: Logger
    ) throws(RegistryError) -> BoundAddress? {
        do throws(ServerError) {
            var bound = try server.start()
            let redis = configuration.redis.map { _ in bound.removeLast() }
            let grpc = configuration.grpcListen.map { _ in bound.removeLast() }
            logger.info(
                "listening on \(bound.map(\.description).joined(separator: " and "))",
                metadata: [
                    "shardmap": "\(configuration.shardMapPath ?? "none")",
                    "registry": "\(membership.registry.location)",
                ]
            )
            if let grpc { logger.info("serving gRPC on \(grpc)") }
            if let redis { logger.info("serving Redis on \(redis)") }
            return redis
        } catch {
            let advice = error.cause == .notPermitted ? ": \(configuration.security.advice)" : ""
            throw RegistryError(.unusable, "\(configuration.node) cannot listen: \(error)\(advice)")
        }
    }

    /// What the node counts, for monitoring.
    var reading: NodeReading {
        let now = environment.now
        return NodeReading(
            status: node.status(now: now),
            map: node.map,
            readiness: node.readiness,
            replication: node.replicationGauges,
            requests: node.requestTotals,
            requestsByToken: node.requestsByToken,
            shedRequests: Overload.count.load(ordering: .relaxed),
            connectionCount: server.connectionCount,
            slowConnectionCount: server.slowConnectionCount,
            certificates: security.certificates,
            residentBytes: ProcessMemory.residentBytes,
            log: data.map {
                .init(
                    state: $0.log.state,
                    backlog: $0.log.backlog(now: now.milliseconds),
                    slices: node.checkpointSlices
                )
            }
        )
    }

    func makeSurvey() -> ClusterSurvey { ClusterSurvey(node, environment) }

    // MARK: Running

    /// Serves until a signal or another process of the same node ends it.
    /// - Throws: that the disk lacks records at the end, or that records have ended with this process.
    package func run(_ signals: ServerSignals) async throws(ShutdownFailure) {
        signals.beginServing()
        let manager = ServiceManager()
        // The exit does not wait for this task, because a connection attempt to a dead host cannot be cancelled.
        let etcdProbes = Task { await self.probeEtcd() }
        defer { etcdProbes.cancel() }
        let lastCopies = await withTaskGroup(of: Void.self) { group in
            group.addTask {
                let memory = MemoryFollower(self.configuration.memory)
                await self.repeatEvery(Self.tickMilliseconds) {
                    memory.follow(self.node, self.server)
                    self.node.tick()
                }
            }
            group.addTask {
                await self.repeatEvery(Int(ShardMapFile.pollIntervalMilliseconds)) { await self.followFile() }
            }
            group.addTask { await self.repeatEvery(Self.registryMilliseconds) { await self.checkRegistry() } }
            group.addTask {
                for await snapshot in self.membership.registry.changes(since: self.revision) { self.take(snapshot) }
            }
            group.addTask { await self.repeatEvery(1000) { self.followSecurity() } }
            group.addTask { await self.followReadiness() }
            group.addTask { await self.repeatEvery(Node.loadSampleMilliseconds) { self.node.sampleLoad() } }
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
            return await drain()
        }
        server.shutDown()
        security.writeAuditLog(endsPeriod: true)
        node.noteCleanStop()
        try data?.close()
        if data == nil, !lastCopies.isEmpty { throw .lastCopyLost(shards: lastCopies) }
        logger.info("ended")
    }

    private func take(_ snapshot: RegistrySnapshot) {
        node.registryChanged(snapshot.entries)
        settings.follow(node.settings)
        environment.update(node.addresses)
    }

    private func followSecurity() {
        let addresses = node.addresses
        let neighbours = SecurityFollower.Neighbours(
            host: addresses[node.name]?.host,
            hasOtherNodes: addresses.count > 1,
            wrongPeers: environment.dialer.wrongPeers
        )
        node.setProblems(security.refresh(neighbours), from: "security")
    }

    /// Tells gRPC's health service. A node that is not ready looks more often, so that it gets requests soon.
    private func followReadiness() async {
        // The answer looks at every shard, so a node with many shards asks less often.
        let soon = min(max(Self.tickMilliseconds, node.shardCount / 10), Self.readinessMilliseconds)
        while !Task.isCancelled {
            let isReady = node.readiness.isReady
            server.setServing(isReady)
            await Self.pause(isReady ? Self.readinessMilliseconds : soon)
        }
    }

    private func checkRegistry() async {
        do throws(RegistryError) {
            try await membership.registry.check()
            node.setRegistryFailure(nil)
        } catch { node.setRegistryFailure(error.message) }
    }

    private func probeEtcd() async {
        guard let etcd = membership.registry as? EtcdRegistry else { return }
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

    /// Until the process is asked to end, another one has taken the node's place, or it cannot meet new settings.
    private func waitForEnd(_ signals: ServerSignals) async {
        await withTaskGroup(of: Void.self) { group in
            group.addTask { for await _ in signals.ends { return } }
            group.addTask {
                while !Task.isCancelled, !self.node.isReplaced, self.settings.objection(to: self.node.settings) == nil {
                    await Self.pause(100)
                }
            }
            await group.next()
            group.cancelAll()
        }
        if node.isReplaced { logger.critical("another process runs as \(node.name) now: this one ends") }
        if let objection = settings.objection(to: node.settings) {
            logger.critical("this node cannot meet the cluster's new settings, and exits: \(objection)")
        }
    }

    /// The node leaves its shards while others have them; only then clients are sent away.
    /// - Returns: the shards with records that no other node has taken over.
    private func drain() async -> [Int] {
        logger.info("draining")
        // A map that was changed just now may give the node's shards to others.
        await followFile()
        if let snapshot = try? await membership.registry.read() { take(snapshot) }
        node.beginDraining(milliseconds: UInt64(configuration.drainTimeout / .milliseconds(1)))
        server.setServing(false)
        let deadline = ContinuousClock.now + configuration.drainTimeout
        while node.isHandoverPending, ContinuousClock.now < deadline { await Self.pause(10) }
        if node.isHandoverPending {
            logger.warning("the drain time-out ended before other nodes had all shards: --drain-timeout")
        }
        logger.reportLastHolder(of: node.lastHeldShards, node: node.name, hasDisk: data != nil)
        server.beginDraining()
        let last = ContinuousClock.now + configuration.drainTimeout
        var farewell = ContinuousClock.now + .milliseconds(Self.farewellMilliseconds)
        while server.connectionCount > 0, ContinuousClock.now < farewell {
            await Self.pause(10)
            if server.owesAnswers && ContinuousClock.now < last {
                farewell = ContinuousClock.now + .milliseconds(Self.farewellMilliseconds)
            }
        }
        return node.lastCopies
    }

    // MARK: The shard map's file

    private func followFile() async {
        let isPlanned = node.policy != nil
        if isPlanned {
            // The file says nothing about the map in force now, so a later one need not follow from it.
            file.withLock { $0?.follower.forgetMap() }
            node.setMapError("")
        }
        switch file.withLock({ $0?.poll(now: SteadyClock.wall.milliseconds) }) {
        case nil, .unchanged: break
        case .refused where isPlanned: break
        case .restored:
            node.setMapError("")
            logger.info("the shard map's file is good again")
        case .changed(let map, _): await publish(map)
        case .refused(let error): refuse(error.summary)
        }
    }

    private func publish(_ map: ShardMap) async {
        while !Task.isCancelled {
            do throws(RegistryError) {
                switch try await publisher.publish(map, isChange: true, routing: node.cluster.routing) {
                case .inForce:
                    node.setMapError("")
                    logger.info("the new shard map is in force")
                case .isOld(let why):
                    node.setMapError("")
                    logger.notice("the changed shard map has no effect: \(why)")
                case .refused(let why):
                    file.withLock { $0?.follower.forgetMap() }
                    refuse(why)
                }
                return
            } catch {
                logger.error("the new shard map waits for the registry: \(error.message)")
                await Self.pause(1000)
            }
        }
    }

    private func refuse(_ why: String) {
        node.setMapError(why)
        logger.error("the new shard map is refused, the one in force stays: \(why)")
    }

    private func repeatEvery(_ milliseconds: Int, _ body: () async -> Void) async {
        while !Task.isCancelled {
            await Self.pause(milliseconds)
            await body()
        }
    }

    private static func pause(_ milliseconds: Int) async {
        try? await Task.sleep(for: .milliseconds(milliseconds))
    }
}
