import CKeyValueProto
import KVCore
import KVDiskLog
import KVWire

/// Has a Set or a Delete executed by its shard's stream, and holds the answer until that is committed (S1, S4).
extension NodeHandler {
    /// What a write asks for beside its effect.
    private struct Options {
        var view: UInt64
        var durability: DurabilityLevel
        var withVersion = false
    }

    func set(_ set: UnsafePointer<Kv__SetRequest>, at target: Target, _ exchange: Exchange) -> Refusal? {
        var write = Write(
            record: StreamEntry.Record(key: set.pointee.key.view, value: set.pointee.value.view, kind: .live),
            place: target.place,
            ttlMilliseconds: set.pointee.ttl_ms,
            call: CallID(set.pointee.call),
            ifVersion: Version(set.pointee.condition),
            ifAbsent: set.pointee.condition?.pointee.test_case == KV__CONDITION__TEST_ABSENT,
            isWitnessed: exchange.request.pointee.method == .passOn
        )
        let options = Options(
            view: set.pointee.view,
            durability: DurabilityLevel(set.pointee.durability),
            withVersion: set.pointee.with_version != 0
        )
        if exchange.request.pointee.method == .replicateSet {
            return replicate(write, options, of: target.shard, exchange)
        }
        return execute(&write, options, of: target.shard, exchange)
    }

    func delete(_ delete: UnsafePointer<Kv__DeleteRequest>, at target: Target, _ exchange: Exchange) -> Refusal? {
        var write = Write(
            record: StreamEntry.Record(key: delete.pointee.key.view),
            place: target.place,
            call: CallID(delete.pointee.call),
            ifVersion: Version(delete.pointee.condition)
        )
        let options = Options(view: delete.pointee.view, durability: DurabilityLevel(delete.pointee.durability))
        return execute(&write, options, of: target.shard, exchange)
    }

    private func execute(_ write: inout Write, _ options: Options, of shard: Int, _ exchange: Exchange) -> Refusal? {
        write.isDurable = isDurable(options.durability)
        let need: HeldAnswers.Need = write.isDurable ? .disks : .members
        let (isNamedHere, context) = (write.call.isNone, context(exchange.now))
        // The generation of the replica that has to hold the answer; nil = it leaves at once.
        var holder: UInt64?
        let execution = withStream(shard) { stream -> ShardStream.Execution in
            guard held.pointee.bytes(of: shard, need) < stream.settings.shareBytes else { return .refused(.overloaded) }
            if isNamedHere {
                write.isNamedHere = true
                let began = max(stream.settings.wall(at: context.now).milliseconds, stream.calls.floor &+ 1)
                write.call = held.pointee.nameCall(of: shard, need, began: began)
            }
            let execution = stream.execute(write, diskRefusal: diskRefusal(write, options, in: stream), context)
            guard case .done(let result, let isRepeated) = execution else { return execution }
            guard write.isDurable || result.version > stream.acknowledged,
                stream.keeps(isRepeated ? .holdRetry : .holdWrite)
            else { return execution }
            holder = stream.generation
            stream.loops.waiting |= loopBit
            if write.isDurable { stream.wantFlush(through: result.version) }
            return execution
        }
        switch execution {
        case .refused(.wrongView) where options.view == View.Number.none || exchange.request.pointee.isRouted:
            return forward(exchange.request.pointee, of: shard, now: exchange.now)
        case .refused(.notReady) where exchange.request.pointee.isRouted:
            return forward(exchange.request.pointee, of: shard, now: exchange.now)
        case .refused(let refusal): return refusal
        case .done(let result, _):
            let (output, start) = (exchange.output, exchange.output.count)
            let version = result.isConditionFailed ? result.current : options.withVersion ? result.version : .none
            frames.mutation(exchange.id, isConditionFailed: result.isConditionFailed, version: version, to: output)
            guard let holder else { return nil }
            let named = isNamedHere ? write.call : .none
            hold(
                exchange.request.pointee,
                from: start,
                in: output,
                of: shard,
                holder,
                until: result.version,
                need,
                named: named,
                now: exchange.now
            )
            return nil
        }
    }

    /// S10: the primary executes a replicated Set, and each other replica witnesses it. Both answer at once.
    @inline(never)
    private func replicate(_ write: Write, _ options: Options, of shard: Int, _ exchange: Exchange) -> Refusal? {
        guard !write.call.isNone, !write.ifAbsent, write.ifVersion.isNone, !options.withVersion else {
            return .notReplicable
        }
        let context = context(exchange.now)
        let isTaken = withStream(shard) { stream in
            guard !isDurable(options.durability), diskRefusal(write, options, in: stream) == nil else { return false }
            guard stream.role.isPrimary else { return stream.witness(write, view: options.view, context) }
            guard options.view == stream.view, case .done(let result, let isRepeated) = stream.execute(write, context)
            else { return false }
            return !isRepeated || result.version <= stream.acknowledged
        }
        frames.response(exchange.id, ReplicateSetResponse(isTaken: isTaken), to: exchange.output)
        return nil
    }

    // MARK: Disks

    /// Whether an answer waits for the disks.
    @inline(__always)
    private func isDurable(_ level: DurabilityLevel) -> Bool {
        switch level {
        case .ofServer: isDurableByDefault
        case .durable: true
        case .logged, .memory: false
        }
    }

    /// Why the disks cannot give a write the level `logged` or `durable` now.
    @inline(__always)
    private func diskRefusal(_ write: Write, _ options: Options, in stream: borrowing ShardStream) -> Refusal? {
        if case .logged = options.durability {} else if !write.isDurable { return nil }
        guard let log = node.log, stream.publication?.withoutDisk.isEmpty ?? true else {
            return .noDisk(shard: stream.shard)
        }
        guard write.isDurable else { return nil }
        let state = log.records.state
        if !(write.record.kind == .live ? state.takesLiveRecords : state.takesTombstones) || node.isDiskStalled(log) {
            return .diskFails
        }
        return stream.publication?.withFailingDisk.isEmpty ?? true ? nil : .noDisk(shard: stream.shard)
    }
}

extension Version {
    /// The version that a condition names, or `.none`.
    fileprivate init(_ condition: UnsafeMutablePointer<Kv__Condition>?) {
        self.init(
            rawValue: condition?.pointee.test_case == KV__CONDITION__TEST_VERSION ? condition!.pointee.version : 0
        )
    }
}
