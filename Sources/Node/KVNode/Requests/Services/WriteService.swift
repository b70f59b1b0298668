import KVCluster
import KVServing
import KVCore
import KVDiskLog
import KVMembership
import KVSharding
import KVWire

/// Executes writes in their shard's stream, and holds each answer until the write is committed (rules S1 and S4 of
/// docs/replication.md).
///
/// The stream is the shard's replication log.
final class WriteService {
    private let loop: LoopContext
    private let router: RequestRouter

    // Copied from `loop`, because reaching them through it costs each request a retain and a release.
    private let frames: ResponseFrames
    private let responder: Responder
    private let settings: NodeSettings

    init(_ loop: LoopContext, router: RequestRouter) {
        self.loop = loop
        self.router = router
        frames = loop.frames
        responder = loop.responder
        settings = loop.settings
    }

    /// Returns nil if the write was answered, held or forwarded. Otherwise the caller must answer with the refusal.
    func write(_ mutation: Mutation, at place: KeyPlace, of shard: Int, _ exchange: Exchange) -> Refusal? {
        let options = mutation.options
        var write = Write(
            call: exchange.request.pointee.owned(options.call),
            hasRequestID: options.hasRequestID,
            hasAssignedID: !options.hasID
        )
        if options.hasID { write.digest = RequestDigest(mutation, call: write.call) }
        let context = ReplicaContext(now: exchange.now)
        let start = exchange.output.count
        var hold = Hold?.none
        var loggedBytes = 0
        let execution = loop.withReplica(shard) { replica -> ShardReplica.Execution in
            write.heldBytes =
                responder.heldBytes(of: shard, .write)
                + (write.hasAssignedID ? exchange.request.pointee.payload.count : 0)
            if write.hasAssignedID {
                write.call = responder.assignID(of: shard, .write, began: replica.newCallTime(now: context.now))
            }
            write.diskRefusal = diskRefusal(in: replica)
            let end = replica.appendedBytes
            let reply = Reply(frames: frames, output: exchange.output, requestID: exchange.id)
            let execution = replica.execute(mutation, at: place, as: write, context, reply: reply)
            guard case .done(let version, let isRepeated) = execution else {
                if case .refused(let refusal) = execution, refusal.dependsOnRecords {
                    hold = replica.hold(until: replica.lastChange, .read, for: loop.loopBit)
                }
                return execution
            }
            if replica.keeps(isRepeated ? .holdRetry : .holdWrite) {
                hold = replica.hold(until: version, .write, for: loop.loopBit)
            }
            loggedBytes = replica.appendedBytes - end
            return execution
        }
        if case .refused = execution { exchange.output.truncate(to: start) }
        switch execution {
        case .refused(.wrongView) where options.view == View.Number.none || exchange.request.pointee.isRouted:
            return router.forward(exchange.request.pointee, of: shard, now: exchange.now)
        case .refused(.notReady) where exchange.request.pointee.isRouted:
            return router.forward(exchange.request.pointee, of: shard, now: exchange.now)
        case .refused(let refusal):
            guard let hold else { return refusal }
            router.refuse(refusal, exchange)
            responder.hold(exchange.request.pointee, from: start, in: exchange.output, until: hold, now: exchange.now)
            return nil
        case .done:
            guard let hold else { return nil }
            responder.hold(
                exchange.request.pointee,
                key: mutation.key,
                from: start,
                in: exchange.output,
                until: hold,
                named: write.hasAssignedID ? write.call : .none,
                loggedBytes: loggedBytes,
                now: exchange.now
            )
            return nil
        }
    }

    /// Answers a Touch with slack like a read if it can (S6), and otherwise like any write.
    @inline(never)
    func touch(_ touch: TouchWrite, at place: KeyPlace, of shard: Int, _ exchange: Exchange) -> Refusal? {
        let mutation = Mutation.touch(touch)
        let request = exchange.request.pointee
        let start = exchange.output.count
        let options = mutation.options
        var attempt = Write(call: request.owned(options.call), hasAssignedID: !options.hasID)
        if options.hasID { attempt.digest = RequestDigest(mutation, call: attempt.call) }
        attempt.heldBytes = responder.heldBytes(of: shard, .read) + request.payload.count
        var hold: Hold?
        let isAnswered = loop.withReplica(shard) { replica in
            let reply = Reply(frames: frames, output: exchange.output, requestID: exchange.id)
            guard loop.table.hasLease(shard, now: exchange.now),
                let version = replica.read(
                    touch,
                    at: place,
                    as: attempt,
                    ReplicaContext(now: exchange.now),
                    reply: reply
                )
            else { return false }
            if replica.keeps(.holdRead) { hold = replica.hold(until: version, .read, for: loop.loopBit) }
            // An id lets this node retry the call at the next primary, if its replica is dropped during the hold.
            if hold != nil, attempt.hasAssignedID {
                attempt.call = responder.assignID(of: shard, .read, began: replica.newCallTime(now: exchange.now))
            }
            return true
        }
        guard isAnswered else { return write(mutation, at: place, of: shard, exchange) }
        guard let hold else { return nil }
        loop.look(at: shard)
        responder.hold(
            request,
            key: mutation.key,
            from: start,
            in: exchange.output,
            until: hold,
            named: attempt.hasAssignedID ? attempt.call : .none,
            now: exchange.now
        )
        return nil
    }

    /// Why the disks cannot take a write now, or nil if they can. One disk that lags refuses nothing.
    @inline(__always)
    private func diskRefusal(in replica: borrowing ShardReplica) -> Refusal? {
        if replica.isBlocked { return .diskFails(shard: replica.shard) }
        guard replica.isDurable else { return settings.durability == .durable ? notYetDurable(replica) : nil }
        // Apply backpressure when the commits fall behind. Otherwise the buffers of all logs would overflow.
        guard responder.loggedBytes > 1 << 20, responder.loggedBytes > loop.node.budget.maxUnflushedBytes / 2 else {
            return nil
        }
        return replica.commit < replica.last || loop.node.log?.records.isBusy == true ? .overloaded : nil
    }

    /// The refusal while the cluster's level is `durable`, but that of the shard's view is not.
    @inline(never)
    private func notYetDurable(_ replica: borrowing ShardReplica) -> Refusal {
        let haveDisks = loop.node.log != nil && replica.replicaState?.withoutDisk.isEmpty ?? true
        return haveDisks ? .notReady(shard: replica.shard) : .noDisk(shard: replica.shard)
    }
}
