import KVAdmin
import KVCluster
import KVCore
import KVMembership
import KVStatus
import KVWire

/// The handler of an RPC method that is off the hot path, and so may allocate while it decodes and answers a request.
struct ColdMethod: Sendable {
    /// Answers a request in one of four ways: it appends a RESPONSE frame to the output, arranges to send one later,
    /// returns a `LongAnswer` that writes it in steps, or throws the error to send.
    typealias Answer =
        @Sendable (NodeHandler, NodeRequest, _ now: MonotonicTime, OutputBuffer) throws(RPCError) -> (any LongAnswer)?

    /// The size limit of a method's requests, which bounds the time to decode one.
    enum Size {
        /// A few numbers and names.
        case small
        /// A request that may also hold a key, or some data for each shard.
        case medium
        /// A request that may hold a key and a watch cursor, or a shard map.
        case large
    }

    private let size: Size
    private let body: Answer

    init(_ size: Size = .small, _ body: @escaping Answer) {
        self.size = size
        self.body = body
    }

    func answer(
        _ handler: NodeHandler,
        _ request: NodeRequest,
        now: MonotonicTime,
        _ output: OutputBuffer
    ) throws(RPCError) -> (any LongAnswer)? {
        try Self.check(request, size, handler.loop.settings.storedLimits)
        return try body(handler, request, now, output)
    }

    private static func check(_ request: NodeRequest, _ size: Size, _ limits: Limits) throws(RPCError) {
        let maxBytes =
            switch size {
            case .small: 2048
            case .medium: 64 << 10 + limits.maxKeyBytes
            case .large: limits.maxPayloadBytes
            }
        guard request.payload.count > maxBytes else { return }
        let message = "request too large: \(request.payload.count) bytes (limit \(maxBytes) for this method)"
        throw RPCError(.resourceExhausted, message, reason: .tooLarge)
    }

