import CKeyValueProto
import KVCore
import KVDiskLog
import KVMembership
import KVSharding
import KVWire

/// Executes writes in their shard's stream, and holds each answer until the write is committed (rules S1 and S4 of
/// docs/replication.md).
///
/// The stream is the shard's replication log, and a write is committed once all replicas have it.
final class WriteService {
    private let loop: LoopContext
    private let router: RequestRouter

    // Copied from `loop`, because reaching them through it costs each request a retain and a release.
    private let frames: ResponseFrames
    private let responder: Responder
    private let settings: NodeSettings

    init(_ loop: LoopContext, router: RequestRouter) {
        (self.loop, self.router) = (loop, router)
        (frames, responder, settings) = (loop.frames, loop.responder, loop.settings)
    }

    /// Returns nil if the write was answered, held or forwarded. Otherwise the caller must answer with the refusal.
    func write(_ mutation: Mutation, at place: KeyPlace, of shard: Int, _ exchange: Exchange) -> Refusal? {
        let options = mutation.options
        var write = Write(
            call: exchange.request.pointee.owned(options.call),
            hasRequestID: options.hasRequestID,
            isDurable: settings.durability == .durable,
            isNamedHere: !options.hasID
        )
        if options.hasID { write.digest = RequestDigest(mutation, call: write.call) }
        var need: HeldAnswers.Need = write.isDurable ? .disks : .members
        let (context, start) = (StreamContext(now: exchange.now), exchange.output.count)
        // Identifies the local replica whose commit the answer waits for, or is nil if the answer can be sent at once.
        var holder: UInt64?
        let execution = loop.withStream(shard) { stream -> ShardStream.Execution in
            let isRaised = !write.isDurable && stream.durableWrites == .all
            if isRaised { (write.isDurable, need) = (true, .disks) }
            write.heldBytes =
                responder.heldBytes(of: shard, need)
                + (write.isNamedHere ? exchange.request.pointee.payload.count : 0)
            if write.isNamedHere {
                let began = max(stream.settings.wall(at: context.now).milliseconds, stream.calls.floor &+ 1)
                write.call = responder.nameCall(of: shard, need, began: began)
            }
            if write.isDurable { write.diskRefusal = diskRefusal(in: stream) }
            // If the disks refuse a write that is durable only because the shard's view (its configuration) demands it,
            // ask the caller to retry: a new view will soon allow the cluster's lower level (R18).
            if isRaised, write.diskRefusal != nil { write.diskRefusal = .notReady(shard: shard) }
            let reply = Reply(frames: frames, output: exchange.output, requestID: exchange.id)
            let execution = stream.execute(mutation, at: place, as: write, context, reply: reply)
            guard case .done(let version, let isRepeated) = execution else { return execution }
            guard write.isDurable || version > stream.acknowledged,
                stream.keeps(isRepeated ? .holdRetry : .holdWrite)
            else { return execution }
            holder = stream.generation
            stream.loops.waiting |= loop.loopBit
            if write.isDurable { stream.wantFlush(through: version) } else { stream.awaitCommit(of: version) }
            return execution
        }
        if case .refused = execution { exchange.output.truncate(to: start) }
        switch execution {
        case .refused(.wrongView) where options.view == View.Number.none || exchange.request.pointee.isRouted:
            return router.forward(exchange.request.pointee, of: shard, now: exchange.now)
        case .refused(.notReady) where exchange.request.pointee.isRouted:
            return router.forward(exchange.request.pointee, of: shard, now: exchange.now)
        case .refused(let refusal): return refusal
        case .done(let version, _):
            guard let holder else { return nil }
            responder.hold(
                exchange.request.pointee,
                key: mutation.key,
                from: start,
                in: exchange.output,
                of: shard,
                holder,
                until: version,
                need,
                named: write.isNamedHere ? write.call : .none,
                now: exchange.now
            )
            return nil
        }
    }

    /// Why the replicas' disks cannot accept a durable write now, or nil if they can.
    @inline(__always)
    private func diskRefusal(in stream: borrowing ShardStream) -> Refusal? {
        guard let log = loop.node.log, stream.replicaState?.withoutDisk.isEmpty ?? true else {
            return .noDisk(shard: stream.shard)
        }
        if log.records.state != .healthy || loop.node.disk.isStalled(log) {
            // Accept the write if this replica may leave the shard: the failed flush makes it leave, and the next
            // primary answers the retry (R17).
            if stream.replicaState?.mayLeave != true { return .diskFails }
        }
        // Apply backpressure when the disk falls behind. Otherwise the log's buffer would overflow.
        if case let unflushed = log.records.bufferedBytes, unflushed > 1 << 20,
            unflushed > loop.node.budget.maxUnflushedBytes
        {
            return .overloaded
        }
        return stream.replicaState?.withFailingDisk.isEmpty ?? true ? nil : .noDisk(shard: stream.shard)
    }
}
