import KVCore
import KVMembership
import KVMetadata
import KVReplica
import KVServerProtocol
import KVShardMap
import KVWire

/// Handles the requests that concern the cluster instead of keys: handshakes, the shard map, views, and queries between
/// replicas. Rules such as R1 are those of docs/internals/replication.md.
///
/// A view is a numbered list of a shard's replicas. An entry is one write in the shard's replication log, and the
/// commit is the newest version that may be shown to clients.
struct ClusterService {
    private let loop: LoopContext
    private var node: Node { loop.node }

    init(_ loop: LoopContext) { self.loop = loop }

    /// The first frame of a connection, by which the client verifies that it has reached the right server (R1).
    func hello(connection: UInt64, now: MonotonicTime) -> Hello {
        var hello = Hello(
            serverTimeMilliseconds: now.milliseconds,
            limits: loop.settings.limits,
            node: node.name,
            serverVersion: node.info.serverVersion,
            mapEpoch: node.mapEpoch,
            cluster: node.cluster.name,
            process: node.process,
            challenge: node.proofs.challenge(of: connection)
        )
        hello.registry = RegistrationCheck.hash(ofRegistry: node.info.registry)
        hello.registryRevision = node.membership.withCoordinator { $0.registryRevision }
        if let lineage = node.context.lineage, !node.membership.read({ $0.hasAnyDisk }) { hello.lineage = lineage }
        return hello
    }

    // MARK: Requests of other nodes

    /// Authenticates another node by the cluster's secret, and proves in return that this node knows it too (R1).
    func introduce(_ request: IntroduceRequest, connection: UInt64) throws(RPCError) -> IntroduceResponse {
        guard request.cluster == node.cluster.name else {
            throw RPCError(
                .permissionDenied,
                "\(node.name) belongs to another cluster, \(node.cluster.name): the address is wrong",
                reason: .wrongPeer
            )
        }
        let claim = ClusterSecret.Claim(
            cluster: request.cluster,
            node: request.node,
            process: request.process,
            server: node.name,
            serverChallenge: node.proofs.challenge(of: connection),
            clientChallenge: request.challenge
        )
        guard node.proofs.secret.accepts(request.proof, of: claim, by: .client) else {
            let message = "the proof of membership is wrong: the nodes' cluster secrets differ"
            throw loop.access.audited(RPCError(.unauthenticated, message), on: connection)
        }
        loop.access.update(connection) {
            $0.isMember = true
            $0.node = request.node
            $0.memberAccount = request.account
        }
        return IntroduceResponse(proof: node.proofs.secret.proof(of: claim, by: .server))
    }

    /// Gives a new primary the entries that it lacks (S7). This replica adopts the new view first, so that an earlier
    /// primary cannot add entries afterwards.
    func gather(_ request: GatherRequest, now: MonotonicTime) throws(RPCError) -> GatherResponse {
        try node.check(shard: request.shard)
        node.membership.take(views: request.views)
        let entries = loop.withReplica(request.shard) {
            $0.view == request.view ? $0.entries(after: request.after) : nil
        }
        guard let entries else { throw node.directory.notReady(request.shard) }
        if entries.isEmpty { node.membership.step(.handedOver(shard: request.shard, view: request.view)) }
        return GatherResponse(entries: entries, now: now.milliseconds)
    }

    /// Returns the commit of each requested shard of which this node is the primary. If a requested version is not
    /// committed yet, its commit is sent to the other replicas as soon as it happens (S3).
    func commits(_ request: GetCommitsRequest) -> GetCommitsResponse {
        var response = GetCommitsResponse()
        for wanted in request.shards where node.isShard(wanted.shard) {
            loop.withReplica(wanted.shard) { replica in
                guard replica.role.isPrimary else { return }
                if wanted.version > replica.readable {
                    replica.wantWatermarks(through: min(wanted.version, replica.last))
                }
                response.commits.append(.init(shard: wanted.shard, view: replica.view, version: replica.readable))
            }
        }
        return response
    }

