internal import KVCore
package import KVWire
internal import Synchronization

private var microsecondsPerMillisecond: UInt64 { 1000 }

extension ClusterClient {
    /// Executes a write on the replicas of its key, with retries that take effect at most once.
    /// - Parameters:
    ///   - request: the write. Its call id must be unset, because the client assigns it.
    ///   - timeoutMilliseconds: the timeout of the whole call. For a Lock, the request's wait is added to it.
    ///   - completion: is called once, on any thread, perhaps before this returns.
    /// - Returns: a closure that cancels the call.
    @discardableResult
    package func write<Request: MutationRequest>(
        _ request: Request,
        timeoutMilliseconds: UInt64,
        _ completion: @escaping @Sendable (Result<MutationResponse, CallFailure>) -> Void
    ) -> @Sendable () -> Void {
        do throws(CallFailure) {
            let startMilliseconds = time.monotonicMilliseconds
            _ = try admit(request)
            let call = makeWriteCall(request, timeoutMilliseconds, startMilliseconds: startMilliseconds)
            call.start(completion)
            return call.cancel
        } catch {
            completion(.failure(error))
            return {}
        }
    }

    /// The async form of `write`. It usually sends the first request directly, and creates a `RunningCall` only if that
    /// request fails or is slow.
    package func write<Request: MutationRequest>(
        _ request: Request,
        timeoutMilliseconds: UInt64
    ) async throws(CallFailure) -> MutationResponse {
        let startMicroseconds = time.monotonicMicroseconds
        let route = try admit(request)
        guard let route, !replicatesWrites, timeoutMilliseconds > 0, Request.method != .lock else {
            let startMilliseconds = startMicroseconds / microsecondsPerMillisecond
            let call = makeWriteCall(request, timeoutMilliseconds, startMilliseconds: startMilliseconds)
            return try await end(of: call)
        }

        // Fast path: send the request to the primary, and return the response if it arrives in time.
        var request = request
        request.call = calls.begin(route.shard)
        request.view = route.view
        let sent = SentRequest(Request.method, to: route.nodes[0], at: startMicroseconds)
        began(sent)
        let observeResult: Attempt<MutationResponse>.Late
        do throws(RPCError) {
            let attempt = try await sender.attempt(
                request,
                to: sent.node.name,
                timeoutMilliseconds: UInt32(clamping: timeoutMilliseconds),
                lateAfterMilliseconds: UInt32(clamping: attemptMilliseconds)
            )
            switch attempt {
            case .answered(let response):
                answered(sent)
                calls.end(request.call)
                return response
            case .late(let late): observeResult = late
            }
        } catch {
            observeResult = { completion in
                completion(.failure(error))
                return {}
            }
        }

        // Slow path: a `RunningCall` takes over the failed or pending request, and retries it if necessary.
        let opening = RunningCall<WritePlan<Request>, Sender, Time>.Opening(
            request: sent,
            route: route,
            follow: observeResult
        )
        let startMilliseconds = startMicroseconds / microsecondsPerMillisecond
        let call = makeWriteCall(request, timeoutMilliseconds, startMilliseconds: startMilliseconds, opening)
        return try await end(of: call)
    }

    /// Validates a new write, and counts it towards the retry budget.
    /// - Returns: the write's route, or nil if there is no shard map yet.
    private func admit(_ request: some MutationRequest) throws(CallFailure) -> Route? {
        try Self.check(key: request.key)
        retryBudget.count()
        guard let route = try route(of: request.key) else { return nil }
        // Writes succeed without the shard's current view, but need extra hops. An unresponsive follower sends no
        // receipts, and a newer view may have replaced it.
        let lacksReceipts = replicatesWrites && (!route.hasView || route.nodes.contains(where: \.isSilent))
        let needsView = lacksReceipts || (!route.hasView && route.nodes[0].isSilent)
        if needsView {
            let nodeIndex = Int(route.nextTurn() % UInt64(route.nodes.count))
            refreshView(of: route.shard, from: route.nodes[nodeIndex].name)
        }
        return route
    }

    /// Creates the `RunningCall` of a write, without starting it.
    /// - Parameter opening: the first request, if the fast path has already sent it.
    private func makeWriteCall<Request: MutationRequest>(
        _ request: Request,
        _ timeoutMilliseconds: UInt64,
        startMilliseconds: UInt64,
        _ opening: RunningCall<WritePlan<Request>, Sender, Time>.Opening? = nil
    ) -> RunningCall<WritePlan<Request>, Sender, Time> {
        let longPoll = LongPollBudget(request, now: startMilliseconds)
        let plan = WritePlan(
            request,
            calls: calls,
            replicates: replicatesWrites && !request.isUsuallyRead,
            deadline: saturatingSum(longPoll?.end ?? startMilliseconds, timeoutMilliseconds),
            attemptMilliseconds: attemptMilliseconds,
            longPoll: longPoll
        )
        #if ABLATIONS
            .without(ablations.withLock { $0 })
        #endif
        let key = request.key
        return RunningCall(plan, client: self, opening: opening) { () throws(CallFailure) in
            try self.route(of: key)
        }
    }
}
