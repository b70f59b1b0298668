import KVAdmin
import KVConnections
import KVCore
import KVDiskLog
import KVEventLoop
import KVGRPC
import KVMembership
import KVMetadata
import KVNode
import KVRedisCommands
import KVRedisLua
import KVRegistry
import KVRegistryBackends
import KVReplica
import KVShardMap
import KVStatus
import KVStorage
import KVTLS
import KVWire
import Logging
import NIOPosix

/// Starts a node: joins the cluster, recovers the data directory, opens the ports, and registers the process.
///
/// Registration comes last, because it replaces any earlier process of the same node. A start that fails before that
/// point leaves a running node alone. If the registry has lost writes, a node with a data directory starts from its own
/// copy of the registry, and waits with open ports until an operator has rebuilt it. `Enrollment` makes these
/// decisions, and this type adds the files, the ports and the options.
struct Startup {
    /// What a start learns from the registry before it recovers the data directory.
    private struct Admission {
        let record: ClusterRecord
        let identity: ClusterIdentity
        let settings: SettingsReloader
        let ticket: Enrollment.Ticket
        /// Why the server's map file was refused, or an empty string.
        let mapError: String
        let addresses: (advertised: NodeAddress, listen: NodeAddress)
    }

    private static let defaultPort = 9000
    private static let retryDelay = Duration.milliseconds(100)
    private static let singleNodePolicy = ClusterPolicy(nodeCount: 1, shardCount: 16, replicas: 1)
    private static let wildcards = ["0.0.0.0", "::"]

    private let configuration: NodeServer.Configuration
    private let logger: Logger
    private let mapReloader: MapReloader
    private let membership: Membership

    /// Reads the shard map file, and opens the registry.
    init(_ configuration: NodeServer.Configuration, _ logger: Logger) async throws(RegistryError) {
        self.configuration = configuration
        self.logger = logger
        mapReloader = MapReloader(path: configuration.shardMapPath, logger)
        membership = try await Membership.join(configuration, map: mapReloader.initialMap)
    }

    /// - Throws: `StartFailure` or `RegistryError`.
    func run() async throws -> NodeServer {
        // Retry while etcd is unavailable. After a power cut, or on a busy host, it may start later than this server.
        membership.registry.waitWhileUnavailable { [logger] in
            let advice = "if the registry is permanently lost, start an empty one, and \(RegistryError.howToRepair)"
            logger.warning("the start waits for the registry: \($0.message); \(advice)")
        }
        defer { membership.registry.waitWhileUnavailable(nil) }

        let remembered =
            try configuration.dataDirectory.map { try DataDirectory.registryCopy(in: $0, of: configuration.node) }
            ?? RegistryCopy()
        let admission = try await retryingAfterRollback(remembered) { _ in try await seekAdmission(remembered) }
        let (identity, settings, addresses) = (admission.identity, admission.settings, admission.addresses)

        let environment = makeEnvironment(identity)
        let (node, data) = try makeNode(identity, settings.atStart, environment)
        node.setMapError(admission.mapError)
        node.setAuthority(fingerprint: configuration.security.authorityFingerprint)
        let revocations = enforceRevocations(in: node, admission, remembered, environment)
        await revocations.ask()
        let scripts = configureRedis(of: node)
        try configuration.security.requireSeparateListeners(at: addresses.listen)
        let server = makeServer(at: addresses.listen, node, environment.dialer)
        server.setServing(false)
        let redisPorts = try listen(server)
        let redisAddresses = configuration.redis?.addresses(boundTo: redisPorts, nodeHost: addresses.advertised.host)
        // The ports are open from here on, and the rest of the start may wait for long.
        let watchdog = Watchdog()
        watchdog.start(passes: server.passCounter, mayExit: data != nil, logger)
        try await retryingAfterRollback(remembered) { rollback in
            var ticket = admission.ticket
            if let data, let objection = rollback ?? ticket.objection(withDiskOf: data.found.incarnation) {
                ticket = try await awaitRebuild(because: objection, node, data, environment, revocations)
                node.setMapError(try await publishMap(identity, admission.record))
            }
            if let problem = node.checkDiskAge(against: ticket.entries) {
                logger.error("\(problem.summary): \(problem.remedy)")
            }
            try await settings.join()
            if let secret = configuration.fileSecret { try await membership.recordFingerprint(of: secret) }
            try await register(node, at: addresses.advertised, redis: redisAddresses, data)
        }
        return NodeServer(
            configuration,
            logger,
            membership: membership,
            mapReloader: mapReloader,
            settings: settings,
            environment: environment,
            node: node,
            server: server,
            watchdog: watchdog,
            data: data,
            scripts: scripts,
            followsCrash: followsCrash(admission, data),
            snapshot: try await registry.read()
        )
    }

