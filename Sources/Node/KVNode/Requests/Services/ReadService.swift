import KVServing
import KVCore
import KVMembership
import KVStorage
import KVWire
import Synchronization

/// Answers Get on any in-sync replica that has a read lease (rule S6 of docs/replication.md). A record is revealed only
/// once it is committed.
final class ReadService {
    private let loop: LoopContext
    private let router: RequestRouter

    // Copied from `loop`, because reaching them through it costs each request a retain and a release.
    private let frames: ResponseFrames
    private let responder: Responder

    init(_ loop: LoopContext, router: RequestRouter) {
        self.loop = loop
        self.router = router
        frames = loop.frames
        responder = loop.responder
    }

    /// Answers a Get. The fast path locks only the key's stripe, a part of the shard's hash table. It applies if the
    /// caller allows a stale read. It also applies if the replica has a lease, and the record is committed and not
    /// expired.
    func read(_ get: GetRequest.Borrowed, at target: Target, _ exchange: Exchange) -> Refusal? {
        let gate = loop.table.gate(target.shard)
        target.stripe.lock()
        let isClear =
            gate.pointee.store.load(ordering: .sequentiallyConsistent) == target.store
            && loop.table.hasLease(target.shard, now: exchange.now)
        let record = target.stripe.find(get.key, hash: target.place.hash)
        let readable = gate.pointee.readable.load(ordering: .acquiring)
        let isSettled =
            record.map { $0.version.rawValue <= readable && !$0.isExpired(at: exchange.now) } ?? (readable > 0)
        guard isClear && isSettled || get.staleAllowed else {
            target.stripe.unlock()
            return readUnsettled(get, at: target, exchange)
        }
        respond(to: get, with: record, exchange)
        target.stripe.unlock()
        return nil
    }

    private enum Reading {
        /// The answer is in the output, and may have to be held.
        case answered(Hold?)
        /// Only the primary can answer. `valueBytes`, the size of the local value, estimates the response's size.
        case forPrimary(valueBytes: Int)
        case refused(Refusal)
    }

    /// The slow path takes the shard's lock, and may hold the answer or forward the request.
    @inline(never)
    private func readUnsettled(_ get: GetRequest.Borrowed, at target: Target, _ exchange: Exchange) -> Refusal? {
        let start = exchange.output.count
        switch loop.withReplica(target.shard, { read(get, target.place, in: &$0, exchange) }) {
        case .refused(let refusal): return refusal
        case .answered(nil): return nil
        case .answered(let hold?):
            loop.look(at: target.shard)
            responder.hold(
                exchange.request.pointee,
                key: get.key,
                from: start,
                in: exchange.output,
                until: hold,
                now: exchange.now
            )
            return nil
        case .forPrimary(let valueBytes):
            guard get.view == View.Number.none else { return .wrongView(shard: target.shard) }
            let answerBytes = get.metadataOnly ? 0 : valueBytes
            return router.forward(
                exchange.request.pointee,
                of: target.shard,
                answerBytes: answerBytes,
                now: exchange.now
            )
        }
    }

    private func read(
        _ get: GetRequest.Borrowed,
        _ place: KeyPlace,
        in replica: inout ShardReplica,
        _ exchange: Exchange
    ) -> Reading {
        guard let stripe = replica.store?.stripe(place.hash) else { return .refused(.notHosted(shard: replica.shard)) }
        let key = get.key
        let now = exchange.now
        let hasLease = loop.table.hasLease(replica.shard, now: now)
        let isExpired = replica.value(of: key, place, now: now).isExpired && replica.keeps(.primaryExpires)
        var needed = Version.none
        if replica.role.isPrimary, isExpired || !hasLease && replica.keeps(.emptyEntry) {
            guard replica.mayAppend else { return .refused(replica.refusalToAppend) }
            // Append an entry: a tombstone if the value has expired, and otherwise an empty one. Its commit proves that
            // this replica is still the primary.
            if isExpired {
                replica.expire([Array(key)], ReplicaContext(now: now))
            } else {
                replica.append(ReplicaContext(now: now))
            }
            needed = replica.last
        }
        stripe.lock()
        defer { stripe.unlock() }
        let record = stripe.find(key, hash: place.hash)
        guard replica.role.isPrimary || hasLease && !isExpired else {
            return .forPrimary(valueBytes: record?.value.count ?? 0)
        }
        needed = max(needed, record?.version ?? .none)
        let hold = replica.keeps(.holdRead) ? replica.hold(until: needed, .read, for: loop.loopBit) : nil
        let heldBytes = responder.heldBytes(of: replica.shard, .read) + (record?.value.count ?? 0)
        guard hold == nil || loop.node.budget.admits(shardBytes: heldBytes) else { return .refused(.overloaded) }
        respond(to: get, with: record, exchange)
        return .answered(hold)
    }

    @inline(__always)
    private func respond(to get: GetRequest.Borrowed, with record: RecordView?, _ exchange: Exchange) {
        guard let record, record.kind == .live, !record.isExpired(at: exchange.now) else {
            return frames.get(exchange.id, value: nil, wasFound: false, to: exchange.output)
        }
        let withMetadata = get.withMetadata || get.metadataOnly
        frames.get(
            exchange.id,
            value: get.metadataOnly ? nil : record.value,
            wasFound: true,
            ttlMillisecondsRemaining: withMetadata
                ? TimeToLive.remainingMilliseconds(deadline: record.expiresAt, now: exchange.now.milliseconds) : 0,
            version: withMetadata ? record.version : .none,
            to: exchange.output
        )
    }
}
