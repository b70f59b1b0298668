internal import KVCore
package import KVWire
internal import Synchronization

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
            let now = time.monotonicMilliseconds
            _ = try admit(request)
            let call = call(request, timeoutMilliseconds, began: now)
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
        let now = time.monotonicMicroseconds
        guard let route = try admit(request), !replicatesWrites, timeoutMilliseconds > 0,
            Request.method != .lock
        else {
            return try await end(of: call(request, timeoutMilliseconds, began: now / 1000))
        }
        var request = request
        request.call = calls.begin(route.shard)
        request.view = route.view
        let sent = SentRequest(Request.method, to: route.nodes[0], at: now)
        began(sent)
        let follow: Attempt<MutationResponse>.Late
        do throws(RPCError) {
            switch try await sender.attempt(
                request,
                to: sent.node.name,
                timeoutMilliseconds: UInt32(clamping: timeoutMilliseconds),
                lateAfterMilliseconds: UInt32(clamping: attemptMilliseconds)
            ) {
            case .answered(let response):
                answered(sent)
                calls.end(request.call)
                return response
            case .late(let late): follow = late
            }
        } catch {
            follow = { completion in
                completion(.failure(error))
                return {}
            }
        }
        let opening = RunningCall<WritePlan<Request>, Sender, Time>.Opening(
            request: sent,
            route: route,
            follow: follow
        )
        return try await end(of: call(request, timeoutMilliseconds, began: now / 1000, opening))
    }

    /// Validates a new write, and counts it towards the retry budget.
    /// - Returns: the write's route, or nil if there is no shard map yet.
    private func admit(_ request: some MutationRequest) throws(CallFailure) -> Route? {
        try Self.check(key: request.key)
        retryBudget.count()
        guard let route = try route(of: request.key) else { return nil }
        // Fetch the shard's view (its current replicas). Without it writes succeed too, but need extra hops.
        // A silent follower sends no receipts, and may have been replaced.
        let lacksReceipts = replicatesWrites && (!route.hasView || route.nodes.contains(where: \.isSilent))
        if lacksReceipts || !route.hasView && route.nodes[0].isSilent {
            refreshView(of: route.shard, from: route.nodes[Int(route.nextTurn() % UInt64(route.nodes.count))].name)
        }
        return route
    }

    /// Creates the `RunningCall` of a write, without starting it.
    /// - Parameter began: when the write began, in milliseconds.
    private func call<Request: MutationRequest>(
        _ request: Request,
        _ timeoutMilliseconds: UInt64,
        began: UInt64,
        _ opening: RunningCall<WritePlan<Request>, Sender, Time>.Opening? = nil
    ) -> RunningCall<WritePlan<Request>, Sender, Time> {
        let hold = LongPollBudget(request, now: began)
        let plan = WritePlan(
            request,
            calls: calls,
            replicates: replicatesWrites && !request.isUsuallyRead,
            deadline: saturatingSum(hold?.end ?? began, timeoutMilliseconds),
            attemptMilliseconds: attemptMilliseconds,
            hold: hold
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