    // MARK: Joining the cluster

    private var registry: any Registry { membership.registry }

    private var peerTLS: TLSOptions? {
        guard configuration.security.isMapSecure else { return nil }
        return configuration.security.peerCredentials.map { TLSOptions(credentials: $0, serverName: .node) }
    }

    private var enrollment: Enrollment {
        membership.enrollment(map: mapReloader.initialMap, tls: peerTLS, ablations: configuration.ablations)
    }

    /// Repeats a part of the start if the registry loses writes meanwhile. The next attempt judges the registry by the
    /// data directory and the running nodes, as a new process would.
    /// - Parameter attempt: receives the loss that ended the previous attempt, if there was one.
    /// - Throws: also that loss, if the node has no copy of the registry with which it could take part in a rebuild.
    private func retryingAfterRollback<Result>(
        _ remembered: RegistryCopy,
        _ attempt: (RegistrationCheck.Objection?) async throws -> Result
    ) async throws -> Result {
        var rollback: RegistrationCheck.Objection?
        while true {
            do { return try await attempt(rollback) } catch let error as RegistryError {
                guard error.reason == .wentBack, remembered.knowsCluster else { throw error }
                logger.warning("the start checks the registry again: \(error.message)")
                rollback = RegistrationCheck.Objection(rollback: error)
                try membership.registry.reopen()
                try await Task.sleep(for: Self.retryDelay)
            }
        }
    }

    private func seekAdmission(_ remembered: RegistryCopy) async throws -> Admission {
        if configuration.isSingleNode {
            try await StoredPolicy(registry).replace { $0.policy ?? Self.singleNodePolicy }
        }
        let record = try await awaitCluster(remembered)
        try await membership.requireSupportedPeers(in: record, tls: peerTLS)
        try mapReloader.requireMap(in: record)
        let settings = try SettingsReloader(configuration, in: record, of: membership.registry, logger)
        let ticket = try await enrollment.seekAdmission(remembered)
        let identity = try await identity(of: record)
        if let objection = configuration.redis?.objection(to: identity.routing) { throw StartFailure(objection) }
        return Admission(
            record: record,
            identity: identity,
            settings: settings,
            ticket: ticket,
            mapError: ticket.needsRebuild ? "" : try await publishMap(identity, record),
            addresses: try addresses(in: ticket.needsRebuild ? record : await ClusterRecord(reading: registry))
        )
    }

    private func awaitCluster(_ remembered: RegistryCopy) async throws -> ClusterRecord {
        try await enrollment.awaitCluster(remembered, hasMapFile: configuration.shardMapPath != nil) {
            logger.notice(
                """
                the registry has no cluster yet: waiting for shardkv init --registry \(registry.location.quotedForShell) \
                --nodes 3, or for shardkv registry rebuild if it has lost its cluster
                """
            )
        }
    }

    private func awaitRebuild(
        because objection: RegistrationCheck.Objection,
        _ node: Node,
        _ data: DataDirectory,
        _ environment: ServerEnvironment,
        _ revocations: PeerRevocations
    ) async throws -> Enrollment.Ticket {
        try await withThrowingTaskGroup(of: Void.self) { group in
            // A rebuild needs the node to flush its promise.
            group.addTask { await data.run(node) }
            group.addTask { await revocations.askUntilCancelled() }
            defer { group.cancelAll() }
            return try await enrollment.awaitRebuild(because: objection, node, withDiskOf: data.found.incarnation) {
                logger.error("the start waits: \(objection.message)")
                environment.update(node.addresses)
            }
        }
    }

    /// Offers the server's map file to the cluster. Returns why it was refused, or an empty string.
    /// - Throws: also for a refusal, if all servers were started together to run this very map.
    private func publishMap(_ identity: ClusterIdentity, _ record: ClusterRecord) async throws -> String {
        let isRequired = configuration.runFolder != nil
        let refusal = try await mapReloader.publishInitialMap(
            with: MapPublisher(membership.registry) { [logger] in logger.write(.ofMapFile($0)) },
            routing: identity.routing,
            isPlanned: record.isPlanned,
            isChange: isRequired || membership.isMapEdited
        )
        if isRequired, !refusal.isEmpty { throw StartFailure("the stored cluster cannot use this map: \(refusal)") }
        return refusal
    }

