import KVCore
import KVStorage
import KVWire

extension NodeHandler {
    /// The work of one step of an answer, in nanoseconds by estimate: others wait for so long.
    static let stepBudget = 4000

    /// Answers one page of a shard's records, or all of them.
    func contents(
        _ request: GetShardContentsRequest,
        _ requestID: UInt32,
        now: UInt64
    ) throws(RPCError) -> ContentsAnswer {
        let generation = node.isShard(request.shard) ? node.generation(of: request.shard) : 0
        let word = node.isShard(request.shard) ? node.table[request.shard] : .absent
        guard let store = word.store?.takeUnretainedValue() else {
            throw Refusal.notHosted(shard: request.shard).error(method: .getShardContents, node: node, now: now)
        }
        if !word.isMember {
            throw Refusal.notReady(shard: request.shard).error(method: .getShardContents, node: node, now: now)
        }
        let cursor = try cursor(request.pageToken, of: request.shard, generation: generation)
        if request.maxPageBytes == 0 && store.statistics.liveBytes > node.limits.maxPayloadBytes {
            throw tooLarge(request.shard)
        }
        return ContentsAnswer(self, request, requestID, generation: generation, from: cursor)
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
