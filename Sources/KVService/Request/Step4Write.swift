import KVCore
import KVLog
import KVStorage
import KVWire

/// Stores a Set or Delete under the lock of its key's stripe, if this node is the primary.
extension NodeHandler {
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
            forward(mutation, of: shard, request, now: now)
            return nil
        }
        if word.isFull && mutation.pointee.kind == .live {
            target.pointee.stripe.unlock()
            return .replicaFull(shard: shard)
        }
        let isDurable = isDurable(mutation)
        if isDurable || namesLogged(mutation), let refusal = refusalByDisks(mutation, shard) {
            target.pointee.stripe.unlock()
            return refusal
        }
        let isAlone = node.table.readsUntil(shard) == ShardTable.alone
        if !isAlone && !node.mayBroadcast {
            target.pointee.stripe.unlock()
            return .overloaded
        }
        if mutation.pointee.version.milliseconds >= Self.lastYear, !followsRecord(mutation, at: target) {
            target.pointee.stripe.unlock()
            return .lateVersion
        }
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
        var ordinal: UInt64 = 0
        if let appender { ordinal = append(mutation, version, expiresAt, to: appender) }
        target.pointee.stripe.unlock()
        if isAlone && !isDurable && !mutation.pointee.withVersion {
            writer.mutation(request.pointee.requestID, to: output)
        } else if isAlone && ordinal > 0 && !mutation.pointee.withVersion {
            answerAfterFlush(request, ordinal: ordinal)
        } else {
            let stored = StoredWrite(
                shard: shard,
                version: version,
                expiresAt: expiresAt,
                isAlone: isAlone,
                ordinal: isDurable ? ordinal : nil
            )
            answer(stored, mutation, request, now: now, output: output)
        }
        return nil
    }

    /// Whether its answer waits for the disks.
    @inline(__always)
    func isDurable(_ mutation: UnsafePointer<MutationView>) -> Bool {
        switch mutation.pointee.durability {
        case .ofServer: isDurableByDefault
        case .durable: true
        case .logged, .memory: false
        }
    }

    /// `==` would be a call into another module.
    @inline(__always)
    private func namesLogged(_ mutation: UnsafePointer<MutationView>) -> Bool {
        if case .logged = mutation.pointee.durability { true } else { false }
    }

    /// Versions of the last year that is allowed are given out one by one, so that each key can be written again.
    private static var lastYear: UInt64 { TimeToLive.latest - 365 * 86_400_000 }

    @inline(never)
    private func followsRecord(_ mutation: UnsafePointer<MutationView>, at target: UnsafePointer<Target>) -> Bool {
        let current = target.pointee.stripe.find(mutation.pointee.key, hash: target.pointee.hash)
        return mutation.pointee.version.time - 1 <= current?.version.time ?? droppedTime(at: target)
    }

    /// Merging tells all that has to be known of what is in place: the usual write.
    @inline(__always)
    private func isPlain(_ mutation: UnsafePointer<MutationView>, at target: UnsafePointer<Target>) -> Bool {
        mutation.pointee.condition.isNone && mutation.pointee.version.time > droppedTime(at: target) && !ignoresVersions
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
            // R4: only a tombstone stops an earlier attempt that is still under way.
            let needsRoom = mutation.pointee.kind != .deleted || mutation.pointee.inDoubtMilliseconds > 0
            if !needsRoom { raiseDroppedTime(at: target, to: min(version.time, now << 16)) }
            target.pointee.stripe.unlock()
            if needsRoom { return .memoryFull }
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
            ordinal: isDurable(mutation) ? ordinal : nil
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
            expiresAt: node.onDisk(expiresAt),
            kind: mutation.pointee.kind
        )
    }
}
