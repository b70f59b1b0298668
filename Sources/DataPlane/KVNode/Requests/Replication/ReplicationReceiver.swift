import KVCore
import KVMembership
import KVMetadata
import KVReplica
import KVServerProtocol
import KVStorage
import KVWire

/// A replica's side of the replication log: it applies the entries that primaries send in AppendEntries requests (rule
/// S2 of docs/internals/replication.md).
///
/// An entry is one write. An AppendEntries request has a batch of entries for each of its shards.
final class ReplicationReceiver {

    private let loop: LoopContext
    private let node: Node
    private let flushes: FlushTracker?
    /// The buffer of the last response, which the next one reuses to avoid an allocation.
    private var spareBytes: [UInt8] = []

    init(_ loop: LoopContext, flushes: FlushTracker?) {
        self.loop = loop
        node = loop.node
        self.flushes = flushes
    }

    /// Applies an AppendEntries request, and answers with each shard's newest applied and flushed versions.
    func receive(_ request: AppendEntriesRequest.Borrowed, _ active: ActiveRequest) -> Refusal? {
        let batches = request.batches
        guard loop.table.checkAndPrefetch(batches) else { return .malformed }
        if !request.views.isEmpty { node.membership.take(views: request.views.map { $0.copied() }) }
        let shift = DeadlineConverter(theirs: request.now, ours: active.now)
        var response = AppendEntriesResponse(positions: Swift.exchange(&spareBytes, with: []))
        var flush: UInt64 = 0
        EntryBatch.forEach(in: batches) { batch, entries in
            let position = loop.withReplica(Int(batch.shard)) { replica in
                guard replica.receive(batch, entries, shift: shift, now: active.now) else {
                    let wait = replica.leaseWaitEnd.milliseconds(since: active.now)
                    response.waitMilliseconds = max(response.waitMilliseconds, Int(wait))
                    return FollowerPosition()
                }
                if replica.needsFlush { flush = max(flush, flushes?.follow(&replica) ?? 0) }
                return FollowerPosition(view: batch.view, last: replica.last, flushed: replica.flushed)
            }
            response.positions.append(bytesOf: position)
        }
        if flush > 0, flushes?.delay(response, until: flush, active) == true { return nil }
        loop.responder.send(response, active)
        response.positions.removeAll(keepingCapacity: true)
        spareBytes = response.positions
        return nil
    }

}
