import KVCluster
import KVServing
import KVCore
import KVMembership
import KVStorage
import KVWire

/// A replica's side of the replication stream: it applies the entries that primaries send in Store requests (rule S2 of
/// docs/replication.md).
///
/// An entry is one write. A Store has a run, a batch of entries, for each of its shards.
final class ReplicationReceiver {
    /// How many records are prefetched together.
    private static var prefetchedCount: Int { 32 }

    private let loop: LoopContext
    private let node: Node
    private let flushes: FlushWatch?
    /// The buffer of the last response, which the next one reuses to avoid an allocation.
    @exclusivity(unchecked) private var spareBytes: [UInt8] = []

    // Copied from `loop`, because reaching them through it costs each request a retain and a release.
    private let frames: ResponseFrames
    private let pool: MemoryPool

    init(_ loop: LoopContext, flushes: FlushWatch?) {
        self.loop = loop
        node = loop.node
        self.flushes = flushes
        frames = loop.frames
        pool = loop.pool
    }

    /// Applies a Store, and answers with each shard's newest applied and flushed versions.
    func receive(_ store: AppendEntriesRequest.Borrowed, _ exchange: Exchange) -> Refusal? {
        let batches = store.batches
        guard checkAndPrefetch(batches) else { return .malformed }
        if !store.views.isEmpty { node.membership.take(views: store.views.map { $0.copied() }) }
        let shift = ClockShift(theirs: store.now, ours: exchange.now)
        let context = ReplicaContext(now: exchange.now)
        var response = AppendEntriesResponse(positions: Swift.exchange(&spareBytes, with: []))
        var flush: UInt64 = 0
        EntryBatch.forEach(in: batches) { batch, entries in
            let position = loop.withReplica(Int(batch.shard)) { replica in
                guard replica.receive(batch, entries, shift: shift, context) else { return FollowerPosition() }
                if replica.needsFlush { flush = max(flush, flushes?.follow(&replica) ?? 0) }
                return FollowerPosition(view: batch.view, last: replica.last, flushed: replica.flushed)
            }
            response.positions.append(bytesOf: position)
        }
        if flush > 0, flushes?.delay(response, until: flush, exchange) == true { return nil }
        frames.response(exchange.id, response, to: exchange.output)
        response.positions.removeAll(keepingCapacity: true)
        spareBytes = response.positions
        return nil
    }

    /// Returns whether the Store's runs of entries are well formed. Also prefetches the records and the slots of the
    /// call table (the results kept for retries) that they will change.
    private func checkAndPrefetch(_ batches: UnsafeRawBufferPointer) -> Bool {
        var isValid = true
        var count = 0
        let capacity = Self.prefetchedCount
        typealias Found = (stripe: Stripe, hash: UInt64, shard: Int, client: UInt64)
        return withUnsafeTemporaryAllocation(of: Found.self, capacity: capacity) { found in
            func prefetchRecords() {
                for index in 0..<count {
                    found[index].stripe.lock()
                    found[index].stripe.prefetchRecord(found[index].hash)
                    found[index].stripe.unlock()
                    loop.table.prefetchCall(.outcomes, of: found[index].client, in: found[index].shard)
                }
                count = 0
            }
            let isWhole = EntryBatch.forEach(in: batches) { batch, entries in
                guard batch.shard >= 1, batch.shard <= loop.table.shardCount else {
                    isValid = false
                    return
                }
                let store = batches.count > 4 * ReplicationEntry.headerBytes ? loop.table.store(Int(batch.shard)) : nil
                // Prefetch only for the first entry's client: with many shards, most runs have just one entry.
                var client =
                    entries.count < ReplicationEntry.headerBytes
                    ? 0 : ReplicationEntry(start: entries.baseAddress!).header.call.client
                let isWhole = ReplicationEntry.check(entries) { record in
                    if record.key.count > Limits.largestPayloadBytes { isValid = false }
                    let hash = pool.hash(record.key)
                    guard let stripe = store?._withUnsafeGuaranteedRef({ $0.stripe(hash) }) else { return }
                    stripe.lock()
                    stripe.prefetchSlot(hash)
                    stripe.prefetchHeader(hash)
                    stripe.unlock()
                    loop.table.prefetchCall(.slot, of: client, in: Int(batch.shard))
                    found.initializeElement(
                        at: count,
                        to: (stripe, hash, Int(batch.shard), Swift.exchange(&client, with: 0))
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
}
