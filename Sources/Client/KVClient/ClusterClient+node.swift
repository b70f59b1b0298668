package import KVShardMap
package import KVWire
internal import Synchronization

extension ClusterClient {
    /// Sends a request to one specific node, without routing, failover or retries.
    package func send<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        timeoutMilliseconds: UInt64
    ) async throws(CallFailure) -> Request.Response {
        let sent = SentRequest(Request.method, to: nodes.state(of: node), at: time.monotonicMicroseconds)
        began(sent)
        do throws(RPCError) {
            let timeout = UInt32(clamping: max(1, timeoutMilliseconds))
            let response = try await sender.send(request, to: node, timeoutMilliseconds: timeout)
            answered(sent)
            return response
        } catch {
            failed(sent, error)
            throw .unanswered([CallFailure.Replica(node: node, error: error)])
        }
    }

    /// Asks a shard's primary, and then its other members, until one answers. The request must be idempotent.
    package func send<Request: RequestMessage>(
        _ request: Request,
        toShard shard: Int,
        timeoutMilliseconds: UInt64
    ) async throws(CallFailure) -> Request.Response {
        retryBudget.count()
        let deadline = saturatingSum(time.monotonicMilliseconds, timeoutMilliseconds)
        let plan = ReadPlan(request, deadline: deadline, attemptMilliseconds: attemptMilliseconds)
        return try await end(of: RunningCall(plan, client: self) { self.routing.withLock { $0.route(of: shard) } })
    }

    /// Returns the current shard map, fetching it first if the client has none.
    package func fetchedMap(timeoutMilliseconds: UInt64) async throws(CallFailure) -> ShardMap {
        if shardMap == nil {
            let plan = MapWait(deadline: saturatingSum(time.monotonicMilliseconds, timeoutMilliseconds))
            try await end(of: RunningCall(plan, client: self) { self.routing.withLock { $0.route(of: 1) } })
        }
        guard let shardMap else { preconditionFailure("there is a route, so there is a map") }
        return shardMap
    }
}

/// A plan that sends no request. It succeeds as soon as the client has a shard map.
private struct MapWait: CallPlan {
    typealias Request = GetShardMapRequest

    let deadline: UInt64

    func next(_ context: CallContext) -> CallStep<GetShardMapRequest, Void> { .end(.success(())) }

    func ended(_ number: Int, _ result: Result<GetShardMapResponse, RPCError>, _ context: CallContext) {}

    func failure(_ error: RPCError) -> CallFailure {
        CallFailure(error.code, "there is no shard map: \(error.message)")
    }
}
