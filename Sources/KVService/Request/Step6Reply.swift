import KVCore
import KVLog
import KVStorage
import KVWire

/// Answers a write: at once, or when the other replicas and the disks have its record (R3).
extension NodeHandler {
    /// The stripe is not locked any more.
    @inline(never)
    func answer(
        _ judgement: Judgement,
        _ mutation: UnsafePointer<MutationView>,
        of shard: Int,
        isAlone: Bool,
        _ request: UnsafePointer<RequestFrame>,
        now: UInt64,
        output: OutputBuffer
    ) {
        switch judgement {
        case .store: preconditionFailure("stored where the stripe is locked")
        case .overloaded:
            meter.fail(request.pointee.method, Overload.error.code)
            writer.error(request.pointee.requestID, Overload.error, to: output)
        case .overwritten(let pending):
            let response = MutationResponse(version: mutation.pointee.withVersion ? mutation.pointee.version : .none)
            if let pending { return refuse(mutation, for: pending, of: shard, response, request) }
            writer.response(request.pointee.requestID, response, to: output)
        case .superseded(let version, let pending):
            let response = MutationResponse(current: version)
            if let pending { return refuse(mutation, for: pending, of: shard, response, request) }
            writer.response(request.pointee.requestID, response, to: output)
        case .failed(let version):
            let response = MutationResponse(current: version, isConditionFailed: true)
            writer.response(request.pointee.requestID, response, to: output)
        case .isStored(let pending):
            let response = MutationResponse(version: mutation.pointee.withVersion ? mutation.pointee.version : .none)
            guard let record = pending else { return writer.response(request.pointee.requestID, response, to: output) }
            let ordinal = again(mutation, record)
            if isAlone, let ordinal { return node.finish(address(of: request.pointee), response, appender, ordinal) }
            let retrier = presence(request.pointee.connection)
            bring(record, mutation, of: shard, response, ordinal: ordinal, retrier: retrier, request, now: now)
        case .unclear:
            guard node.mayForward else { return address(of: request.pointee).send(Overload.error) }
            let write = forwarded(mutation, of: shard, request, now: now)
            node.resolve(write.request.key, of: shard, for: Reader(write)) { [node] result in
                switch result {
                case .failure(let error): write.address.send(error)
                // It may hold by now.
                case .success(let record) where write.request.condition.holds(for: record): node.forward(write)
                case .success(let record):
                    let version = record?.kind == .live ? record?.version ?? .none : .none
                    write.address.send(MutationResponse(current: version, isConditionFailed: true))
                }
            }
        }
    }

    /// A Delete found no record, and there is no memory for a tombstone. `droppedTime` stands for it (R11), as if it
    /// had come and gone. That there is no record is true if this node still is the primary.
    func answerWithoutTombstone(
        _ mutation: UnsafePointer<MutationView>,
        _ version: Version,
        of shard: Int,
        isAlone: Bool,
        _ request: UnsafePointer<RequestFrame>,
        now: UInt64,
        output: OutputBuffer
    ) {
        let response = MutationResponse(version: mutation.pointee.withVersion ? version : .none)
        if isAlone || now < node.table.readsUntil(shard) {
            return writer.response(request.pointee.requestID, response, to: output)
        }
        guard node.mayForward else { return address(of: request.pointee).send(Overload.error) }
        var write = forwarded(mutation, of: shard, request, now: now)
        write.request.version = version
        node.resolve(write.request.key, of: shard, for: Reader(write)) { [node, write] result in
            switch result {
            case .failure(let error): write.address.send(error)
            case .success(let record) where record?.kind == .live: node.forward(write)
            case .success: write.address.send(response)
            }
        }
    }

