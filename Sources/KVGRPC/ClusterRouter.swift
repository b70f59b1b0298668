internal import KVClient
internal import KVCore
internal import KVSharding
package import KVWire
package import ShardKV

/// Takes requests to the right nodes by ShardKV's own client, and so by its rules: one stamp for a write, deadlines,
/// and a budget for retries.
package struct ClusterRouter: RequestRouter {
    let client: ShardKVClient
    let gate = PageGate()

    package init(_ client: ShardKVClient) { self.client = client }

    package func route(
        _ method: Method,
        _ request: [UInt8],
        timeoutMilliseconds: UInt64,
        _ reply: ReplyAddress
    ) -> @Sendable () -> Void {
        do throws(RPCError) {
            switch method {
            case .get:
                return client.cluster.get(try GetRequest(decoding: request), timeoutMilliseconds: timeoutMilliseconds) {
                    reply.send($0.mapError(\.asRPCError))
                }
            case .set:
                let set = try SetRequest(decoding: request)
                return write(set, withVersion: set.withVersion, timeoutMilliseconds, reply)
            case .delete:
                return write(try DeleteRequest(decoding: request), withVersion: false, timeoutMilliseconds, reply)
            case .getShardContents:
                return contents(try GetShardContentsRequest(decoding: request), timeoutMilliseconds, reply)
            default: throw RPCError(.unimplemented, "this method is answered by the node that is asked")
            }
        } catch {
            reply.send(error)
            return {}
        }
    }

    private func write<Request: MutationRequest>(
        _ request: Request,
        withVersion: Bool,
        _ timeoutMilliseconds: UInt64,
        _ reply: ReplyAddress
    ) -> @Sendable () -> Void {
        guard request.version.isNone else {
            reply.send(
                RPCError(.invalidArgument, "this port stamps writes itself: leave version_time and version_writer out")
            )
            return {}
        }
        return client.cluster.write(request, timeoutMilliseconds: timeoutMilliseconds) { result in
            let response = result.map { outcome in
                switch outcome {
                case .written(let version): MutationResponse(version: withVersion ? version : .none)
                case .conditionFailed(let current): MutationResponse(current: current, isConditionFailed: true)
                }
            }
            reply.send(response.mapError(\.asRPCError))
        }
    }
}

extension ReplyAddress {
    func send(_ result: Result<some Message, RPCError>) {
        switch result {
        case .success(let message): send(message)
        case .failure(let error): send(error)
        }
    }
}

extension CallFailure {
    /// One error for all nodes that were asked: the last one's reason, and the longest wait that any of them wants.
    var asRPCError: RPCError {
        var error = RPCError(
            code,
            message,
            reason: isIndeterminate ? .indeterminate : replicas.last?.error.reason ?? .none,
            retryAfterMilliseconds: replicas.map(\.error.retryAfterMilliseconds).max() ?? 0
        )
        // Who sent the call knows no nodes: to them, a shard that is nowhere now is one that is not ready.
        if error.reason == .notHosted || error.reason == .wrongView {
            (error.code, error.reason) = (.unavailable, .notReady)
        }
        return error
    }
}
