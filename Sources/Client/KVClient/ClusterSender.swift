package import KVShardMap
package import KVWire

/// The transport through which the client sends requests. `start` takes a completion handler; `send` and `attempt` are
/// for async callers.
///
/// A transport error has the reason `indeterminate` if the request was already sent, and so may have been executed. Any
/// other transport error means that the request was not executed.
package protocol ClusterSender: RequestSender {
    /// Replaces all node addresses with those of a new shard map, including the addresses added by `learn`.
    func follow(_ map: ShardMap)

    /// Adds the address of a replica that the shard map may not list. Addresses in the shard map take precedence.
    func learn(_ member: View.Member)

    /// Like `send`, but returns `late` if no response arrives within `lateAfterMilliseconds`. An implementation may
    /// return `late` immediately.
    func attempt<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        timeoutMilliseconds: UInt32,
        lateAfterMilliseconds: UInt32
    ) async throws(RPCError) -> Attempt<Request.Response>
}

extension ClusterSender {
    package func attempt<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        timeoutMilliseconds: UInt32,
        lateAfterMilliseconds: UInt32
    ) async throws(RPCError) -> Attempt<Request.Response> {
        .late { start(request, to: node, timeoutMilliseconds: timeoutMilliseconds, $0) }
    }
}
