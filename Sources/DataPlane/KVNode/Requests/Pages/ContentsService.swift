import KVCore
import KVMembership
import KVReplica
import KVServerProtocol
import KVStorage
import KVWire
import Synchronization

/// Serves GetShardContents, which returns a shard's records, whole or in pages, to clients and to joining replicas.
/// Rules such as S6 are those of docs/internals/replication.md.
struct ContentsService {
    private let loop: LoopContext
    private let gate: CommitGate
    private let router: RequestRouter
    private let waiting: LazyWaitingRoom
    private var node: Node { loop.node }

    init(_ loop: LoopContext, gate: CommitGate, router: RequestRouter, waiting: LazyWaitingRoom) {
        self.gate = gate
        self.loop = loop
        self.router = router
        self.waiting = waiting
    }

    /// Validates the request, checks that this replica may serve it, and starts building the page.
    /// - Returns: the remaining steps of the response, or nil if the request is already answered or forwarded.
    func contents(_ request: GetShardContentsRequest, _ active: ActiveRequest) throws(RPCError) -> LongReply? {
        let frame = active.request.pointee
        let now = active.now
        let shard = request.shard
        let maxBytes = ContentsPageBuilder.maxBytes(for: request, loop)
        try validate(request, frame)
        let (store, emptyPageDependency, view, role) = loop.withReplica(shard) {
            ($0.records, $0.dependencyOfEmptyPage(for: request), $0.view, $0.role)
        }
        var dependency = emptyPageDependency
        if let copy = request.copy {
            // The source of a copy must be in sync, and must already know the view (replica list) that added the
            // joining replica. Otherwise it could lack writes that were never sent to that replica (R9).
            guard role.isMember, view >= copy.view, !node.replicas.deadlines.isCorrecting(shard) else {
                throw node.directory.notReady(shard)
            }
        } else if let confirmingVersion = confirm(request, isRouted: frame.isRouted, now: now) {
            dependency.include(confirmingVersion)
        } else {
            guard frame.isRouted else {
                throw store == nil ? rpcError(for: .notHosted(shard: shard)) : node.directory.notReady(shard)
            }
            try forwardToPrimary(request, frame, maxBytes: maxBytes, now: now)
            return nil
        }
        guard let store else { throw node.directory.notReady(shard) }
        if request.snapshot, request.copy == nil {
            return try beginSnapshotPage(request, after: dependency, active)
        }
        if request.copy?.part == .digests || request.copy?.part == .calls {
            try answerWithoutRecords(request, after: dependency, active)
            return nil
        }
        let cursor = try startCursor(request.pageToken, of: shard, replicaID: dependency.replicaID)
        if request.maxPageBytes == 0 && store.statistics.liveBytes > maxBytes {
            throw .shardTooLarge(shard, limit: maxBytes)
        }
        let page = ContentsPageBuilder(
            loop,
            request,
            for: frame.caller,
            store: store,
            dependency: dependency,
            from: cursor,
            isPrimary: role.isPrimary
        )
        return gate.begin(page, active, postponeIf: { !page.overdueKeys.isEmpty }) { encoded, active in
            let connection = router.liveness(of: active.request.pointee.connection)
            do throws(RPCError) {
                try FollowerPage(encoded, from: page, to: active, on: connection, in: waiting.room, gate: gate)
            } catch {
                loop.responder.fail(error, active)
            }
        }
    }

    /// Throws if the shard does not exist, or if the request has options that are invalid or forbidden to the caller.
    private func validate(_ request: GetShardContentsRequest, _ frame: NodeRequest) throws(RPCError) {
        let shard = request.shard
        guard node.isShard(shard) else {
            guard frame.isRouted else { throw rpcError(for: .notHosted(shard: shard)) }
            throw RPCError(.invalidArgument, "there is no shard \(shard); the map has 1…\(node.shardCount)")
        }
        if request.copy != nil, loop.access.verdict(on: .appendEntries, of: frame.connection) != .allowed {
            throw loop.access.denial(ofNonMember: frame.connection, "\(frame.method.name) with the field copy")
        }
        try validateSnapshotOptions(of: request)
    }

    private func forwardToPrimary(
        _ request: GetShardContentsRequest,
        _ frame: NodeRequest,
        maxBytes: Int,
        now: MonotonicTime
    ) throws(RPCError) {
        let isWholeShard = request.maxPageBytes == 0
        let responseBytes = isWholeShard ? maxBytes : min(request.maxPageBytes, ContentsPageBuilder.maxPageBytes)
        let refusal = router.forward(frame, of: request.shard, answerBytes: responseBytes, now: now)
        if let refusal { throw rpcError(for: refusal) }
    }

