import KVAdmin
import KVCluster
import KVServing
import KVCore
import KVMembership
import KVStatus
import KVWire

/// Answers one request that is off the hot path, after its permission has been checked.
struct ColdService {
    let handler: NodeHandler
    let frame: NodeRequest
    let now: MonotonicTime
    let output: OutputBuffer

    private var loop: LoopContext { handler.loop }
    private var node: Node { handler.node }
    private var cluster: ClusterService { ClusterService(loop) }

    /// Answers in one of four ways: it appends a RESPONSE frame to the output, arranges to send one later, returns a
    /// `LongAnswer` that writes it in steps, or throws the error to send.
    func answer(_ request: ColdRequest) throws(RPCError) -> (any LongAnswer)? {
        switch request {
        // Applications
        case .getShardContents(let request):
            return try ContentsService(loop, router: handler.router).contents(request, frame, now: now, output)
        case .scan(let request): return try ScanService(loop, router: handler.router).scan(request, frame, now: now)
        case .watch(let request): try WatchService(loop, waiting: handler.waiting).watch(request, frame, now: now)
        case .getShardMap(let request): respond(try cluster.shardMap(request))
        case .getView(let request): respond(try cluster.view(request))
        case .authenticate(let request):
            try handler.access.authenticate(request, on: frame.connection)
            respond(AuthenticateResponse())

        // Operators
        case .getStatus(let request):
            if try !relay(request, to: request.node) { return StatusAnswer(loop, frame.requestID, request) }
        case .getTop(let request):
            if try !relay(request, to: request.node) { return TopAnswer(loop, frame.requestID, now: now) }
        case .raiseVersions(let request): try raiseVersions(request)
        case .recover(let request): try recover(request)
        case .changeSettings(let request): administer(request)
        case .getPolicy(let request): administer(request)
        case .changePolicy(let request): administer(request)
        case .getPlan(var request):
            if request.node.isEmpty { request.node = node.membership.read { $0.firstPlanner } }
            if try !relay(request, to: request.node) { administer(request) }
        case .rebuildRegistry(let request): node.rebuilder.rebuild(request, respondLater())

        // Other servers
        case .introduce(let request): respond(try cluster.introduce(request, connection: frame.connection))
        case .heartbeat(let request):
            guard !node.membership.waitsForRegistry else {
                throw RPCError(.unavailable, "\(node.name) waits for its registry", reason: .notReady)
            }
            respond(node.membership.heartbeat(request))
        case .gather(let request): respond(try cluster.gather(request, now: now))
        case .getPositions(let request): respond(node.membership.positions(request))
        case .getCommits(let request): respond(cluster.commits(request))
        case .reportFlushes(let request): respond(cluster.take(request))
        case .getRegistryCopy(let request): node.rebuilder.report(request, respondLater())
        }
        return nil
    }

    private func raiseVersions(_ request: RaiseVersionsRequest) throws(RPCError) {
        try cluster.checkPermission(for: request, on: frame.connection)
        let isRouted = frame.isRouted && node.isShard(request.shard)
        let primary = isRouted ? node.directory.view(of: request.shard)?.members.first?.node : nil
        if try !relay(request, to: primary ?? "") { respond(try cluster.raiseVersions(request)) }
    }

    private func recover(_ request: RecoverRequest) throws(RPCError) {
        guard !request.node.isEmpty || request.withoutDisks || request.acknowledgedView > 0 else {
            throw RPCError(.invalidArgument, "say what is lost: set without, without_disks or acknowledged_view")
        }
        if try !relay(request, to: request.recipient) { respond(node.membership.recover(request)) }
    }

    private func administer(_ request: some AdminRequest) {
        node.environment.administer(request, planner: node.planner, respondLater())
    }

    /// Sends the request on to the node `name`.
    /// - Returns: false if the name is empty or this node's own, in which case this node must answer.
    private func relay(_ request: some RequestMessage, to name: String) throws(RPCError) -> Bool {
        try handler.router.relay(request, frame, to: name, now: now)
    }

    private func respond(_ response: some Message) { loop.frames.response(frame.requestID, response, to: output) }

    /// Defers the response, and returns a completion handler that sends it.
    private func respondLater<Response: Message>() -> @Sendable (Result<Response, RPCError>) -> Void {
        let address = loop.responder.address(of: frame)
        return { result in
            switch result {
            case .success(let response): address.send(response)
            case .failure(let error): address.send(error)
            }
        }
    }
}
