import KVCore
import KVLog
import KVStorage
import KVWire

/// Stage 3 of the hot path: what a shard's state allows is decided under the lock of the stripe that the request works
/// on. A refusal is returned, not answered, because its words are made without the lock.
extension NodeHandler {
    func answer(
        _ get: UnsafePointer<GetView>,
        at target: UnsafeMutablePointer<Target>,
        _ request: UnsafePointer<RequestFrame>,
        now: UInt64,
        output: OutputBuffer
    ) -> Refusal? {
        let shard = target.pointee.shard
        target.pointee.stripe.lock()
        let word = node.table[shard]
        guard word.storeAddress == target.pointee.store else {
            target.pointee.stripe.unlock()
            return locate(get.pointee.key, target) ?? answer(get, at: target, request, now: now, output: output)
        }
        let readsUntil = node.table.readsUntil(shard)
        let record = target.pointee.stripe.find(get.pointee.key, hash: target.pointee.hash)
        // R5: with a lease it answers by itself, if nobody else can know better of the record.
        if now < readsUntil && (readsUntil == ShardTable.alone || isCommitted(record, now: now))
            || get.pointee.staleAllowed
        {
            respond(to: get, with: record, request.pointee.requestID, now: now, output: output)
            target.pointee.stripe.unlock()
            return nil
        }
        target.pointee.stripe.unlock()
        resolve(get, of: shard, request)
        return nil
    }

    @inline(__always)
    private func isCommitted(_ record: RecordView?, now: UInt64) -> Bool {
        guard let record else { return true }
        if record.isPending && !node.ablations.contains(.committed) { return false }
        switch record.kind {
        case .live: return !TimeToLive.isExpired(deadline: record.expiresAt, now: now)
        case .deleted: return true
        case .expired: return false
        }
    }

    func answer(
        _ mutation: UnsafePointer<MutationView>,
        at target: UnsafeMutablePointer<Target>,
        _ request: UnsafePointer<RequestFrame>,
        now: UInt64,
        output: OutputBuffer
    ) -> Refusal? {
        let shard = target.pointee.shard
        if mutation.pointee.inDoubtMilliseconds > 0 { noteRetry(at: target) }
        target.pointee.stripe.lock()
        let word = node.table[shard]
        guard word.storeAddress == target.pointee.store else {
            target.pointee.stripe.unlock()
            return locate(mutation.pointee.key, target)
                ?? answer(mutation, at: target, request, now: now, output: output)
        }
        let view = mutation.pointee.view
        guard word.isPrimary, view == View.Number.none || view == node.table.view(of: shard) else {
            target.pointee.stripe.unlock()
            if view != View.Number.none { return .wrongView(shard: shard) }
            carry(mutation, of: shard, request, now: now)
            return nil
        }
        if word.isFull && mutation.pointee.kind == .live {
            target.pointee.stripe.unlock()
            return .replicaFull(shard: shard)
        }
        let isDurable = mutation.pointee.isDurable || isAlwaysDurable
        if isDurable, let refusal = refusalOfDurable(mutation.pointee.kind, shard) {
            target.pointee.stripe.unlock()
            return refusal
        }
        let isAlone = node.table.readsUntil(shard) == ShardTable.alone
        guard isPlain(mutation, at: target) else {
            return answerAsJudged(mutation, at: target, isAlone: isAlone, request, now: now, output: output)
        }
        let version = mutation.pointee.version
        let expiresAt = TimeToLive.deadline(
            stamped: mutation.pointee.expiresAt,
            ttlMilliseconds: mutation.pointee.ttlMilliseconds,
            now: now
        )
        let outcome = merge(mutation, version, expiresAt, at: target, isAlone: isAlone, now: now)
        guard case .stored = outcome else {
            // Nothing has changed.
            return answerAsJudged(mutation, at: target, isAlone: isAlone, request, now: now, output: output)
        }
        if let appender { _ = append(mutation, version, expiresAt, to: appender) }
        target.pointee.stripe.unlock()
        if isAlone && !mutation.pointee.withVersion {
            writer.mutation(request.pointee.requestID, to: output)
        } else {
            let stored = StoredWrite(
                shard: shard,
                version: version,
                expiresAt: expiresAt,
                isAlone: isAlone,
                ordinal: nil
            )
            answer(stored, mutation, request, now: now, output: output)
        }
        return nil
    }

