import CKeyValueProto
import KVCore
import KVDiskLog
import KVMembership
import KVWire

/// Has a write executed by its shard's stream, and holds the answer until that is committed (S1, S4).
extension NodeHandler {
    func write(_ mutation: Mutation, at place: KeyPlace, of shard: Int, _ exchange: Exchange) -> Refusal? {
        let options = mutation.options
        var write = Write(
            call: options.call,
            hasRequestID: options.hasRequestID,
            isDurable: settings.isDurable(options.durability),
            isWitnessed: exchange.request.pointee.method == .passOn,
            isNamedHere: !options.hasID
        )
        if options.hasID, !write.isWitnessed { write.digest = RequestDigest(mutation, call: write.call) }
        var need: HeldAnswers.Need = write.isDurable ? .disks : .members
        let (context, start) = (context(exchange.now), exchange.output.count)
        // The generation of the replica that has to hold the answer; nil = it leaves at once.
        var holder: UInt64?
        let execution = withStream(shard) { stream -> ShardStream.Execution in
            let isRaised = !write.isDurable && stream.raises(options.durability)
            if isRaised { (write.isDurable, need) = (true, .disks) }
            write.heldBytes =
                held.pointee.bytes(of: shard, need) + (write.isNamedHere ? exchange.request.pointee.payload.count : 0)
            if write.isNamedHere {
                let began = max(stream.settings.wall(at: context.now).milliseconds, stream.calls.floor &+ 1)
                write.call = held.pointee.nameCall(of: shard, need, began: began)
            }
            write.diskRefusal = diskRefusal(options.durability, isDurable: write.isDurable, in: stream)
            // The next view lets the write have its own level.
            if isRaised, write.diskRefusal != nil { write.diskRefusal = .notReady(shard: shard) }
            let reply = Reply(frames: frames, output: exchange.output, requestID: exchange.id)
            let execution = stream.execute(mutation, at: place, as: write, context, reply: reply)
            guard case .done(let version, let isRepeated) = execution else { return execution }
            guard write.isDurable || version > stream.acknowledged,
                stream.keeps(isRepeated ? .holdRetry : .holdWrite)
            else { return execution }
            holder = stream.generation
            stream.loops.waiting |= loopBit
            if write.isDurable { stream.wantFlush(through: version) } else { stream.awaitCommit(of: version) }
            return execution
        }
        if case .refused = execution { exchange.output.truncate(to: start) }
        switch execution {
        case .refused(.wrongView) where options.view == View.Number.none || exchange.request.pointee.isRouted:
            return forward(exchange.request.pointee, of: shard, now: exchange.now)
        case .refused(.notReady) where exchange.request.pointee.isRouted:
            return forward(exchange.request.pointee, of: shard, now: exchange.now)
        case .refused(let refusal): return refusal
        case .done(let version, _):
            guard let holder else { return nil }
            hold(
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

    /// S10: the primary executes a replicated Set, and each other replica witnesses it. Both answer at once.
    @inline(never)
    func replicate(_ set: UnsafePointer<Kv__SetRequest>, at target: Target, _ exchange: Exchange) -> Refusal? {
        let (options, hash) = (Mutation.set(set).options, target.place.hash)
        let write = Write(call: options.call, digest: RequestDigest(.set(set), call: options.call))
        let context = context(exchange.now)
        let (level, isDurable) = (options.durability, settings.isDurable(options.durability))
        let isTaken = withStream(target.shard) { stream in
            guard !isDurable, !stream.raises(level), diskRefusal(level, isDurable: false, in: stream) == nil,
                !stream.awaitsSeveralKeys
            else { return false }
            guard stream.role.isPrimary else {
                return stream.witness(set, hash: hash, as: write, level: level, view: options.view, context)
            }
            guard options.view == stream.view, !stream.awaitsWrite(of: set.pointee.key.view, hash: hash),
                case .done(let version, let isRepeated) = stream.execute(
                    .set(set),
                    at: target.place,
                    as: write,
                    context
                )
            else { return false }
            return !isRepeated || version <= stream.acknowledged
        }
        let response = ReplicateSetResponse(isTaken: isTaken, isDurable: isDurable && level == .ofServer)
        frames.response(exchange.id, response, to: exchange.output)
        return nil
    }

    // MARK: Disks

    /// Why the disks cannot give a write the level `logged` or `durable` now.
    @inline(__always)
    private func diskRefusal(_ level: DurabilityLevel, isDurable: Bool, in stream: borrowing ShardStream) -> Refusal? {
        if case .logged = level {} else if !isDurable { return nil }
        guard let log = node.log, stream.publication?.withoutDisk.isEmpty ?? true else {
            return .noDisk(shard: stream.shard)
        }
        guard isDurable else { return nil }
        if log.records.state != .healthy || node.isDiskStalled(log) {
            // R17: the write fails on this disk, the replica leaves, and the next primary answers.
            if stream.publication?.mayLeave != true { return .diskFails }
        }
        // Clients slow down to the disks' pace. Otherwise the log would drop records.
        if case let unflushed = log.records.bufferedBytes, unflushed > 1 << 20,
            unflushed > node.budget.maxUnflushedBytes
        {
            return .overloaded
        }
        return stream.publication?.withFailingDisk.isEmpty ?? true ? nil : .noDisk(shard: stream.shard)
    }
}