    /// R4: the writer may take a newer record for one that hid its own. So all replicas have to have it first, and
    /// for a durable write on their disks.
    private func refuse(
        _ mutation: UnsafePointer<MutationView>,
        for record: Record,
        of shard: Int,
        _ response: MutationResponse,
        _ request: UnsafePointer<RequestFrame>
    ) {
        let address = address(of: request.pointee)
        let ordinal = again(mutation, record)
        let broadcast = node.broadcast(record, of: shard, isDurable: ordinal != nil) { [node, appender] outcome in
            guard outcome == .committed else { return address.send(node.notReady(shard)) }
            guard let ordinal, let appender, let log = node.log else { return address.send(response) }
            log.whenDurable(appender, ordinal) { isDurable in
                if isDurable { address.send(response) } else { address.send(node.notReady(shard)) }
            }
        }
        if let broadcast { broadcasts.append(broadcast) }
    }

    /// A record is in place here, and is brought to the other replicas if there are any.
    @inline(never)
    func answer(
        _ stored: StoredWrite,
        _ mutation: UnsafePointer<MutationView>,
        _ request: UnsafePointer<RequestFrame>,
        now: UInt64,
        output: OutputBuffer
    ) {
        let response = MutationResponse(version: mutation.pointee.withVersion ? stored.version : .none)
        if stored.isAlone {
            guard let ordinal = stored.ordinal else {
                return writer.response(request.pointee.requestID, response, to: output)
            }
            if ordinal > 0 && !mutation.pointee.withVersion { return answerAfterFlush(request, ordinal: ordinal) }
            return node.finish(address(of: request.pointee), response, appender, ordinal)
        }
        let record = Record(
            key: Array(mutation.pointee.key),
            value: Array(mutation.pointee.value),
            version: stored.version,
            ttlMilliseconds: 0,
            expiresAt: stored.expiresAt,
            kind: mutation.pointee.kind,
            isCommitted: false
        )
        bring(record, mutation, of: stored.shard, response, ordinal: stored.ordinal, request, now: now)
    }

    /// A durable write relies on a record in place: that goes to the log once more, whose next flush covers it then.
    private func again(_ mutation: UnsafePointer<MutationView>, _ record: Record) -> UInt64? {
        guard isDurable(mutation), let appender else { return nil }
        return record.key.withUnsafeBytes { key in
            record.value.withUnsafeBytes { value in
                appender.append(
                    key: key,
                    value: value,
                    version: record.version,
                    expiresAt: node.onDisk(record.expiresAt),
                    kind: record.kind
                )
            }
        }
    }

    /// Why the disks can't give a write the level `logged` or `durable` now.
    @inline(never)
    func refusalByDisks(_ mutation: UnsafePointer<MutationView>, _ shard: Int) -> Refusal? {
        let isAlone = node.table.readsUntil(shard) == ShardTable.alone
        // The disk was well a moment ago. If it fails now, the flush tells.
        if isAlone && progress.pointee.flushGroup?.method == .set { return nil }
        let others = isAlone ? nil : node.publication(of: shard)
        guard let log = node.log, others?.withoutDisk.isEmpty ?? true else { return .noDisk(shard: shard) }
        guard isDurable(mutation) else { return nil }
        let state = log.records.state
        let isTaken = mutation.pointee.kind == .live ? state.takesLiveRecords : state.takesTombstones
        if !isTaken || node.isDiskStalled(log) { return .diskFails }
        return others?.withFailingDisk.isEmpty ?? true ? nil : .noDisk(shard: shard)
    }