    /// Merging tells all that has to be known of what is in place: the usual write.
    @inline(__always)
    private func isPlain(_ mutation: UnsafePointer<MutationView>, at target: UnsafePointer<Target>) -> Bool {
        mutation.pointee.condition.isNone && !mutation.pointee.isDurable && !isAlwaysDurable
            && mutation.pointee.version.time > droppedTime(at: target) && !ignoresVersions
    }

    @inline(__always)
    private func merge(
        _ mutation: UnsafePointer<MutationView>,
        _ version: Version,
        _ expiresAt: UInt64,
        at target: UnsafePointer<Target>,
        isAlone: Bool,
        now: UInt64
    ) -> MergeOutcome {
        target.pointee.stripe.merge(
            key: mutation.pointee.key,
            hash: target.pointee.hash,
            fingerprint: target.pointee.fingerprint,
            value: mutation.pointee.value,
            version: version,
            expiresAt: expiresAt,
            kind: mutation.pointee.kind,
            isPending: !isAlone,
            ignoresLimit: false,
            now: now
        )
    }

    /// The stripe is locked.
    @inline(never)
    private func answerAsJudged(
        _ mutation: UnsafePointer<MutationView>,
        at target: UnsafeMutablePointer<Target>,
        isAlone: Bool,
        _ request: UnsafePointer<RequestFrame>,
        now: UInt64,
        output: OutputBuffer
    ) -> Refusal? {
        let shard = target.pointee.shard
        let judgement = judge(mutation, at: target, isAlone: isAlone, now: now)
        guard case .store(let version) = judgement else {
            target.pointee.stripe.unlock()
            answer(judgement, mutation, of: shard, isAlone: isAlone, request, now: now, output: output)
            return nil
        }
        let expiresAt = TimeToLive.deadline(
            stamped: mutation.pointee.expiresAt,
            ttlMilliseconds: mutation.pointee.ttlMilliseconds,
            now: now
        )
        if merge(mutation, version, expiresAt, at: target, isAlone: isAlone, now: now) == .outOfMemory {
            let isDelete = mutation.pointee.kind == .deleted
            if isDelete { raiseDroppedTime(at: target, to: min(version.time, now << 16)) }
            target.pointee.stripe.unlock()
            if !isDelete { return .memoryFull }
            answerWithoutTombstone(mutation, version, of: shard, isAlone: isAlone, request, now: now, output: output)
            return nil
        }
        let ordinal = appender.map { append(mutation, version, expiresAt, to: $0) } ?? 0
        target.pointee.stripe.unlock()
        let stored = StoredWrite(
            shard: shard,
            version: version,
            expiresAt: expiresAt,
            isAlone: isAlone,
            ordinal: mutation.pointee.isDurable || isAlwaysDurable ? ordinal : nil
        )
        answer(stored, mutation, request, now: now, output: output)
        return nil
    }

    private func append(
        _ mutation: UnsafePointer<MutationView>,
        _ version: Version,
        _ expiresAt: UInt64,
        to appender: LogAppender
    ) -> UInt64 {
        appender.append(
            key: mutation.pointee.key,
            value: mutation.pointee.value,
            version: version,
            expiresAt: expiresAt,
            kind: mutation.pointee.kind
        )
    }

    private func respond(
        to get: UnsafePointer<GetView>,
        with record: RecordView?,
        _ requestID: UInt32,
        now: UInt64,
        output: OutputBuffer
    ) {
        let isLive: Bool
        if let record {
            isLive = record.kind == .live && !TimeToLive.isExpired(deadline: record.expiresAt, now: now)
        } else {
            isLive = false
        }
        if !get.pointee.withMetadata && !get.pointee.metadataOnly {
            writer.get(requestID, value: isLive ? record?.value : nil, to: output)
            return
        }
        let kind = record?.kind ?? .live
        writer.get(
            requestID,
            value: isLive && !get.pointee.metadataOnly ? record?.value : nil,
            wasFound: isLive,
            version: record?.version ?? .none,
            expiresAt: record?.expiresAt ?? 0,
            kind: kind == .live && record != nil && !isLive ? .expired : kind,
            ttlMillisecondsRemaining: isLive
                ? TimeToLive.remainingMilliseconds(deadline: record?.expiresAt ?? 0, now: now) : 0,
            to: output
        )
    }
}
