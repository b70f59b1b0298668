import KVCore
import KVMembership
import KVStorage
import KVWire
import Synchronization

/// GetShardContents.
extension NodeHandler {
    /// The estimated work of one step of an answer, in nanoseconds. Other requests wait that long.
    static let stepBudget = 4000

    /// - Returns: what writes the page; nil = the answer is in `output`, or comes later.
    func contents(_ frame: RequestFrame, now: MonotonicTime, _ output: OutputBuffer) throws(RPCError) -> ContentsAnswer?
    {
        let request = try GetShardContentsRequest(decoding: frame.payload)
        let shard = request.shard
        func refusal(_ refusal: Refusal) -> RPCError { refusal.error(method: .getShardContents, node: node) }
        guard node.isShard(shard) else {
            guard frame.isRouted else { throw refusal(.notHosted(shard: shard)) }
            throw RPCError(.invalidArgument, "there is no shard \(shard); the map has 1…\(node.shardCount)")
        }
        if request.copy != nil, access.verdict(on: .store, of: frame.connection) != .allowed {
            throw access.denial(ofStranger: frame.connection, "\(frame.method.name) with the field copy")
        }
        let (store, generation, view, isMember) = withStream(shard) {
            ($0.store, $0.generation, $0.view, $0.role.isMember)
        }
        if let copy = request.copy {
            // R9: only a member that knows the joining replica.
            guard isMember, view >= copy.view else {
                throw node.directory.notReady(shard)
            }
        } else if !mayShow(request, isRouted: frame.isRouted, now: now) {
            guard frame.isRouted else {
                throw store == nil ? refusal(.notHosted(shard: shard)) : node.directory.notReady(shard)
            }
            let answerBytes = min(request.maxPageBytes, ContentsAnswer.maxPageBytes)
            if let other = forward(frame, of: shard, answerBytes: answerBytes, now: now) {
                throw refusal(other)
            }
            return nil
        }
        guard let store else { throw node.directory.notReady(shard) }
        if request.snapshot, request.copy == nil {
            try answerFromSnapshot(request, frame, generation: generation, now: now, output)
            return nil
        }
        let cursor = try cursor(request.pageToken, of: shard, generation: generation)
        if request.copy?.part == .digests || request.copy?.part == .calls {
            answerWithoutRecords(request, frame, cursor: cursor, generation: generation, now: now, output)
            return nil
        }
        if request.maxPageBytes == 0 && store.statistics.liveBytes > settings.maxResponseBytes { throw tooLarge(shard) }
        let bare = RequestFrame(
            method: frame.method,
            requestID: frame.requestID,
            timeoutMilliseconds: frame.timeoutMilliseconds,
            payload: UnsafeRawBufferPointer(start: nil, count: 0),
            connection: frame.connection
        )
        return ContentsAnswer(self, request, bare, store: store, generation: generation, from: cursor)
    }

    /// S6: whether this replica answers a client's page itself.
    private func mayShow(_ request: GetShardContentsRequest, isRouted: Bool, now: MonotonicTime) -> Bool {
        guard table.hasLease(request.shard, now: now) else { return false }
        // A routed scan stays at the primary, whichever node gets the request for its next page.
        if isRouted && !withStream(request.shard, { $0.role.isPrimary }) { return false }
        // A witnessed Set may be done, and a scan must show all that was done before it began.
        return PageToken(request.pageToken) != nil
            || !table.gate(request.shard).pointee.hasWitnessed.load(ordering: .acquiring)
    }

    /// A page of a snapshot. Its token has the snapshot's id, and the number of pages so far. It is good once, because
    /// the snapshot forgets what it has handed out.
    private func answerFromSnapshot(
        _ request: GetShardContentsRequest,
        _ frame: RequestFrame,
        generation: UInt64,
        now: MonotonicTime,
        _ output: OutputBuffer
    ) throws(RPCError) {
        let token = try token(request.pageToken)
        let maxBytes = min(request.maxPageBytes == 0 ? .max : request.maxPageBytes, settings.maxResponseBytes / 2)
        var response = GetShardContentsResponse()
        let version = try withStream(request.shard) { stream -> Result<Version, RPCError> in
            guard stream.generation == generation else { return .failure(stale(request.shard)) }
            if token == nil, !stream.settings.hasRoomForSnapshots { return .failure(Overload.error) }
            let found = token == nil ? stream.beginSnapshot(now: now) : stream.snapshots.first { $0.id == token?.store }
            guard let snapshot = found else { return .failure(stale(request.shard)) }
            var next: PageToken {
                let cursor = ScanCursor(stripe: 0, position: snapshot.pageCount)
                return PageToken(incarnation: node.process, store: snapshot.id, cursor: cursor)
            }
            guard token == nil || request.pageToken == next.bytes else { return .failure(stale(request.shard)) }
            response.values = snapshot.nextPage(maxBytes: maxBytes, now: now)
            if snapshot.isComplete {
                stream.snapshots.removeAll { $0 === snapshot }
            } else {
                response.nextPageToken = next.bytes
            }
            return snapshot.hasOverflowed ? .failure(overflowed(request.shard)) : .success(snapshot.version)
        }.get()
        let start = output.count
        frames.response(frame.requestID, response, to: output)
        holdPage(frame, from: start, in: output, of: request.shard, generation, until: version, now: now)
    }