    /// - Parameter retrier: the client, if its request is a retry. That may be much smaller than the record.
    private func bring(
        _ record: Record,
        _ mutation: UnsafePointer<MutationView>,
        of shard: Int,
        _ response: MutationResponse,
        ordinal: UInt64?,
        retrier: Presence? = nil,
        _ request: UnsafePointer<RequestFrame>,
        now: UInt64
    ) {
        let address = address(of: request.pointee)
        let deadline = deadline(of: request, now: now)
        let isDelete = mutation.pointee.kind == .deleted
        let (condition, withVersion) = (mutation.pointee.condition, mutation.pointee.withVersion)
        let durability = ordinal == nil ? mutation.pointee.durability : .durable
        let broadcast = node.broadcast(record, of: shard, isDurable: ordinal != nil) { [node, appender] outcome in
            switch outcome {
            case .committed:
                if let ordinal { return node.finish(address, response, appender, ordinal) }
                return address.send(response)
            case .committedInMemory: return address.send(.notDurable)
            case .moved: break
            }
            // R4: the next primary knows the record by its stamp, or has something newer.
            var request = SetRequest(
                key: record.key,
                value: record.value,
                version: record.version,
                expiresAt: record.expiresAt,
                condition: condition,
                withVersion: withVersion
            )
            request.durability = durability
            node.forward(
                ForwardedWrite(
                    shard: shard,
                    request: request,
                    isDelete: isDelete,
                    expiresAt: record.expiresAt,
                    began: now,
                    deadline: deadline,
                    address: address,
                    isInDoubt: true,
                    client: retrier,
                    booking: retrier == nil ? nil : node.bookForwarded(bytes: record.bytes)
                )
            )
        }
        if let broadcast { broadcasts.append(broadcast) }
    }

    // MARK: Writes for the primary

    @inline(never)
    func forward(
        _ mutation: UnsafePointer<MutationView>,
        of shard: Int,
        _ request: UnsafePointer<RequestFrame>,
        now: UInt64
    ) {
        guard node.mayForward else { return address(of: request.pointee).send(Overload.error) }
        node.forward(forwarded(mutation, of: shard, request, now: now))
    }

    private func forwarded(
        _ mutation: UnsafePointer<MutationView>,
        of shard: Int,
        _ request: UnsafePointer<RequestFrame>,
        now: UInt64
    ) -> ForwardedWrite {
        let expiresAt = TimeToLive.deadline(
            stamped: mutation.pointee.expiresAt,
            ttlMilliseconds: mutation.pointee.ttlMilliseconds,
            now: now
        )
        var forwarded = SetRequest(
            key: Array(mutation.pointee.key),
            value: Array(mutation.pointee.value),
            version: mutation.pointee.version,
            expiresAt: expiresAt,
            condition: mutation.pointee.condition,
            withVersion: mutation.pointee.withVersion
        )
        forwarded.durability = mutation.pointee.durability
        var author: ForwardedWrite.Author = mutation.pointee.view == View.Number.none ? .client : .clientWithView
        // With a version a retry does no harm.
        if forwarded.version.isNone {
            forwarded.version = stamper.stamp(now: now, above: .none, isConditional: !forwarded.condition.isNone)
            author = .thisNode
        }
        return ForwardedWrite(
            shard: shard,
            request: forwarded,
            isDelete: mutation.pointee.kind == .deleted,
            expiresAt: expiresAt,
            began: now - min(now, UInt64(mutation.pointee.inDoubtMilliseconds)),
            deadline: deadline(of: request, now: now),
            address: address(of: request.pointee),
            isInDoubt: mutation.pointee.inDoubtMilliseconds > 0,
            author: author,
            client: presence(request.pointee.connection),
            booking: node.bookForwarded(bytes: forwarded.maxEncodedBytes)
        )
    }

    func presence(_ connection: UInt64) -> Presence {
        if presences[connection] == nil { presences[connection] = Presence() }
        return presences[connection]!
    }

    /// How long a caller waits that did not say it, in milliseconds.
    private static let patienceMilliseconds: UInt64 = 3000

    func deadline(of request: UnsafePointer<RequestFrame>, now: UInt64) -> UInt64 {
        let timeout = UInt64(request.pointee.timeoutMilliseconds)
        return now + (timeout == 0 ? Self.patienceMilliseconds : min(timeout, node.times.longestCall))
    }
}

/// A write that is in its table.
struct StoredWrite {
    let shard: Int
    let version: Version
    let expiresAt: UInt64
    let isAlone: Bool
    /// Of the record in the log, where the answer waits for it.
    let ordinal: UInt64?
}
