import KVCore
import KVMembership
import KVMetadata
import KVRedisKeys
import KVReplica
import KVServerProtocol
import KVStorage
import KVWire

/// Starts a page of a Scan on this node, or forwards the request to the primary of the page's shard.
struct ScanService {
    private let loop: LoopContext
    private let router: RequestRouter
    private var node: Node { loop.node }

    init(_ loop: LoopContext, router: RequestRouter) {
        self.loop = loop
        self.router = router
    }

    /// Returns the object that writes the page in steps, or nil if the request was forwarded or answered.
    func scan(_ request: ScanRequest, _ frame: NodeRequest, now: MonotonicTime) throws(RPCError) -> ScanPageBuilder? {
        var request = request
        let shards = try loop.shards(of: request.prefix, isPrefix: true, for: .scan)
        let numeric = NumericCursor(for: request, shards: shards, of: node.shardCount)
        let given = numeric?.decode(request.pageToken) ?? ScanToken(request.pageToken)
        guard var token = request.pageToken.isEmpty ? ScanToken(shard: shards.lowerBound) : given,
            shards.contains(token.shard)
        else {
            throw RPCError(
                .invalidArgument,
                "invalid page token: use the token from the previous page, with the same prefix"
            )
        }
        guard request.redisType.isEmpty || RedisTypeFilter(name: request.redisType) != nil else {
            throw RPCError(.invalidArgument, "invalid redis_type: use string, hash, set, list or zset")
        }
        if let named = namedLayout(of: request), try !LayoutService(loop).admit(named, frame) { return nil }
        if exchange(&request.beginsDeletion, with: false) {
            try requireUnprotected(request.prefix, frame)
            auditDeletion(of: request.prefix, frame)
        }
        guard let shard = (token.shard...shards.upperBound).first(where: { !node.directory.isUnassigned($0) }) else {
            loop.responder.deferReply(to: frame).sendEndOfScan()
            return nil
        }
        if shard != token.shard { token = ScanToken(shard: shard, isForwarded: token.isForwarded) }
        let asked = request.maxPageBytes == 0 ? 256 << 10 : request.maxPageBytes
        request.maxPageBytes = min(asked, ContentsPageBuilder.maxPageBytes)
        if let place = scanPlace(numeric?.redeem(token) ?? token, now: now), place.isPrimary {
            return ScanPageBuilder(loop, service: self, request, for: frame.caller, at: place, shards: shards, now: now)
        }
        if token.isForwarded { throw node.directory.notReady(token.shard) }
        guard node.forwarder.hasRoom(for: request.maxPageBytes, of: frame.caller) else { throw Overload.error }
        token.isForwarded = true
        request.pageToken = numeric?.encode(token) ?? token.bytes
        let origin = loop.responder.origin(
            of: frame,
            shard: token.shard,
            answerBytes: request.maxPageBytes,
            connection: router.liveness(of: frame.connection),
            now: now
        )
        let call = request.encoded().withUnsafeBytes { ForwardedCall(.scan, $0, identity: .read, for: origin) }
        node.forwarder.forward(call)
        return nil
    }

    /// The layout that the scan's Redis database must have, or nil if it needs none (M7).
    func namedLayout(of request: ScanRequest) -> NamedLayout? {
        request.anyLayout || !loop.table.settings.enforcesLayouts ? nil : NamedLayout(prefix: request.prefix)
    }

    /// Throws PERMISSION_DENIED if deleting the keys with this prefix could affect a protected database.
    private func requireUnprotected(_ prefix: [UInt8], _ frame: NodeRequest) throws(RPCError) {
        guard let objection = DatabaseProtection(of: node.protectedDatabases).objection(toDeleting: prefix) else {
            return
        }
        loop.access.audit(.denied, frame, "a bulk deletion in a protected database")
        throw RPCError(.permissionDenied, objection)
    }

    /// Logs where a caller deletes keys, if it may. The prefix stays out of the log, because it can be a whole key.
    private func auditDeletion(of prefix: [UInt8], _ frame: NodeRequest) {
        let sharded = DatabaseTag.database(ofSlotPrefix: prefix)
        guard (sharded.map(RecordSpace.aclPrefix) ?? prefix).withUnsafeBytes(frame.caller.mayWrite(record:)) else {
            return
        }
        var keys = prefix.isEmpty ? "all keys" : "keys by prefix"
        if let database = sharded ?? RedisPartition(ofRecord: prefix)?.database {
            if prefix == RecordSpace.aclPrefix(of: database) { keys = "all keys" }
            keys += " in database \(database)"
        }
        loop.access.audit(.change, frame, "began to delete \(keys)")
    }

    /// Where the token points in the local replica, or nil if this node may not read that (S6).
    ///
    /// A cursor is valid only in the hash table that it came from, so a token from another table restarts the shard.
    func scanPlace(_ token: ScanToken, now: MonotonicTime) -> ScanPageBuilder.Place? {
        loop.withReplica(token.shard) { replica in
            guard let store = replica.records, let proof = replica.confirmPage(now: now) else { return nil }
            let isOwn = token.isOfTable(process: node.process, replicaID: replica.replicaID)
            let cursor = token.page?.cursor ?? .start
            var dependency = replica.dependencyOfEmptyPage(rule: .holdPage)
            dependency.include(proof)
            return .init(
                shard: token.shard,
                store: store,
                isPrimary: replica.role.isPrimary,
                isRestart: !isOwn && cursor != .start,
                dependency: dependency,
                cursor: isOwn ? cursor : .start
            )
        }
    }
}
