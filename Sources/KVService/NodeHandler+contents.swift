import KVCore
import KVStorage
import KVWire

extension NodeHandler {
    /// The work of one step of an answer, or of a page, in nanoseconds by estimate: others wait for so long.
    static let stepBudget = 15_000
    private static let maxPageBytes = 4 << 20

    /// Answers one page of a shard's records, or all of them.
    func contents(
        _ request: GetShardContentsRequest,
        _ requestID: UInt32,
        now: UInt64,
        _ output: OutputBuffer
    ) throws(RPCError) -> (any LongAnswer)? {
        let generation = node.isShard(request.shard) ? node.generation(of: request.shard) : 0
        let word = node.isShard(request.shard) ? node.table[request.shard] : .absent
        guard let store = word.store?.takeUnretainedValue() else {
            throw Refusal.notHosted(shard: request.shard).error(method: .getShardContents, node: node, now: now)
        }
        if !word.isMember {
            throw Refusal.notReady(shard: request.shard).error(method: .getShardContents, node: node, now: now)
        }
        let cursor = try cursor(request.pageToken, of: request.shard, generation: generation)
        if request.maxPageBytes == 0 {
            if store.statistics.liveBytes > node.limits.maxPayloadBytes { throw tooLarge(request.shard) }
            return WholeShardAnswer(self, request, requestID, generation: generation, from: cursor)
        }

        func write(maxBytes: Int) -> Bool {
            var page = ContentsPage(to: output, maxPayloadBytes: node.limits.maxPayloadBytes)
            let next = scan(store, from: cursor, maxBytes: maxBytes, request, now: now, into: &page)
            if page.isTooLarge {
                page.discard()
                return false
            }
            let token = next.map { PageToken(incarnation: node.process, store: generation, cursor: $0) }
            page.finish(requestID, nextPageToken: token?.bytes ?? [], load: writer.takeLoad())
            return true
        }

        // A page ends with the record that fills it: where that is a very large one, it gets a page of its own.
        if write(maxBytes: min(request.maxPageBytes, Self.maxPageBytes)) || write(maxBytes: 1) { return nil }
        throw RPCError(.internal, "a record of shard \(request.shard) is larger than a response can be")
    }

    /// Appends what one step may look at, and returns where to go on.
    func scan(
        _ store: ShardStore,
        from cursor: ScanCursor,
        maxBytes: Int,
        _ request: GetShardContentsRequest,
        now: UInt64,
        into page: inout ContentsPage
    ) -> ScanCursor? {
        store.scan(
            from: cursor,
            maxBytes: maxBytes,
            budget: Self.stepBudget,
            withTombstones: request.withTombstones,
            now: now
        ) {
            page.append(
                key: $0.key,
                value: $0.value,
                version: $0.version,
                expiresAt: $0.expiresAt,
                kind: $0.kind,
                now: now
            )
        }
    }

    func tooLarge(_ shard: Int) -> RPCError {
        RPCError(
            .resourceExhausted,
            "shard \(shard) is larger than a response can be "
                + "(\(node.limits.maxPayloadBytes) bytes): ask for it in pages (max_page_bytes)",
            reason: .tooLarge
        )
    }

    /// Where a page begins.
    func cursor(_ pageToken: [UInt8], of shard: Int, generation: UInt64) throws(RPCError) -> ScanCursor {
        if pageToken.isEmpty { return .start }
        guard let token = PageToken(pageToken) else {
            throw RPCError(.invalidArgument, "invalid page token: use the one of the previous page")
        }
        guard token.incarnation == node.process && token.store == generation else { throw stale(shard) }
        return token.cursor
    }

    func stale(_ shard: Int) -> RPCError {
        RPCError(
            .failedPrecondition,
            "the page token is of an earlier copy of shard \(shard): begin again",
            reason: .stalePage
        )
    }
}