    /// Counts another replica's flushes towards the commits of this node's shards (R14).
    func take(_ report: ReportFlushesRequest) -> ReportFlushesResponse {
        for flush in report.flushes where node.isShard(flush.shard) {
            loop.withReplica(flush.shard) { $0.noteFlush(through: flush.version, at: report.node) }
        }
        return ReportFlushesResponse()
    }

    // MARK: Requests of clients and operators

    /// The shard map in force and the current views, for clients that know only the addresses of some servers.
    func shardMap(_ request: GetShardMapRequest) throws(RPCError) -> GetShardMapResponse {
        let (map, epoch) = node.membership.read { ($0.map, $0.epoch) }
        guard let map else {
            let waiting = node.policy.map {
                ": the first one waits until \($0.nodeCount) nodes run and reach each other"
            }
            throw RPCError(
                .unavailable,
                "the server has no shard map yet\(waiting ?? "")",
                reason: .notReady,
                retryAfterMilliseconds: 10
            )
        }
        return GetShardMapResponse(
            json: node.info.json(of: map, epoch: epoch),
            epoch: epoch,
            views: map.shards.compactMap { node.directory.view(of: $0) }.filter { $0.number > 0 }
        )
    }

    func view(_ request: GetViewRequest) throws(RPCError) -> View {
        try node.check(shard: request.shard)
        return node.directory.view(of: request.shard) ?? View(shard: request.shard, number: 0, members: [])
    }

    /// Only an administrator may take a shard's versions ahead of the clock, because a later restore could then repeat
    /// them. Two seconds allow for the caller's clock, and for the views of a rebuild.
    func checkPermission(for request: RaiseVersionsRequest, on connection: UInt64) throws(RPCError) {
        let present = ShardView.leastNumber(wallMilliseconds: node.clock.wall.milliseconds + 2000)
        guard request.above.view > present, !loop.access.mayAdminister(connection)
        else { return }
        throw RPCError(
            .permissionDenied,
            "version \(request.above) is ahead of the clock: check the clocks, or use a token with the administer "
                + "permission"
        )
    }

    /// Makes the shard's future versions greater than those of a backup. It fails as "not ready" until that is done.
    ///
    /// The upper part of a version is its view's number, so this raises the view number. View numbers follow the
    /// clock; a number many years ahead of that is implausible, and is rejected.
    func raiseVersions(_ request: RaiseVersionsRequest) throws(RPCError) -> RaiseVersionsResponse {
        try node.check(shard: request.shard)
        let (view, isPrimary) = node.replicas.withReplica(request.shard) { ($0.view, $0.role.isPrimary) }
        guard isPrimary else { throw Refusal.wrongView(shard: request.shard).error(method: .raiseVersions, node: node) }
        if !request.repaired.isEmpty { try recordRepair(request) }
        if view > request.above.view { return RaiseVersionsResponse() }
        let present = ShardView.leastNumber(wallMilliseconds: node.clock.wall.milliseconds)
        let limit = Version(view: min(ShardView.lastClockNumber, present + 1 << 32), count: 0)
        guard request.above < limit else {
            throw RPCError(
                .invalidArgument,
                "version too large: \(request.above) (limit \(limit)); check the server's clock"
            )
        }
        node.membership.step(.raiseView(shard: request.shard, above: request.above.view))
        throw node.directory.notReady(request.shard)
    }

    /// Throws "not ready" until the shard's view records the repair.
    private func recordRepair(_ request: RaiseVersionsRequest) throws(RPCError) {
        guard let view = node.membership.read({ $0.view(of: request.shard) }),
            view.lostRanges.last?.view == request.lastLoss
        else { throw RPCError(.failedPrecondition, "shard \(request.shard) has lost records again") }
        guard view.lacks(request.repaired) else { return }
        node.membership.step(.repaired(shard: request.shard, ranges: request.repaired, lastLoss: request.lastLoss))
        throw node.directory.notReady(request.shard)
    }
}
