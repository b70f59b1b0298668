package import KVCore
internal import KVDiskLog
internal import KVMembership
package import KVMetadata
package import KVNode
internal import KVRedisCommands
internal import KVRedisPort
internal import KVRegistry
import KVReplica
import KVServerProtocol
internal import KVShardMap
internal import KVStorage
package import KVWire
internal import Synchronization

/// One simulated server: a real node with a handler for each event loop. A crash loses all of that.
///
/// Like a server, it gets its node only after it has sought admission. Until then it is in `SimulatedCluster.starting`.
package final class SimulatedProcess {
    package var node: Node { loadedNode! }
    private var loadedNode: Node?
    /// The disk's copy of the registry, as the start has read it without the records.
    var remembered = RegistryCopy()
    /// Whether the start has got that far. Until then, `remembered` is empty whatever the disk has.
    var hasReadDisk = false
    package let name: String
    /// Tells the lives of a server apart.
    package let number: UInt64
    /// Stopped without being gone: it does nothing, and what reaches it waits.
    package private(set) var isHung = false
    /// Like `isHung`, but only for a moment: its timers fire as soon as it goes on.
    private var isStalled = false
    /// When it may stall again, by the cluster's time.
    var nextStall: UInt64 = 0
    /// The revision of the registry up to which it has been told of changes.
    var toldRevision: UInt64 = 0
    /// Its start is complete, and it follows the registry.
    var isRegistered = false
    /// Whether the node's timer has started.
    var hasTicked = false
    /// Where it looks for the other nodes. It is empty unless nodes move.
    var dialled: [String: NodeAddress] = [:]
    /// It was told to end, and hands over its shards.
    var isEnding = false
    private var backlog: [() -> Void] = []
    /// What to call when the connection is lost, for each request that is not answered.
    private var calls: [Int: () -> Void] = [:]
    private var lastCall = 0
    private(set) var loops: [SimulatedLoop] = []
    private(set) lazy var redisPort = RedisPort(host: SimulatedRedisHost(node: node, environment: environment))
    private let environment: any NodeEnvironment
    private let steps: Steps
    /// The incarnation that had last written to its disk.
    private(set) var diskIncarnation: UInt64 = 0

    /// The write-ahead log, or nil if the records are kept in memory only.
    private(set) var log: WriteAheadLog?
    /// When it next flushes unasked, and until when its disk is busy, by the cluster's time.
    var nextFlush: UInt64 = 0
    var diskBusyUntil: UInt64 = 0
    var isFlushPlanned = false
    var isCheckpointing = false
    /// The flush that is under way. It holds the lock of the log's writer.
    var slowFlush: SlowFlush?

    /// Few, as the keys of a simulation are.
    static let bucketCount = 64

    init(name: String, number: UInt64, environment: any NodeEnvironment, steps: Steps) {
        self.name = name
        self.number = number
        self.environment = environment
        self.steps = steps
    }

    var hasNode: Bool { loadedNode != nil }
    var registryCopy: RegistryCopy { loadedNode?.registryCopy ?? remembered }

    /// Creates the node and its event loops.
    func makeNode(
        cluster: ClusterIdentity,
        pool: MemoryPool,
        data: StoredData?,
        quarantineFolder: any QuarantineFolder,
        loopCount: Int,
        times: ReplicationTimes,
        thresholds: Scenario.Thresholds,
        ablations: Set<Ablation>,
        settings: ClusterSettings,
        hasTokens: Bool,
        report: @escaping @Sendable (ReplicationEvent) -> Void
    ) {
        log = data?.log
        diskIncarnation = data?.found.incarnation ?? 0
        var slices = thresholds.slices ?? Self.usualSlices(ofProcess: number)
        if let bytes = thresholds.callPageBytes { slices.callPageBytes = bytes }
        slices.minSlackTTLMilliseconds = 1
        loadedNode = Node(
            name: name,
            process: number,
            cluster: cluster,
            settings: settings,
            pool: pool,
            serverVersion: "simulated",
            times: times,
            slices: slices,
            ablations: Ablations(ablations),
            bucketCount: Self.bucketCount,
            log: data?.log,
            replayed: data?.found,
            quarantineFolder: quarantineFolder,
            environment: environment,
            report: report
        )
        // Nodes need not agree on the shape of trees.
        let shape = number % 3 == 0 ? TreeShape(smallBytes: 160, pageBytes: 128) : .tiny
        node.redis.configure(shape: shape) { SimulatedScriptRunner() }
        if let bytes = thresholds.journalBytes { node.budget.journalLimitBytes.store(bytes, ordering: .relaxed) }
        let rules = hasTokens ? AccessRules(SimulatedToken.accessList) : nil
        loops = (0..<loopCount).map { index in
            let seed = environment.now.milliseconds << 2 &+ UInt64(index)
            return SimulatedLoop(node, rules, environment, batchSize: thresholds.batchSize, seed: seed)
        }
    }

    /// A history has few shards and records, so only tiny slices divide them.
    private static func usualSlices(ofProcess number: UInt64) -> SliceSizes {
        var slices = SliceSizes()
        guard number % 2 == 0 else { return slices }
        slices.views = 1
        slices.pageBytes = 256
        return slices
    }

    /// That of the first event loop.
    package var handler: NodeHandler { loops[0].handler }

    /// Writes a request to one of the process's connections. The answer comes at once or later.
    /// - Parameters:
    ///   - connection: a number for the pair of processes.
    ///   - cluster: that of the server that asks, if it is one.
    ///   - sender: that server's name.
    ///   - arrivedAt: when the request reached the machine, or nil if that is now.
    package func answer<Request: RequestMessage>(
        _ request: Request,
        connection: UInt64,
        from cluster: ClusterIdentity? = nil,
        sender: String = "a server",
        token: SimulatedToken = .application,
        loop index: Int = 0,
        isRouted: Bool = false,
        delivery: SimulatedLoop.Delivery = .whole,
        arrivedAt: StopwatchTime? = nil,
        timeoutMilliseconds: UInt64,
        _ completion: @escaping (Result<Request.Response, RPCError>) -> Void
    ) {
        let handler = loops[index].handler
        if let cluster, !handler.isMember(connection: connection) {
            introduce(sender, of: cluster, connection, loop: index)
        }
        if Request.method != .introduce, Request.method != .authenticate, handler.isAnonymous(connection: connection) {
            let login = AuthenticateRequest(token: token.rawValue)
            answer(login, connection: connection, loop: index, timeoutMilliseconds: 0) { _ in }
        }
        let payload = request.encoded()
        let header = FrameHeader(
            type: .request,
            flags: isRouted ? FrameFlags.routed : 0,
            code: Request.method.rawValue,
            auxiliary: UInt32(clamping: timeoutMilliseconds),
            payloadLength: payload.count
        )
        loops[index].write(header, payload, on: connection, delivery, arrivedAt: arrivedAt ?? stopwatch) {
            header,
            body in
            if header.code & 0xFF != 0 {
                completion(.failure(body.withUnsafeBytes { RPCError(header: header, payload: $0) }))
                return
            }
            do throws(RPCError) { completion(.success(try Request.Response(decoding: body))) } catch {
                completion(.failure(error))
            }
        }
    }

    func planPasses() { for loop in loops { loop.planPass() } }

    /// Each loop does its share of the background work.
    func maintain() { for loop in loops { loop.maintain() } }

    /// By the steady clock.
    var now: MonotonicTime { environment.now }
    var stopwatch: StopwatchTime { environment.stopwatch }

    private func introduce(_ sender: String, of cluster: ClusterIdentity, _ connection: UInt64, loop: Int) {
        let claim = ClusterSecret.Claim(
            cluster: cluster.name,
            node: sender,
            process: connection,
            server: name,
            serverChallenge: loops[loop].challenge(on: connection),
            clientChallenge: [1, 2, 3]
        )
        let request = IntroduceRequest(
            cluster: claim.cluster,
            node: claim.node,
            process: claim.process,
            challenge: claim.clientChallenge,
            proof: ClusterSecret(cluster.secret).proof(of: claim, by: .client)
        )
        answer(request, connection: connection, loop: loop, timeoutMilliseconds: 0) { _ in }
    }

    /// A request has come in.
    func begin(_ lost: @escaping () -> Void) -> Int {
        lastCall += 1
        calls[lastCall] = lost
        return lastCall
    }

    func end(_ call: Int) { calls[call] = nil }

    /// The process ends: those who wait for it notice that their connections are lost.
    func disconnect() {
        for (_, lost) in calls.sorted(by: { $0.key < $1.key }) { lost() }
        calls = [:]
    }

    /// What waits refers to the whole cluster, and would keep it in memory.
    func forgetWaiting() {
        (backlog, calls) = ([], [:])
        for loop in loops { loop.forget() }
        loadedNode?.dropForwardedRequests()
        finishFlush()
    }

    func finishFlush() { exchange(&slowFlush, with: nil)?.finish() }

    /// Runs `body` at once, or when the process goes on.
    func whenAwake(_ body: @escaping () -> Void) {
        if isHung || isStalled { return backlog.append(body) }
        // What a server does is not part of the fault or call that has caused it.
        steps.within(nil, body)
        loadedNode?.checkReplicaInvariants()
        // A slow flush holds the lock of the log.
        if slowFlush == nil { log?.checkInvariants() }
    }

    /// The node has memory for everything.
    func liftLimitOfWorkingMemory() {
        node.budget.divide(recordBytes: node.pool.limitBytes, reserveBytes: 2 << 30)
        node.budget.unlimitedBytes.store(2 << 30, ordering: .relaxed)
    }

    /// The node has only so many bytes beside those that are meant for records.
    func limitWorkingMemory(to bytes: Int) {
        node.budget.divide(recordBytes: node.pool.limitBytes, reserveBytes: bytes)
        node.budget.unlimitedBytes.store(bytes, ordering: .relaxed)
    }

    func stall() { isStalled = true }

    /// - Returns: what has waited.
    func endStall() -> [() -> Void] {
        isStalled = false
        return exchange(&backlog, with: [])
    }

    func hang() { isHung = true }

    /// - Returns: what has waited.
    func resume() -> [() -> Void] {
        isHung = false
        defer { backlog = [] }
        return backlog
    }
}
