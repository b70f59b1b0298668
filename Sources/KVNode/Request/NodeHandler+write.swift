import CKeyValueProto
import KVCore
import KVDiskLog
import KVMembership
import KVWire

/// Has a write executed by its shard's stream, and holds the answer until that is committed (S1, S4).
extension NodeHandler {
    /// The fields that all writes have.
    private struct Options {
        var view: UInt64
        var call: CallID
        var durability: DurabilityLevel
    }

    var rules: RequestRules {
        RequestRules(limits: settings.limits, storedKeyBytes: settings.storedLimits.maxKeyBytes, routing: routing)
    }

    /// The usual Set reads nothing, so it goes from the request's bytes straight into the table.
    func set(_ set: UnsafePointer<Kv__SetRequest>, at target: Target, _ exchange: Exchange) -> Refusal? {
        let method = exchange.request.pointee.method
        guard set.pointee.condition == nil,
            set.pointee.with_version | set.pointee.with_old_value | set.pointee.keep_ttl == 0
        else { return method == .set ? write(SetRequest(set.pointee), exchange) : .invalid(.notReplicable) }
        let plain = PlainSet(
            key: set.pointee.key.view,
            value: set.pointee.value.view,
            place: target.place,
            ttlMilliseconds: set.pointee.ttl_ms
        )
        let options = Options(
            view: set.pointee.view,
            call: CallID(set.pointee.call),
            durability: DurabilityLevel(set.pointee.durability)
        )
        if method == .replicateSet { return replicate(plain, options, of: target.shard, exchange) }
        return execute(options, of: target.shard, exchange) { stream, write, context in
            stream.execute(plain, as: write, context) { frames.response(exchange.id, encoded: $0, to: exchange.output) }
        }
    }

    /// Decodes and executes a write of any method.
    @inline(never)
    func write(_ exchange: Exchange) -> Refusal? {
        let frame = exchange.request.pointee
        guard let request = try? frame.method.writeRequest?.init(decoding: frame.payload) else { return .malformed }
        if frame.method == .lock, let lock = request as? LockRequest { return enqueue(lock, exchange) }
        return write(request, exchange)
    }

    @inline(never)
    func write(_ request: some WriteRequest, _ exchange: Exchange) -> Refusal? {
        write(request, running: request, exchange)
    }

    func write(_ request: some WriteRequest, running operation: some KeyOperation, _ exchange: Exchange) -> Refusal? {
        do throws(Refusal) { try request.check(rules) } catch { return error }
        let shard = rules.shard(of: request.key)
        guard table.store(shard) != nil else { return .notHosted(shard: shard) }
        let options = Options(view: request.view, call: request.call, durability: request.durability)
        return execute(options, of: shard, exchange) { stream, write, context in
            stream.execute(operation, as: write, context) {
                frames.response(exchange.id, encoded: $0, to: exchange.output)
            }
        }
    }

    @inline(__always)
    private func execute(
        _ options: Options,
        of shard: Int,
        _ exchange: Exchange,
        _ body: (inout ShardStream, Write, StreamContext) -> ShardStream.Execution
    ) -> Refusal? {
        var write = Write(
            call: options.call,
            isDurable: settings.isDurable(options.durability),
            isWitnessed: exchange.request.pointee.method == .passOn,
            isNamedHere: options.call.isNone
        )
        var need: HeldAnswers.Need = write.isDurable ? .disks : .members
        let (context, start) = (context(exchange.now), exchange.output.count)
        // The generation of the replica that has to hold the answer; nil = it leaves at once.
        var holder: UInt64?
        let execution = withStream(shard) { stream -> ShardStream.Execution in
            let isRaised = !write.isDurable && stream.raises(options.durability)
            if isRaised { (write.isDurable, need) = (true, .disks) }
            guard held.pointee.bytes(of: shard, need) < stream.settings.shareBytes else { return .refused(.overloaded) }
            if write.isNamedHere {
                let began = max(stream.settings.wall(at: context.now).milliseconds, stream.calls.floor &+ 1)
                write.call = held.pointee.nameCall(of: shard, need, began: began)
            }
            write.diskRefusal = diskRefusal(options.durability, isDurable: write.isDurable, in: stream)
            // The next view lets the write have its own level.
            if isRaised, write.diskRefusal != nil { write.diskRefusal = .notReady(shard: shard) }
            let execution = body(&stream, write, context)
            guard case .done(let version, let isRepeated) = execution else { return execution }
            guard write.isDurable || version > stream.acknowledged,
                stream.keeps(isRepeated ? .holdRetry : .holdWrite)
            else { return execution }
            holder = stream.generation
            stream.loops.waiting |= loopBit
            if write.isDurable { stream.wantFlush(through: version) } else { stream.awaitCommit(of: version) }
            return execution
        }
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
    private func replicate(_ set: PlainSet, _ options: Options, of shard: Int, _ exchange: Exchange) -> Refusal? {
        guard !options.call.isNone else { return .invalid(.notReplicable) }
        let (write, context) = (Write(call: options.call), context(exchange.now))
        let (level, isDurable) = (options.durability, settings.isDurable(options.durability))
        let isTaken = withStream(shard) { stream in
            guard !isDurable, !stream.raises(level), diskRefusal(level, isDurable: false, in: stream) == nil,
                !stream.awaitsSeveralKeys
            else { return false }
            guard stream.role.isPrimary else {
                return stream.witness(set, as: write, level: level, view: options.view, context)
            }
            guard options.view == stream.view, !stream.awaitsWrite(before: set),
                case .done(let version, let isRepeated) = stream.execute(set, as: write, context)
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
        return stream.publication?.withFailingDisk.isEmpty ?? true ? nil : .noDisk(shard: stream.shard)
    }
}