    private func identity(of record: ClusterRecord) async throws(RegistryError) -> ClusterIdentity {
        if let known = record.identity { return try known.unlocked(by: configuration.fileSecret) }
        let policy = record.isPlanned ? record.policy : nil
        let planned = policy.map { KeyRouting(shardCount: $0.shardCount, hashTags: true) }
        let routing = planned ?? mapReloader.initialMap?.routing
        let secret = configuration.fileSecret
        return try await membership.identity(routing: routing, fileSecret: secret).unlocked(by: secret)
    }

    /// Returns the address at which others reach the node, and the one that it listens on by default. The server's own
    /// map file takes precedence over the cluster's map, since each node may have a copy with other addresses.
    private func addresses(
        in record: ClusterRecord
    ) throws(StartFailure) -> (advertised: NodeAddress, listen: NodeAddress) {
        let node = configuration.node
        let zone = configuration.zone
        let file = mapReloader.initialMap
        let isOneMachine = membership.registry.store is DirectoryRegistry
        let filed = file?.nodes[node]
        let inForce = record.map?.nodes[node]
        guard record.isPlanned else {
            if let address = filed ?? inForce { return (address, address) }
            throw StartFailure(
                "the shard map has no node \(node), only \((record.map?.nodeNames ?? []).listed): add the node first, "
                    + "with shardkv node add \(node.quotedForShell) --address HOST:PORT"
            )
        }
        let ownHost = isOneMachine ? "127.0.0.1" : NodeServer.Configuration.hostName
        let listened = configuration.security.listenerOfAddress.map {
            NodeAddress(host: Self.wildcards.contains($0.host) ? ownHost : $0.host, port: $0.port)
        }
        let named = configuration.address ?? filed
        let address =
            named ?? listened ?? inForce.flatMap { $0.isLocal ? $0 : nil }
            ?? NodeAddress(host: ownHost, port: Self.defaultPort)
        if Self.wildcards.contains(address.host) {
            throw StartFailure("other nodes cannot reach \(address): set this host's address with --address")
        }
        // The planner copies the name, zone and address into its map, so they must be valid there.
        do throws(ShardMapError) {
            _ = try ShardMap(numShards: 1, nodes: [node: address], zones: zone.map { [node: $0] } ?? [:], members: [:])
        } catch { throw StartFailure("correct --node, --zone or --address: \(error.summary)") }
        if record.policy?.removed.contains(node) == true {
            logger.warning("this node was removed, and gets no shards: shardkv node add \(node.quotedForShell)")
        }
        // Listen on all interfaces if the address is this host's name. A host often resolves its own name to a loopback
        // address, which other nodes cannot reach.
        let isOwnName = named == nil && !isOneMachine && address.host == ownHost
        return (address, isOwnName ? NodeAddress(host: "0.0.0.0", port: address.port) : address)
    }

    private func register(
        _ node: Node,
        at address: NodeAddress,
        redis: RedisListener.Addresses?,
        _ data: DataDirectory?
    )
        async throws
    {
        guard try await enrollment.register(node, at: address, redis: redis, zone: configuration.zone) else {
            let reason = data?.log.state.reason ?? "the disk is failing"
            throw StartFailure("\(configuration.node) can't write to its data directory: \(reason)")
        }
    }

    /// Whether the node's previous process has ended without a shutdown.
    private func followsCrash(_ admission: Admission, _ data: DataDirectory?) -> Bool {
        if let found = data?.found { return found.incarnation > 0 && !found.wasClosed }
        guard let previous = admission.record.registrations[configuration.node]?.node.process else { return false }
        return !StopMark(node: configuration.node).isFound(ofProcess: previous, in: admission.ticket.entries)
    }

    // MARK: Assembling the node

    /// Gives the node the revocations of the registry and of its disk, before it opens a port.
    private func enforceRevocations(
        in node: Node,
        _ admission: Admission,
        _ remembered: RegistryCopy,
        _ environment: ServerEnvironment
    ) -> PeerRevocations {
        guard let rules = configuration.security.rules?.rules else {
            return PeerRevocations(node: node, peers: [:], environment: environment)
        }
        node.enforceRevocations(in: rules, beginningWith: remembered.entries + admission.ticket.entries)
        let names = admission.record.nodesInUse.subtracting([configuration.node])
        let peers = admission.record.registrations.filter { names.contains($0.key) }.mapValues { $0.node.address }
        return PeerRevocations(node: node, peers: peers, environment: environment)
    }