    /// The handlers by their methods' full names. A new method needs an entry here, and no change in the transport.
    private static let byName: [String: ColdMethod] = [
        "kv.Kv.GetShardContents": ColdMethod(.medium) { (handler, frame, now, output) throws(RPCError) in
            try ContentsService(handler.loop, router: handler.router).contents(frame, now: now, output)
        },
        "kv.Kv.Scan": ColdMethod(.medium) { (handler, frame, now, output) throws(RPCError) in
            try ScanService(handler.loop, router: handler.router).scan(frame, now: now)
        },
        "kv.Kv.Watch": ColdMethod(.large) { (handler, frame, now, output) throws(RPCError) in
            try WatchService(handler.loop, waiting: handler.waiting).watch(frame, now: now)
            return nil
        },
        "kv.AdminService.RaiseVersions": ColdMethod { (handler, frame, now, output) throws(RPCError) in
            let request = try RaiseVersionsRequest(decoding: frame.payload)
            try ClusterService(handler.loop).checkPermission(for: request, on: frame.connection)
            let isRouted = frame.isRouted && handler.node.isShard(request.shard)
            let primary = isRouted ? handler.node.directory.view(of: request.shard)?.members.first?.node : nil
            if try handler.router.relay(request, frame, to: primary ?? "", now: now) { return nil }
            handler.loop.frames.response(
                frame.requestID,
                try ClusterService(handler.loop).raiseVersions(request),
                to: output
            )
            return nil
        },
        "kv.AdminService.GetStatus": ColdMethod { (handler, frame, now, output) throws(RPCError) in
            let request = try GetStatusRequest(decoding: frame.payload)
            if try handler.router.relay(request, frame, to: request.node, now: now) { return nil }
            return StatusAnswer(handler.loop, frame.requestID, request)
        },
        "kv.AdminService.GetTop": ColdMethod { (handler, frame, now, output) throws(RPCError) in
            let request = try GetTopRequest(decoding: frame.payload)
            if try handler.router.relay(request, frame, to: request.node, now: now) { return nil }
            return TopAnswer(handler.loop, frame.requestID, now: now)
        },
        "kv.Kv.GetShardMap": unary { (handler, request: GetShardMapRequest, now) throws(RPCError) in
            try ClusterService(handler.loop).shardMap(request)
        },
        "kv.Kv.GetView": unary { (handler, request: GetViewRequest, now) throws(RPCError) in
            try ClusterService(handler.loop).view(request)
        },
        "kv.AdminService.Recover": ColdMethod(.medium) { (handler, frame, now, output) throws(RPCError) in
            let request = try RecoverRequest(decoding: frame.payload)
            guard !request.node.isEmpty || request.withoutDisks || request.acknowledgedView > 0 else {
                throw RPCError(.invalidArgument, "say what is lost: set without, without_disks or acknowledged_view")
            }
            if try handler.router.relay(request, frame, to: request.recipient, now: now) { return nil }
            handler.loop.frames.response(frame.requestID, handler.node.membership.recover(request), to: output)
            return nil
        },
        "kv.AdminService.ChangeSettings": administered(ChangeSettingsRequest.self),
        "kv.AdminService.GetPolicy": administered(GetPolicyRequest.self),
        "kv.AdminService.ChangePolicy": administered(ChangePolicyRequest.self, .large),
        "kv.AdminService.GetPlan": ColdMethod { (handler, frame, now, output) throws(RPCError) in
            var request = try GetPlanRequest(decoding: frame.payload)
            if request.node.isEmpty { request.node = handler.node.membership.read { $0.firstPlanner } }
            if try handler.router.relay(request, frame, to: request.node, now: now) { return nil }
            handler.node.environment.administer(request, at: handler.node, reply(to: frame, handler))
            return nil
        },
        "kv.AdminService.RebuildRegistry": ColdMethod(.medium) { (handler, frame, now, output) throws(RPCError) in
            let request = try RebuildRegistryRequest(decoding: frame.payload)
            handler.node.rebuilder.rebuild(request, reply(to: frame, handler))
            return nil
        },
        "kv.PeerService.GetRegistryCopy": ColdMethod { (handler, frame, now, output) throws(RPCError) in
            let request = try GetRegistryCopyRequest(decoding: frame.payload)
            handler.node.rebuilder.report(request, reply(to: frame, handler))
            return nil
        },
        "kv.Kv.Authenticate": ColdMethod { (handler, frame, now, output) throws(RPCError) in
            try handler.access.authenticate(AuthenticateRequest(decoding: frame.payload), on: frame.connection)
            handler.loop.frames.response(frame.requestID, AuthenticateResponse(), to: output)
            return nil
        },
        "kv.PeerService.Introduce": ColdMethod { (handler, frame, now, output) throws(RPCError) in
            let request = try IntroduceRequest(decoding: frame.payload)
            let response = try ClusterService(handler.loop).introduce(request, connection: frame.connection)
            handler.loop.frames.response(frame.requestID, response, to: output)
            return nil
        },
        "kv.PeerService.Heartbeat": unary(.medium) { (handler, request: HeartbeatRequest, now) throws(RPCError) in
            guard !handler.node.membership.waitsForRegistry else {
                throw RPCError(.unavailable, "\(handler.node.name) waits for its registry", reason: .notReady)
            }
            return handler.node.membership.heartbeat(request)
        },
        "kv.PeerService.GetPositions": unary(.medium) { (handler, request: GetPositionsRequest, now) in
            handler.node.membership.positions(request)
        },
        "kv.PeerService.GetCommits": unary(.medium) { (handler, request: GetCommitsRequest, now) in
            ClusterService(handler.loop).commits(request)
        },
        "kv.PeerService.ReportFlushes": unary(.large) { (handler, request: ReportFlushesRequest, now) in
            ClusterService(handler.loop).take(request)
        },
        "kv.PeerService.Gather": unary(.medium) { (handler, request: GatherRequest, now) throws(RPCError) in
            try ClusterService(handler.loop).gather(request, now: now)
        },
    ]

    /// The methods other than writes that are on the hot path, and so need no handler here.
    private static let hot: Set<Method> = [.get, .replicate, .store]

    /// Returns the handlers of all methods off the hot path. It traps if a method of the generated service descriptors
    /// has none, which reveals the omission at startup.
    static func table() -> [Method: ColdMethod] {
        var table: [Method: ColdMethod] = [:]
        for (method, name) in Method.all where !hot.contains(method) && method.writeRequest == nil {
            guard let handler = byName[name] else { preconditionFailure("no handler for \(name)") }
            table[method] = handler
        }
        return table
    }

    /// Defers the response, and returns a completion handler that sends it.
    private static func reply<Response: Message>(to frame: NodeRequest, _ handler: NodeHandler)
        -> @Sendable (Result<Response, RPCError>) -> Void
    {
        let address = handler.loop.responder.address(of: frame)
        return { result in
            switch result {
            case .success(let response): address.send(response)
            case .failure(let error): address.send(error)
            }
        }
    }

    private static func administered<Request: AdminRequest>(_: Request.Type, _ size: Size = .small) -> ColdMethod {
        ColdMethod(size) { (handler, frame, now, output) throws(RPCError) in
            let request = try Request(decoding: frame.payload)
            handler.node.environment.administer(request, at: handler.node, reply(to: frame, handler))
            return nil
        }
    }

    private static func unary<Request: RequestMessage>(
        _ size: Size = .small,
        _ body: @escaping @Sendable (NodeHandler, Request, _ now: MonotonicTime) throws(RPCError) -> Request.Response
    ) -> ColdMethod {
        ColdMethod(size) { (handler, frame, now, output) throws(RPCError) in
            let response = try body(handler, Request(decoding: frame.payload), now)
            handler.loop.frames.response(frame.requestID, response, to: output)
            return nil
        }
    }
}
