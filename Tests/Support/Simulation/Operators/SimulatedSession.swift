internal import KVAdmin
internal import KVBackup
internal import KVClient
internal import KVHistory
internal import KVMembership
internal import KVOperations
internal import KVShardMap
internal import KVStatus
internal import KVWire
internal import ShardKV

/// The client through which a backup or a restore reaches the simulated cluster.
struct SimulatedSession: TransferSession {
    /// Lets a task await the requests that a `SimulatedSender` starts.
    private struct Sender: ClusterSender {
        let base: SimulatedSender
        let task: SimulatedTask

        func follow(_ map: ShardMap) { base.follow(map) }
        func learn(_ member: View.Member) { base.learn(member) }

        func start<Request: RequestMessage>(
            _ request: Request,
            to node: String,
            timeoutMilliseconds: UInt32,
            _ completion: @escaping @Sendable (Result<Request.Response, RPCError>) -> Void
        ) -> @Sendable () -> Void {
            base.start(request, to: node, timeoutMilliseconds: timeoutMilliseconds, completion)
        }

        func send<Request: RequestMessage>(_ request: Request, to node: String, timeoutMilliseconds: UInt32)
            async throws(RPCError) -> Request.Response
        {
            let result: Result<Request.Response, RPCError>? = await task.wait { resume in
                nonisolated(unsafe) let resume = resume
                _ = start(request, to: node, timeoutMilliseconds: timeoutMilliseconds) { resume($0) }
            }
            guard let result else { throw RPCError(.cancelled, "the command is interrupted") }
            return try result.get()
        }
    }

    var timeouts: CallTimeouts
    private let nodes: ConsoleConnections
    private let client: ClusterClient<Sender, SimulatedTime>

    var clock: any TaskClock { nodes.task }
    var node: String? { nil }

    init(_ nodes: ConsoleConnections, map: ShardMap) {
        let (task, cluster) = (nodes.task, nodes.task.cluster)
        self.nodes = nodes
        timeouts = CallTimeouts(chosen: .milliseconds(nodes.shortMilliseconds))
        client = ClusterClient(
            map: map,
            sender: Sender(base: SimulatedSender(task.machine, cluster: cluster), task: task),
            time: SimulatedTime(task.machine, cluster: cluster),
            random: RandomSource { cluster.noise["client", task.machine].next() },
            replicatesWrites: false
        )
    }

    func shardMap() async throws(CommandFailure) -> ShardMap {
        guard !nodes.task.isCancelled, let map = nodes.task.cluster.map else { throw CommandFailure("no shard map") }
        return map
    }

    func status(of map: ShardMap) async -> ClusterStatus {
        (try? await nodes.status(of: map.nodeNames)) ?? ClusterStatus(map: map, nodes: [])
    }

    func knownMembers(of shard: Int) -> [String] { client.view(of: shard)?.members.map(\.node) ?? [] }
    func hasFailedRecently(_ node: String) -> Bool { client.nodes.isEjected(node) }
    func isRouted(_ node: String) -> Bool { false }

    func send<Request: RequestMessage>(_ request: Request, to node: String, timeout: Duration)
        async throws(ShardKVError) -> Request.Response
    {
        let request = nodes.interruptsSnapshot || nodes.hasTinyPages ? interrupting(request) : request
        return try await call(timeout) { time throws(CallFailure) in
            try await client.send(request, to: node, timeoutMilliseconds: time)
        }
    }

    /// Makes a snapshot's pages tiny, and may spoil the token of its second, as a restart of its node would.
    private func interrupting<Request: RequestMessage>(_ request: Request) -> Request {
        guard var page = request as? GetShardContentsRequest, page.snapshot else { return request }
        page.maxPageBytes = 1
        if !page.pageToken.isEmpty, nodes.interruptsSnapshot {
            page.pageToken = [0]
            nodes.interruptsSnapshot = false
        }
        return page as! Request
    }

    func send<Request: RequestMessage>(_ request: Request, toShard shard: Int, timeout: Duration)
        async throws(ShardKVError) -> Request.Response
    {
        try await call(timeout) { time throws(CallFailure) in
            try await client.send(request, toShard: shard, timeoutMilliseconds: time)
        }
    }

    func write(_ request: some MutationRequest, timeout: Duration) async throws(ShardKVError) -> MutationResponse {
        try await call(timeout) { time throws(CallFailure) in try await client.write(request, timeoutMilliseconds: time)
        }
    }

    func get(_ key: [UInt8]) async throws(ShardKVError) -> GetResponse {
        try await get(GetRequest(key: key, withMetadata: true))
    }

    func get(_ request: GetRequest) async throws(ShardKVError) -> GetResponse {
        try await call(timeouts.read) { time throws(CallFailure) in
            try await client.get(request, isHedged: false, timeoutMilliseconds: time)
        }
    }

    func set(_ key: [UInt8], _ value: [UInt8], ttl: Duration?, ifAbsent: Bool) async throws(ShardKVError) -> Bool {
        var request = SetRequest(key: key, value: value, ttlMilliseconds: Int64((ttl ?? .zero) / .milliseconds(1)))
        if ifAbsent { request.condition = .absent }
        return try await !write(request, timeout: timeouts.write(valueBytes: value.count)).isConditionFailed
    }

    func hasValue(_ key: [UInt8]) async throws(ShardKVError) -> Bool { try await get(key).wasFound }

    func scan(_ request: ScanRequest, shard: Int) async throws(ShardKVError) -> ScanResponse {
        try await call(timeouts.read) { time throws(CallFailure) in
            try await client.scan(request, shard: shard, timeoutMilliseconds: time)
        }
    }

    func isSharded(_ database: Int, timeout: Duration) async throws(ShardKVError) -> Bool {
        try await call(timeout) { time throws(CallFailure) in
            try await client.isSharded(database: database, timeoutMilliseconds: time)
        }
    }

    func makeTransfer() -> Transfer {
        let cluster = nodes.task.cluster
        return Transfer(giveUpAfter: .milliseconds(10 * cluster.times.lease), clock: clock) {
            cluster.noise["transfer", ""].number($0)
        }
    }

    /// Runs `shardkv redis shard`.
    func shard(_ database: Int) async throws {
        _ = try await DatabaseSharding(database, in: self, makeTransfer()).run()
    }

    private func call<Value>(_ timeout: Duration, _ body: (UInt64) async throws(CallFailure) -> Value)
        async throws(ShardKVError) -> Value
    {
        do throws(CallFailure) { return try await body(UInt64(timeout / .milliseconds(1))) } catch {
            throw ShardKVError(error)
        }
    }
}
