package import KVWire
internal import Synchronization

/// Scans, watches and the layouts of Redis databases. Any node can serve their requests.
extension ClusterClient {
    /// Reads one page of a scan.
    /// - Parameters:
    ///   - shard: the `nextShard` of the previous page. That shard's primary is asked first.
    ///   - completion: is called once, on any thread, perhaps before this returns.
    /// - Returns: a closure that cancels the call.
    @discardableResult
    package func scan(
        _ request: ScanRequest,
        shard: Int = 1,
        timeoutMilliseconds: UInt64,
        _ completion: @escaping @Sendable (Result<ScanResponse, CallFailure>) -> Void
    ) -> @Sendable () -> Void {
        let call = call(request, shard: shard, timeoutMilliseconds)
        call.start(completion)
        return call.cancel
    }

    /// The async form of `scan`.
    package func scan(
        _ request: ScanRequest,
        shard: Int = 1,
        timeoutMilliseconds: UInt64
    ) async throws(CallFailure) -> ScanResponse {
        try await end(of: call(request, shard: shard, timeoutMilliseconds))
    }

    /// Waits for the changes after the request's cursor. It prefers the replicas of the key's shard.
    /// - Parameters:
    ///   - timeoutMilliseconds: the timeout, in addition to the time for which the server may hold the request.
    ///   - completion: is called once, on any thread, perhaps before this returns.
    /// - Returns: a closure that cancels the call.
    @discardableResult
    package func watch(
        _ request: WatchRequest,
        timeoutMilliseconds: UInt64,
        _ completion: @escaping @Sendable (Result<WatchResponse, CallFailure>) -> Void
    ) -> @Sendable () -> Void {
        let call = call(request, timeoutMilliseconds)
        call.start(completion)
        return call.cancel
    }

    /// The async form of `watch`.
    package func watch(_ request: WatchRequest, timeoutMilliseconds: UInt64) async throws(CallFailure) -> WatchResponse
    {
        try await end(of: call(request, timeoutMilliseconds))
    }

    /// Asks whether a Redis database is sharded, with a Run that has no commands. Any node can say that it is, so the
    /// keys of such a database stay available while the shard of its layout record is down.
    package func isSharded(database: Int, timeoutMilliseconds: UInt64) async throws(CallFailure) -> Bool {
        let request = RunRequest(database: database, readOnly: true)
        let call = RunningCall(plan(request, timeoutMilliseconds), client: self) { () throws(CallFailure) in
            try Self.requireAnyNode(self.routing.withLock { $0.route(ofKey: RedisPartition(whole: database).tag) })
        }
        do { _ = try await end(of: call) } catch {
            guard error.replicas.last?.error.reason == .shardedDatabase else { throw error }
            return true
        }
        return false
    }

    private func call(
        _ request: ScanRequest,
        shard: Int,
        _ timeoutMilliseconds: UInt64
    ) -> RunningCall<ReadPlan<ScanRequest>, Sender, Time> {
        RunningCall(plan(request, timeoutMilliseconds), client: self) { () throws(CallFailure) in
            try Self.requireAnyNode(self.routing.withLock { $0.route(of: shard) ?? $0.route(of: 1) })
        }
    }

    private func call(
        _ request: WatchRequest,
        _ timeoutMilliseconds: UInt64
    ) -> RunningCall<ReadPlan<WatchRequest>, Sender, Time> {
        RunningCall(plan(request, timeoutMilliseconds), client: self) { () throws(CallFailure) in
            try Self.requireAnyNode(self.routing.withLock { $0.route(ofKey: request.key) })
        }
    }

    private static func requireAnyNode(_ route: Route?) throws(CallFailure) -> Route? {
        if let route, route.nodes.isEmpty, route.others.isEmpty {
            throw CallFailure(.unavailable, "the shard map has no node")
        }
        return route
    }

    /// Returns a plan that asks the primary first, and then the other members. Nodes that were ejected for failing come
    /// last.
    private func plan<Request: RequestMessage>(_ request: Request, _ timeoutMilliseconds: UInt64) -> ReadPlan<Request> {
        retryBudget.count()
        let now = time.monotonicMilliseconds
        let longPoll = LongPollBudget(request, now: now)
        return ReadPlan(
            request,
            deadline: saturatingSum(longPoll?.end ?? now, timeoutMilliseconds),
            attemptMilliseconds: attemptMilliseconds,
            longPoll: longPoll,
            order: { route in (route.nodes.filter { !$0.isEjected } + route.nodes.filter(\.isEjected)).map(\.name) }
        )
    }
}