    private func rpcError(for refusal: Refusal) -> RPCError { refusal.error(method: .getShardContents, node: node) }

    /// Returns a version whose commit proves that a client's page is current, or nil if this replica must forward or
    /// refuse the request (S6). The page waits for this version in addition to those of its records.
    private func confirm(_ request: GetShardContentsRequest, isRouted: Bool, now: MonotonicTime) -> Version? {
        loop.withReplica(request.shard) { replica -> Version? in
            // A page token is valid only at the replica that issued it. So requests that nodes may forward (routed
            // ones) are always answered by the primary.
            guard !isRouted || replica.role.isPrimary else { return nil }
            if request.staleAllowed, replica.role.isMember { return Version.none }
            return replica.confirmPage(now: now)
        }
    }

    /// Answers with the digests (hashes by which replicas compare their records), or with one page of the deduplication
    /// table.
    private func answerWithoutRecords(
        _ request: GetShardContentsRequest,
        after dependency: Dependency,
        _ active: ActiveRequest
    ) throws(RPCError) {
        // A token for the deduplication table identifies the replica, and ends with the table's own cursor.
        let prefix = PageToken(incarnation: node.process, store: dependency.replicaID, cursor: .start).bytes
        let cursor = DeduplicationPage.Cursor.parse(request.pageToken.dropFirst(prefix.count))
        guard request.pageToken.isEmpty || request.pageToken.starts(with: prefix) && cursor != nil else {
            throw .stalePage(of: request.shard)
        }
        var dependency = dependency
        var response = GetShardContentsResponse()
        let lastVersion = loop.withReplica(request.shard) { replica in
            if request.copy?.part == .digests {
                response.digests = replica.records?.allDigests ?? []
                return replica.last
            }
            let page = replica.callPage(at: cursor)
            response.calls = page.bytes
            if let next = page.next { response.nextPageToken = prefix + next.bytes }
            return replica.last
        }
        dependency.include(lastVersion)
        gate.send(response, after: dependency, active)
    }

    /// The position at which the requested page starts.
    private func startCursor(_ pageToken: [UInt8], of shard: Int, replicaID: UInt64) throws(RPCError) -> ScanCursor {
        guard let token = try parseToken(pageToken) else { return .start }
        guard token.incarnation == node.process && token.store == replicaID else { throw .stalePage(of: shard) }
        return token.cursor
    }

    /// Parses a page token. Returns nil for the empty token of the first page.
    private func parseToken(_ bytes: [UInt8]) throws(RPCError) -> PageToken? {
        if bytes.isEmpty { return nil }
        guard let token = PageToken(bytes) else {
            throw RPCError(.invalidArgument, "invalid page token: use the token from the previous page")
        }
        return token
    }
}

// MARK: Snapshots

/// Backups read a point-in-time snapshot of the shard. A plain GetShardContents uses none of these options.
extension ContentsService {
    private func validateSnapshotOptions(of request: GetShardContentsRequest) throws(RPCError) {
        guard request.since.isNone || request.snapshot && !request.staleAllowed else {
            throw RPCError(
                .invalidArgument,
                "the field since requires snapshot, and cannot be combined with stale_allowed"
            )
        }
    }

    private func beginSnapshotPage(
        _ request: GetShardContentsRequest,
        after dependency: Dependency,
        _ active: ActiveRequest
    ) throws(RPCError) -> LongReply {
        let token = try parseToken(request.pageToken)
        let page = try SnapshotPageBuilder(
            loop,
            request,
            token: token,
            owner: active.request.pointee.caller.id,
            after: dependency,
            now: active.now
        )
        return gate.begin(page, active)
    }
}

extension RPCError {
    static func shardTooLarge(_ shard: Int, limit: Int) -> RPCError {
        RPCError(
            .resourceExhausted,
            "shard \(shard) exceeds the maximum response size (\(limit) bytes): request it in pages (max_page_bytes)",
            reason: .tooLarge
        )
    }

    static func stalePage(of shard: Int) -> RPCError {
        RPCError(
            .failedPrecondition,
            "the page token is from an earlier copy of shard \(shard): start over without it",
            reason: .stalePage
        )
    }
}
