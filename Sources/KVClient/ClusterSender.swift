package import KVSharding
package import KVWire

/// What the client asks of its transport. `start` is enough; `send` and `attempt` are for callers that are tasks.
///
/// An error made by the transport has the reason `indeterminate` if the request had left for the node, so that it may
/// have been executed; without it, the request was certainly not.
package protocol ClusterSender: RequestSender {
    /// Where to find the nodes of a new map. What `learn` said before is forgotten.
    func follow(_ map: ShardMap)

    /// Where to find a node that the shard map may not list: a member of a view. The shard map's own addresses win.
    func learn(_ member: View.Member)

    /// `send`, which returns `late` if no answer has come in the given time. May do so at once.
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
