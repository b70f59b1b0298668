import CKeyValueProto
import KVCore
import KVMembership
import KVStorage
import KVWire

/// A replica's side of the stream: it applies the primary's Stores, and hands its tail to a new primary.
extension NodeHandler {
    /// S2.
    func receive(_ store: UnsafePointer<Kv__StoreRequest>, _ exchange: Exchange) -> Refusal? {
        let runs = store.pointee.runs.view
        guard checkAndPrefetch(runs) else { return .malformed }
        if store.pointee.n_views > 0, let request = try? StoreRequest(decoding: exchange.request.pointee.payload) {
            node.take(views: request.views)
        }
        let (shift, context) = (ClockShift(theirs: store.pointee.now_ms, ours: exchange.now), context(exchange.now))
        let wantsFlush = store.pointee.flush != 0
        var response = StoreResponse(positions: Swift.exchange(&spareBytes, with: []))
        var flushes: [ShardFlush] = []
        Run.forEach(in: runs) { run, entries in
            let position = withStream(Int(run.shard)) { stream in
                let position = stream.receive(run, entries, shift: shift, context)
                if wantsFlush { flushes.append(stream.beginFlush()) }
                return position
            }
            response.positions.append(bytesOf: position)
        }
        guard !wantsFlush else {
            answerAfterFlush(flushes, response.positions, address(of: exchange.request.pointee))
            return nil
        }
        frames.response(exchange.id, response, to: exchange.output)
        response.positions.removeAll(keepingCapacity: true)
        spareBytes = response.positions
        return nil
    }

    @inline(never)
    private func answerAfterFlush(_ flushes: [ShardFlush], _ positions: [UInt8], _ address: ReplyAddress) {
        node.flush(flushes) { [node] in
            var response = StoreResponse(positions: [])
            for (index, flush) in flushes.enumerated() {
                var position = positions.withUnsafeBytes {
                    $0.loadUnaligned(fromByteOffset: index * MemoryLayout<StreamPosition>.size, as: StreamPosition.self)
                }
                node.withStream(flush.shard) { stream in
                    if stream.generation == flush.generation { position.disk = stream.disk } else { position.view = 0 }
                }
                response.positions.append(bytesOf: position)
            }
            address.send(response)
        }
    }

    /// Whether the runs are well formed. Begins to load the records that they will replace, and their calls.
    private func checkAndPrefetch(_ runs: UnsafeRawBufferPointer) -> Bool {
        var (isValid, count) = (true, 0)
        let capacity = Self.prefetchedCount
        typealias Found = (stripe: Stripe, hash: UInt64, shard: Int, client: UInt64)
        return withUnsafeTemporaryAllocation(of: Found.self, capacity: capacity) { found in
            func prefetchRecords() {
                for index in 0..<count {
                    found[index].stripe.lock()
                    found[index].stripe.prefetchRecord(found[index].hash)
                    found[index].stripe.unlock()
                    table.prefetchCall(.outcomes, of: found[index].client, in: found[index].shard)
                }
                count = 0
            }
            let isWhole = Run.forEach(in: runs) { run, entries in
                guard run.shard >= 1, run.shard <= table.shardCount else { return isValid = false }
                let store = runs.count > 4 * StreamEntry.headerBytes ? table.store(Int(run.shard)) : nil
                // With many shards, most runs have one entry.
                var client =
                    entries.count < StreamEntry.headerBytes
                    ? 0 : StreamEntry(start: entries.baseAddress!).header.call.client
                let isWhole = StreamEntry.check(entries) { record in
                    if record.key.count > Limits.largestPayloadBytes { isValid = false }
                    let hash = pool.hash(record.key)
                    guard let stripe = store?._withUnsafeGuaranteedRef({ $0.stripe(hash) }) else { return }
                    stripe.lock()
                    stripe.prefetchSlot(hash)
                    stripe.prefetchHeader(hash)
                    stripe.unlock()
                    table.prefetchCall(.slot, of: client, in: Int(run.shard))
                    found.initializeElement(
                        at: count,
                        to: (stripe, hash, Int(run.shard), Swift.exchange(&client, with: 0))
                    )
                    count += 1
                    if count == capacity { prefetchRecords() }
                }
                if !isWhole { isValid = false }
            }
            prefetchRecords()
            return isWhole && isValid
        }
    }

    private static var prefetchedCount: Int { 32 }

    /// S7: it takes on the new primary's view first, so no earlier primary adds to the tail afterwards.
    func gather(_ request: GatherRequest, now: MonotonicTime) throws(RPCError) -> GatherResponse {
        try node.check(shard: request.shard)
        node.take(views: request.views)
        let entries = withStream(request.shard) { stream -> [UInt8]? in
            guard stream.view == request.view else { return nil }
            let found = stream.entries(
                from: stream.position(after: request.after),
                maxBytes: stream.settings.messageBytes
            )
            return found.map { Array($0.bytes) } ?? []
        }
        guard let entries else { throw node.directory.notReady(request.shard) }
        if entries.isEmpty { node.step(.handedOver(shard: request.shard, view: request.view)) }
        return GatherResponse(entries: entries, now: now.milliseconds)
    }
}
