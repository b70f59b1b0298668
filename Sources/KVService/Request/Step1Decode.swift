import KVCore
import KVStorage
import KVWire

/// Decodes a batch, checks each request, and finds its key's stripe.
extension NodeHandler {
    /// Decodes requests until the decoder is full, and returns how many: at least one.
    func stage(_ requests: UnsafeBufferPointer<RequestFrame>) -> Int {
        decoder.reset(firstPayloadBytes: requests[0].payload.count)
        let limit = min(requests.count, ServerConnection.batchLimit)
        for index in 0..<limit {
            stage(requests[index], at: index)
            if staged.kinds[index] == .refused && decoder.isFull && index > 0 { return index }
        }
        return limit
    }

    private func stage(_ request: RequestFrame, at index: Int) {
        switch request.method {
        case .get:
            guard decoder.get(request.payload, into: staged.gets + index) else {
                return staged.refuse(at: index, .malformed)
            }
            locate(staged.gets[index].key, .get, at: index)
        case .set:
            stage(isDecoded: decoder.set(request.payload, into: staged.mutations + index), at: index)
        case .delete:
            stage(isDecoded: decoder.delete(request.payload, into: staged.mutations + index), at: index)
        default:
            staged.kinds[index] = .cold
        }
    }

    @inline(__always)
    private func stage(isDecoded: Bool, at index: Int) {
        guard isDecoded else { return staged.refuse(at: index, .malformed) }
        let mutation = staged.mutations + index
        if mutation.pointee.value.count > node.limits.maxValueBytes {
            return staged.refuse(at: index, .longValue(bytes: mutation.pointee.value.count))
        }
        if mutation.pointee.ttlMilliseconds < 0 {
            return staged.refuse(at: index, .negativeTimeToLive(milliseconds: mutation.pointee.ttlMilliseconds))
        }
        // Nothing could follow the greatest ones.
        if mutation.pointee.version.milliseconds > TimeToLive.latest { return staged.refuse(at: index, .lateVersion) }
        locate(mutation.pointee.key, .mutation, at: index)
    }

    /// Checks the key and finds where it lives.
    @inline(__always)
    private func locate(_ key: UnsafeRawBufferPointer, _ kind: StagedBatch.Kind, at index: Int) {
        if key.isEmpty { return staged.refuse(at: index, .emptyKey) }
        if key.count > node.limits.maxKeyBytes { return staged.refuse(at: index, .longKey(bytes: key.count)) }
        let target = staged.targets + index
        if let refusal = locate(key, target) { return staged.refuse(at: index, refusal) }
        target.pointee.stripe.prefetch()
        staged.kinds[index] = kind
    }

    /// Finds a key's stripe.
    @inline(__always)
    func locate(_ key: UnsafeRawBufferPointer, _ target: UnsafeMutablePointer<Target>) -> Refusal? {
        let fingerprint = RoutingHash.fingerprint(key)
        let shard = Int(UInt32(truncatingIfNeeded: fingerprint) % UInt32(truncatingIfNeeded: node.shardCount)) + 1
        let word = node.table[shard]
        guard let store = word.store else { return .notHosted(shard: shard) }
        let hash = node.pool.hash(key)
        let stripe = store._withUnsafeGuaranteedRef { $0.stripe(hash) }
        target.initialize(
            to: Target(
                shard: shard,
                hash: hash,
                fingerprint: fingerprint,
                store: word.storeAddress,
                stripe: stripe
            )
        )
        return nil
    }
}