    private func makeEnvironment(_ identity: ClusterIdentity) -> ServerEnvironment {
        ServerEnvironment(
            registry: membership.registry,
            times: ReplicationTimes(),
            introducer: PeerAuthenticator(memberOf: identity, node: configuration.node, process: membership.process),
            credentials: peerTLS?.credentials,
            eventLoopGroup: MultiThreadedEventLoopGroup.singleton,
            logger: logger
        )
    }

    /// Creates the node, with the records that it recovers from its data directory.
    private func makeNode(
        _ identity: ClusterIdentity,
        _ settings: ClusterSettings,
        _ environment: ServerEnvironment
    ) throws(StartFailure) -> (Node, DataDirectory?) {
        let recordBytes = configuration.memory.recordBytes(under: settings)
        let pool = MemoryPool(limitBytes: recordBytes, hashSeed: .random(in: .min ... .max))
        let data = try configuration.dataDirectory.map { path throws(StartFailure) in
            try DataDirectory.open(
                path,
                cluster: identity.name,
                node: configuration.node,
                pool: pool,
                routing: identity.routing,
                logger
            )
        }
        let node = Node(
            name: configuration.node,
            process: membership.process,
            cluster: identity,
            settings: settings,
            pool: pool,
            serverVersion: configuration.version,
            registry: membership.registry.location,
            lineage: membership.lineage,
            times: ReplicationTimes(),
            copyOptions: configuration.copyOptions,
            ablations: configuration.ablations,
            log: data?.log,
            replayed: data?.found,
            quarantineFolder: data?.quarantineFolder,
            environment: environment,
            report: { [logger] in logger.report($0) }
        )
        node.audit.onChange = { [events = node.events, name = node.name] change in
            let now = environment.now
            events.note(NodeEvent(change, at: name), from: now, to: now)
        }
        node.budget.divide(
            recordBytes: recordBytes,
            reserveBytes: configuration.memory.reserveBytes(under: settings)
        )
        return (node, data)
    }

    /// Prepares the node to execute Redis commands and scripts. Even a node without a Redis port needs this, because it
    /// may be the primary of the shard that holds a Redis database.
    private func configureRedis(of node: Node) -> ScriptSupervisor {
        let scripts = ScriptSupervisor(
            memoryBytes: configuration.memory.scriptBytes(loopCount: configuration.loops.threadCount),
            noteMemory: { [weak redis = node.redis] in redis?.noteScriptMemory(change: $0) },
            warn: { [logger] in logger.warning("\($0)") }
        )
        let correction = node.makeClockCorrection()
        let clocks = RunClocks(
            wallMicroseconds: { Int(SteadyClock.wallMicroseconds) + 1000 * correction() },
            cpuNanoseconds: { Int(SteadyClock.workNanoseconds) }
        )
        node.redis.configure(shape: configuration.hasTinyPages ? .tiny : .standard, clocks: clocks) {
            ScriptWorkers(scripts)
        }
        return scripts
    }

    // MARK: Opening the ports

    private func makeServer(at address: NodeAddress, _ node: Node, _ dialer: Dialer) -> EpollServer {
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
            serverConfiguration.listeners += redis.configurations(for: node, configuration.security)
        }
        let rules = configuration.security.rules?.rules
        return EpollServer(configuration: serverConfiguration, logger: logger, dialer: dialer) { _, answers in
            node.makeHandler(sink: answers, rules: rules)
        }
    }

    /// Opens all ports. Returns the bound addresses of the Redis ports.
    private func listen(_ server: EpollServer) throws(StartFailure) -> [BoundAddress] {
        do throws(ServerError) {
            var bound = try server.start()
            let redis = Array(bound.suffix(configuration.redis?.portCount ?? 0))
            bound.removeLast(redis.count)
            let grpc = configuration.grpcListen.map { _ in bound.removeLast() }
            logger.info(
                "listening on \(bound.map(\.description).joined(separator: " and "))",
                metadata: [
                    "shardmap": "\(configuration.shardMapPath ?? "none")",
                    "registry": "\(membership.registry.location)",
                ]
            )
            if let grpc { logger.info("serving gRPC on \(grpc)") }
            for (name, address) in zip(["Redis", "Redis Cluster"], redis) {
                logger.info("serving \(name) on \(address)")
            }
            if configuration.redis?.lacksClusterAddress == true {
                logger.warning("no Cluster port is announced: with --redis-address, also set --redis-cluster-address")
            }
            return redis
        } catch {
            let advice = error.cause == .notPermitted ? ": \(configuration.security.advice)" : ""
            throw StartFailure("\(configuration.node) cannot listen: \(error)\(advice)")
        }
    }
}
