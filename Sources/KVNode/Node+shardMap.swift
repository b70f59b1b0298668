import KVCore
import KVMembership
import KVSharding
import KVWire
import Synchronization

extension Node {
    /// The map in force and the views, for clients that were started with the addresses of servers.
    func shardMap(_ request: GetShardMapRequest) throws(RPCError) -> GetShardMapResponse {
        let (map, epoch) = membership { ($0.map, $0.epoch) }
        guard let map else {
            let waiting = policy.map { ": the first one waits until \($0.nodeCount) nodes run and reach each other" }
            throw RPCError(
                .unavailable,
                "the server has no shard map yet\(waiting ?? "")",
                reason: .notReady,
                retryAfterMilliseconds: 10
            )
        }
        return GetShardMapResponse(
            json: info.json(of: map, epoch: epoch),
            epoch: epoch,
            views: map.shards.compactMap { directory.view(of: $0) }.filter { $0.number > 0 }
        )
    }

    func view(_ request: GetViewRequest) throws(RPCError) -> View {
        try check(shard: request.shard)
        return directory.view(of: request.shard) ?? View(shard: request.shard, number: 0, members: [])
    }

    /// A new cluster's view numbers start at the seconds since 2026. No backup is more than some years ahead of that.
    func raiseVersions(_ request: RaiseVersionsRequest) throws(RPCError) -> RaiseVersionsResponse {
        try check(shard: request.shard)
        let (view, isPrimary) = withStream(request.shard) { ($0.view, $0.role.isPrimary) }
        guard isPrimary else { throw Refusal.wrongView(shard: request.shard).error(method: .raiseVersions, node: self) }
        if view > request.above.view { return RaiseVersionsResponse() }
        let limit = Version(
            view: min(1 << 31, ShardView.firstNumber(wallMilliseconds: environment.wall.milliseconds) + 1 << 28),
            count: 0
        )
        guard request.above < limit else {
            throw RPCError(
                .invalidArgument,
                "version too large: \(request.above) (limit \(limit)); check the server's clock"
            )
        }
        step(.raiseView(shard: request.shard, above: request.above.view))
        throw directory.notReady(request.shard)
    }

    func recover(_ request: RecoverRequest) -> RecoverResponse {
        step(.recover(request)).recovery ?? RecoverResponse(text: "nothing to do", applies: false)
    }
}
