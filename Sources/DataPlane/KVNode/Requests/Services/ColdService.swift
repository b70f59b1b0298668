import KVAdmin
import KVCore
import KVMembership
import KVMetadata
import KVReplica
import KVServerProtocol
import KVStatus
import KVWire

/// Answers one request that is off the hot path, after its permission has been checked.
struct ColdService {
    let handler: NodeHandler
    let active: ActiveRequest

    private var frame: NodeRequest { active.request.pointee }
    private var now: MonotonicTime { active.now }
    private var gate: CommitGate { handler.gate }
    private var loop: LoopContext { handler.loop }
    private var node: Node { handler.node }
    private var cluster: ClusterService { ClusterService(loop) }

    /// Answers now or later, or throws the error to send. A response with anything from a shard goes through `gate`.
    /// - Returns: the reply if it is written in steps.
    func answer(_ request: ColdRequest) throws(RPCError) -> LongReply? {
        switch request {
        // Applications
        case .getShardContents(let request):
            let service = ContentsService(loop, gate: gate, router: handler.router, waiting: handler.waiting)
            return try service.contents(request, active)
        case .scan(let request):
            let page = try ScanService(loop, router: handler.router).scan(request, frame, now: now)
            return page.map { gate.begin($0, active) }
        case .watch(let request):
            try WatchService(loop, gate: gate, waiting: handler.waiting).watch(request, frame, now: now)
        case .getShardMap(let request): respond(try cluster.shardMap(request))
        case .getView(let request): respond(try cluster.view(request))
        case .authenticate(let request):
            try handler.access.authenticate(request, on: frame.connection)
            respond(AuthenticateResponse())

        // Operators
        case .getStatus(var request):
            // The details name tokens and clients, as GetTop does.
            if handler.access.verdict(on: .getTop, of: frame.connection) != .allowed { request.withDetails = false }
            if try !relay(request, to: request.node) {
                return loop.responder.begin(StatusResponseBuilder(loop, request), active)
            }
        case .getTop(let request):
            if try !relay(request, to: request.node) {
                return loop.responder.begin(TopResponseBuilder(loop, for: frame.caller, now: now), active)
            }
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
        case .heartbeat(let request) where request.asksOnlyForRevocations:
            var response = HeartbeatResponse()
            response.revocations = node.context.revocations.news(for: request)
            respond(response)
        case .heartbeat(let request):
            guard !node.membership.waitsForRegistry else {
                throw RPCError(.unavailable, "\(node.name) is waiting for the registry", reason: .notReady)
            }
            // If the response reports full memory, the peer refuses writes until its next heartbeat (R13).
            handler.maintenance.reclaimMemoryIfFull(now: now)
            var response = node.membership.heartbeat(request)
            response.mastersHash = node.redisMasters.hash
            response.revocations = node.context.revocations.news(for: request)
            response.isWaking = node.mayLackRevocations
            respond(response)
        case .gather(let request): respond(try cluster.gather(request, now: now))
        case .getPositions(let request): respond(node.membership.positions(request))
        case .getCommits(let request): respond(cluster.commits(request))
        case .reportFlushes(let request): respond(cluster.take(request))
        case .reportSubscribers(let request): respond(node.redis.subscribers.take(request, now: now))
        case .getRegistryCopy(let request): node.rebuilder.report(request, respondLater())
        }
        return nil
    }

    private func raiseVersions(_ request: RaiseVersionsRequest) throws(RPCError) {
        try cluster.checkPermission(for: request, on: frame.connection)
        var request = request
        if request.beginsRestore {
            handler.access.audit(.change, frame, "began a restore")
            request.beginsRestore = false
        }
        let isRouted = frame.isRouted && node.isShard(request.shard)
        let primary = isRouted ? node.directory.view(of: request.shard)?.members.first?.node : nil
        if try !relay(request, to: primary ?? "") { respond(try cluster.raiseVersions(request)) }
    }

    private func recover(_ request: RecoverRequest) throws(RPCError) {
        guard !request.node.isEmpty || request.withoutDisks || request.acknowledgedView > 0 else {
            throw RPCError(.invalidArgument, "specify what is lost: set without, without_disks or acknowledged_view")
        }
        if try !relay(request, to: request.recipient) { respond(node.membership.recover(request)) }
    }

    private func administer<Request: AdminRequest>(_ request: Request) where Request.Response: UngatedResponse {
        let audit = handler.access.auditor(.change, frame)
        node.environment.administer(request, planner: node.planner, onChange: audit, respondLater())
    }

    /// Sends the request on to the node `name`.
    /// - Returns: false if the name is empty or this node's own, in which case this node must answer.
    private func relay(_ request: some RequestMessage, to name: String) throws(RPCError) -> Bool {
        try handler.router.relay(request, frame, to: name, now: now)
    }

    private func respond(_ response: some UngatedResponse) { loop.responder.send(response, active) }

    /// Defers the response, and returns a completion handler that sends it.
    private func respondLater<Response: UngatedResponse>() -> @Sendable (Result<Response, RPCError>) -> Void {
        let reply = loop.responder.deferReply(to: frame)
        return { result in
            switch result {
            case .success(let response): reply.send(response)
            case .failure(let error): reply.send(error)
            }
        }
    }
}
