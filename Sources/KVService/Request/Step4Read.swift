import KVCore
import KVStorage
import KVWire
import Synchronization

/// Answers a Get under the lock of its key's stripe, or asks the primary (R5).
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
        let valueBytes = record?.value.count ?? 0
        target.pointee.stripe.unlock()
        return resolve(get, of: shard, valueBytes: valueBytes, request)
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

    // MARK: Reads that others have a part in

    @inline(never)
    private func resolve(
        _ get: UnsafePointer<GetView>,
        of shard: Int,
        valueBytes: Int,
        _ request: UnsafePointer<RequestFrame>
    ) -> Refusal? {
        let (withMetadata, metadataOnly) = (get.pointee.withMetadata, get.pointee.metadataOnly)
        let reader = Reader(
            deadline: deadline(of: request, now: node.surroundings.now),
            client: presence(request.pointee.connection),
            valueBytes: metadataOnly ? nil : valueBytes
        )
        guard node.mayAwait(valueBytes: reader.valueBytes) else { return .overloaded }
        progress.pointee.lateBytes += reader.valueBytes ?? 0
        let address = address(of: request.pointee)
        node.resolve(Array(get.pointee.key), of: shard, for: reader) { result in
            switch result {
            case .failure(let error): address.send(error)
            case .success(let record):
                address.send(GetResponse(record, withMetadata: withMetadata, metadataOnly: metadataOnly))
            }
        }
        return nil
    }
}

extension GetResponse {
    init(_ record: Record?, withMetadata: Bool, metadataOnly: Bool) {
        let isLive = record?.kind == .live
        self.init(value: isLive && !metadataOnly ? record?.value ?? [] : [], wasFound: isLive)
        guard withMetadata || metadataOnly, let record else { return }
        ttlMillisecondsRemaining = isLive ? record.ttlMilliseconds : 0
        version = record.version
        expiresAt = record.expiresAt
        kind = record.kind
    }
}
