import KVCore
import KVLog
import KVSecurity
import KVSharding
import KVStorage
import KVWire

/// What other servers ask. Only connections that have proved to be another server's get an answer.
extension NodeHandler {
    /// The work of a page, in nanoseconds by estimate: others wait for so long.
    private static let pageBudget = 500_000
    private static let maxPageBytes = 1 << 20

    func challenge(of connection: UInt64) -> [UInt8] {
        node.challenge + withUnsafeBytes(of: connection.littleEndian) { Array($0) }
    }

    func introduce(_ request: IntroduceRequest, connection: UInt64) throws(RPCError) -> IntroduceResponse {
        guard request.cluster == node.cluster.name else {
            throw RPCError(
                .permissionDenied,
                "\(node.name) belongs to another cluster, \(node.cluster.name): the address is wrong",
                reason: .stranger
            )
        }
        let claim = ClusterSecret.Claim(
            cluster: request.cluster,
            node: request.node,
            process: request.process,
            serverChallenge: challenge(of: connection),
            clientChallenge: request.challenge
        )
        guard node.secret.accepts(request.proof, of: claim, by: .client) else {
            throw RPCError(.unauthenticated, "the proof of membership is wrong: the nodes' cluster secrets differ")
        }
        peers.insert(connection)
        return IntroduceResponse(proof: node.secret.proof(of: claim, by: .server))
    }

    func heartbeat(_ request: HeartbeatRequest) -> HeartbeatResponse {
        guard let response = node.step(.heartbeat(request)).heartbeat else {
            preconditionFailure("a heartbeat is answered by its own step")
        }
        return response
    }

    /// R2: a replica stores only what is meant for the view that it knows.
    func store(_ request: StoreRequest, _ frame: RequestFrame, now: UInt64, _ output: OutputBuffer) {
        node.commit(request.committed)
        let lossCount = node.log?.records.lossCount ?? 0
        var response = StoreResponse()
        for index in request.entries.indices where !store(request.entries[index], now: now) {
            response.refused.append(index)
        }
        guard request.isDurable else { return writer.response(frame.requestID, response, to: output) }
        let address = address(of: frame)
        // With it the primary asks again, for the memory alone.
        let failure = RPCError(.failedPrecondition, "the disk of \(node.name) fails, or there is none")
        guard let log = node.log else { return address.send(failure) }
        // Whatever was there before is to be on the disk too.
        log.whenFlushed(lossCount: lossCount) { [response] isDurable in
            if isDurable { address.send(response) } else { address.send(failure) }
        }
    }

    /// - Returns: false = it is refused.
    private func store(_ entry: StoreRequest.Entry, now: UInt64) -> Bool {
        guard node.isShard(entry.shard), let store = node.table[entry.shard].store?.takeUnretainedValue() else {
            return false
        }
        guard let record = entry.record else { return entry.view == node.table.view(of: entry.shard) }
        return record.key.withUnsafeBytes { key in
            record.value.withUnsafeBytes { value in
                let hash = node.pool.hash(key)
                let stripe = store.stripe(hash)
                stripe.lock()
                defer { stripe.unlock() }
                let isMeant = entry.view == node.table.view(of: entry.shard) || node.ablations.contains(.oneView)
                guard isMeant, node.table[entry.shard].store?.toOpaque() == Unmanaged.passUnretained(store).toOpaque()
                else { return false }
                // R13: what the primary has taken, every replica takes.
                return node.merge(record, key, value, hash, stripe, ignoresLimit: true, appender, now: now)
            }
        }
    }

    /// R9: only a member that knows the joining replica, so that all later writes reach that directly.
    func copy(_ request: CopyRequest, now: UInt64) throws(RPCError) -> CopyResponse {
        try page(request.page, onlyPending: false, now: now)
    }

    /// R6.
    func gather(_ request: GatherRequest, now: UInt64) throws(RPCError) -> CopyResponse {
        let response = try page(request.page, onlyPending: true, now: now)
        if response.nextPageToken.isEmpty {
            node.step(.handedOver(shard: request.page.shard, view: request.page.view))
        }
        return response
    }

    private func page(_ page: CopyPage, onlyPending: Bool, now: UInt64) throws(RPCError) -> CopyResponse {
        guard node.isShard(page.shard) else { throw RPCError(.invalidArgument, "there is no shard \(page.shard)") }
        let generation = node.generation(of: page.shard)
        guard let store = try store(for: page, onlyPending: onlyPending) else { return CopyResponse(records: []) }
        let onlyPending = onlyPending && !page.isOfDisk
        if page.onlyDigests {
            var response = CopyResponse(records: [])
            response.digests = store.allDigests
            return response
        }
        let cursor = try cursor(page.pageToken, of: page.shard, generation: generation)
        let buckets = BucketSet(bits: page.buckets)
        var response = CopyResponse(records: [])
        let maxBytes = max(1, min(page.maxPageBytes, Self.maxPageBytes))
        let next: ScanCursor?
        if onlyPending {
            next = store.scanPending(from: cursor, maxBytes: maxBytes, budget: Self.pageBudget) {
                response.records.append(Record($0, now: now))
            }
        } else {
            next = store.scan(from: cursor, maxBytes: maxBytes, budget: Self.pageBudget) {
                let isLive = $0.kind == .live
                if isLive, $0.version.time < page.since || !page.buckets.isEmpty && !store.isLive($0, in: buckets) {
                    return false
                }
                response.records.append(Record($0, now: now))
                return true
            }
        }
        response.nextPageToken =
            next.map { PageToken(incarnation: node.process, store: generation, cursor: $0).bytes } ?? []
        response.droppedTime = store.droppedTime
        return response
    }

    /// - Returns: nil = nothing of the shard was on the disk.
    private func store(for page: CopyPage, onlyPending: Bool) throws(RPCError) -> ShardStore? {
        if page.isOfDisk {
            if let found = node.log?.found(page.shard) { return found }
            // "Nothing" would be a loss.
            if node.log?.isTaken(page.shard) == true { throw node.notReady(page.shard) }
            return nil
        }
        let word = node.table[page.shard]
        let isKnown = node.table.view(of: page.shard) >= page.view || node.ablations.contains(.copyView)
        guard let store = word.store?.takeUnretainedValue(), isKnown, onlyPending || word.isMember else {
            throw node.notReady(page.shard)
        }
        return store
    }

    /// Answered later, as a rule.
    func resolve(_ request: ResolveRequest, in frame: RequestFrame) {
        let address = address(of: frame)
        guard node.isShard(request.shard) else {
            return address.send(RPCError(.invalidArgument, "there is no shard \(request.shard)"))
        }
        // Its sender would take a value that is left out for an empty one.
        guard request.maxValueBytes > 0 else { return address.send(node.notReady(request.shard)) }
        let reader = Reader(
            deadline: withUnsafePointer(to: frame) { deadline(of: $0, now: node.surroundings.now) },
            client: presence(frame.connection),
            valueBytes: request.maxValueBytes
        )
        let question = Question(shard: request.shard, view: request.view, primary: node.name, key: request.key)
        node.wait(for: question, reader) { [node] answer in
            switch answer {
            case .success(let response): address.send(response.limited(toValueBytes: request.maxValueBytes))
            // Also for want of room: the other node has room for its readers, and asks again.
            case .failure: address.send(node.notReady(request.shard))
            }
        }
    }
}
