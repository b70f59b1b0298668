import CKeyValueProto
import KVCore
import KVSecurity
import KVSharding
import KVStorage
import KVWire
import Synchronization

/// Turns the frames of a batch into commands, and loads what they will need: a lookup is two dependent cache misses,
/// and those of a whole batch overlap.
extension NodeHandler {
    /// Decodes requests into `commands` until the decoder is full, and returns how many: at least one.
    func decode(_ requests: UnsafeBufferPointer<RequestFrame>) -> Int {
        decoder.reset(firstPayloadBytes: requests[0].payload.count)
        var count = 0
        while count < min(requests.count, ServerConnection.batchLimit) {
            (commands + count).initialize(to: command(requests[count]))
            if case .refused = commands[count], decoder.isFull, count > 0 { break }
            count += 1
            // The permissions of the next requests depend on this one.
            if requests[count - 1].method == .authenticate { break }
        }
        // In a batch of one there is nothing to do meanwhile.
        if count > 1 { prefetch(count) }
        return count
    }

    @inline(__always)
    private func command(_ request: RequestFrame) -> Command {
        // Without an access list, all but the members' methods are open to everybody.
        let isChecked = needsTokens || request.method.isForMembers
        let verdict = isChecked ? access.verdict(on: request.method, of: request.connection) : .allowed
        if verdict == .denied { return .denied }
        let mutation: Mutation?
        switch request.method {
        case .get:
            guard let get = decoder.get(request.payload) else { return .refused(.malformed) }
            let key = get.pointee.key.view
            if verdict == .limited, !access.allows(key, to: .read, on: request.connection) { return .denied }
            return locate(key) { .get(get, $0) }
        case .set, .replicateSet, .passOn:
            guard let set = decoder.set(request.payload) else { return .refused(.malformed) }
            if request.method != .set, !set.pointee.isReplicable { return .refused(.invalid(.notReplicable)) }
            mutation = .set(set)
        case .delete: mutation = decoder.delete(request.payload).map { .delete($0) }
        case .increment: mutation = decoder.increment(request.payload).map { .increment($0) }
        case .touch: mutation = decoder.touch(request.payload).map { .touch($0) }
        case .lock: mutation = decoder.lock(request.payload).map { .lock($0, .unqueued) }
        case .transact:
            mutation = decoder.transact(request.payload).map { .transact($0) }
            if mutation == nil, decoder.isFull { return .refused(.invalid(.longTransaction)) }
        case .store: return decoder.store(request.payload).map { .store($0) } ?? .refused(.malformed)
        case .run: return .run
        default: return .cold
        }
        guard let mutation else { return .refused(.malformed) }
        if verdict == .limited, !mutation.allKeys(satisfy: { access.allows($0, to: .write, on: request.connection) }) {
            return .denied
        }
        // A witness has accepted a Set that it passes on, perhaps under other limits, and its client may be done.
        let limits = request.method == .passOn ? Limits(maxKeyBytes: .max, maxValueBytes: .max) : settings.limits
        return command(mutation, within: limits)
    }

    private func command(_ mutation: Mutation, within limits: Limits) -> Command {
        let rules = RequestRules(limits: limits, storedKeyBytes: settings.storedLimits.maxKeyBytes, routing: routing)
        do throws(Refusal) {
            try mutation.options.checkID()
            try mutation.check(rules)
        } catch { return .refused(error) }
        return locate(mutation.key) { .write(mutation, $0) }
    }

    /// Checks a key, and finds where it lives.
    @inline(__always)
    func locate(_ key: UnsafeRawBufferPointer, _ command: (Target) -> Command) -> Command {
        if key.isEmpty { return .refused(.emptyKey) }
        if key.count > settings.storedLimits.maxKeyBytes { return .refused(.longKey(bytes: key.count)) }
        let place = KeyPlace(key, pool)
        let shard = routing.shard(of: key, fingerprint: place.fingerprint)
        guard let store = table.store(shard) else { return .elsewhere(key: key, shard: shard) }
        let stripe = store._withUnsafeGuaranteedRef { $0.stripe(place.hash) }
        stripe.prefetch()
        return command(Target(shard: shard, place: place, store: UInt(bitPattern: store.toOpaque()), stripe: stripe))
    }

    private func prefetch(_ count: Int) {
        for index in 0..<count {
            guard let target = commands[index].target else { continue }
            target.stripe.lock()
            target.stripe.prefetchSlot(target.place.hash)
            if case .get = commands[index] {} else { target.stripe.prefetchHeader(target.place.hash) }
            target.stripe.unlock()
            guard case .write(let mutation, _) = commands[index] else { continue }
            table.prefetchCall(.slot, of: mutation.options.call.client, in: target.shard)
        }
        for index in 0..<count {
            guard let target = commands[index].target else { continue }
            target.stripe.lock()
            target.stripe.prefetchRecord(target.place.hash)
            target.stripe.unlock()
            guard case .write(let mutation, _) = commands[index] else { continue }
            table.prefetchCall(.outcomes, of: mutation.options.call.client, in: target.shard)
            target.stripe.prefetchDigest(target.place.fingerprint)
        }
    }
}