    private func overflowed(_ shard: Int) -> RPCError {
        RPCError(
            .failedPrecondition,
            "writes change shard \(shard) faster than its snapshot is read: begin again, over a faster link",
            reason: .stalePage
        )
    }

    /// The digests, or a part of the call table. The cursor of a part has its index and the number of parts.
    private func answerWithoutRecords(
        _ request: GetShardContentsRequest,
        _ frame: RequestFrame,
        cursor: ScanCursor,
        generation: UInt64,
        now: MonotonicTime,
        _ output: OutputBuffer
    ) {
        var response = GetShardContentsResponse()
        response.wallMilliseconds = node.environment.wall.milliseconds
        let last = withStream(request.shard) { stream in
            if request.copy?.part == .digests {
                response.digests = stream.store?.allDigests ?? []
                return stream.last
            }
            let count =
                cursor.position > 0
                ? Int(clamping: cursor.position)
                : stream.calls.partCount(partBytes: min(4 << 20, settings.maxResponseBytes / 4), in: stream.store)
            response.calls = stream.calls.part(Int(cursor.stripe), of: count, in: stream.store)
            if Int(cursor.stripe) + 1 < count {
                let next = ScanCursor(stripe: cursor.stripe &+ 1, position: UInt64(count))
                response.nextPageToken = PageToken(incarnation: node.process, store: generation, cursor: next).bytes
            }
            return stream.last
        }
        let start = output.count
        frames.response(frame.requestID, response, to: output)
        holdPage(frame, from: start, in: output, of: request.shard, generation, until: last, now: now)
    }

    /// S4: takes a page back from the end of `output`, unless its replica has committed `version`.
    func holdPage(
        _ frame: RequestFrame,
        from start: Int,
        in output: OutputBuffer,
        of shard: Int,
        _ generation: UInt64,
        until version: Version,
        now: MonotonicTime
    ) {
        let mayLeave = withStream(shard) {
            $0.generation == generation && (version <= $0.commit || !$0.keeps(.holdPage))
        }
        if mayLeave { return }
        guard node.budget.admits(shardBytes: held.pointee.bytes(of: shard, .commit) + output.count - start) else {
            node.budget.noteRefusal()
            output.truncate(to: start)
            return frames.error(frame.requestID, Overload.error, to: output)
        }
        hold(frame, from: start, in: output, of: shard, generation, until: version, .commit, now: now)
        look(at: shard)
    }

    func tooLarge(_ shard: Int) -> RPCError {
        RPCError(
            .resourceExhausted,
            "shard \(shard) is larger than a response can be "
                + "(\(settings.maxResponseBytes) bytes): ask for it in pages (max_page_bytes)",
            reason: .tooLarge
        )
    }

    /// Where a page begins.
    private func cursor(_ pageToken: [UInt8], of shard: Int, generation: UInt64) throws(RPCError) -> ScanCursor {
        guard let token = try token(pageToken) else { return .start }
        guard token.incarnation == node.process && token.store == generation else { throw stale(shard) }
        return token.cursor
    }

    /// Nil = the first page.
    private func token(_ bytes: [UInt8]) throws(RPCError) -> PageToken? {
        if bytes.isEmpty { return nil }
        guard let token = PageToken(bytes) else {
            throw RPCError(.invalidArgument, "invalid page token: use the one of the previous page")
        }
        return token
    }

    func stale(_ shard: Int) -> RPCError {
        RPCError(
            .failedPrecondition,
            "the page token is of an earlier copy of shard \(shard): begin again",
            reason: .stalePage
        )
    }
}
