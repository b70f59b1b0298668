import CKeyValueProto
import KVCore
import KVMembership
import KVStorage
import KVWire
import Synchronization

/// Answers Get on any in-sync replica that has a read lease (rule S6 of docs/replication.md). A record is revealed only
/// once it is committed, which means that all replicas have it.
final class ReadService {
    private let loop: LoopContext
    private let router: RequestRouter

    // Copied from `loop`, because reaching them through it costs each request a retain and a release.
    private let frames: ResponseFrames
    private let responder: Responder

    init(_ loop: LoopContext, router: RequestRouter) {
        (self.loop, self.router) = (loop, router)
        (frames, responder) = (loop.frames, loop.responder)
    }

    /// Answers a Get. The fast path locks only the key's stripe, a part of the shard's hash table. It applies if the
    /// caller allows a stale read. It also applies if the replica has a lease, and the record is committed and not
    /// expired.
    func read(_ get: UnsafePointer<Kv__GetRequest>, at target: Target, _ exchange: Exchange) -> Refusal? {
        let gate = loop.table.gate(target.shard)
        target.stripe.lock()
        let isClear =
            gate.pointee.store.load(ordering: .sequentiallyConsistent) == target.store
            && loop.table.hasLease(target.shard, now: exchange.now)
        let record = target.stripe.find(get.pointee.key.view, hash: target.place.hash)
        let isSettled =
            record.map {
                $0.version.rawValue <= gate.pointee.commit.load(ordering: .acquiring) && !$0.isExpired(at: exchange.now)
            } ?? true
        guard isClear && isSettled || get.pointee.stale_allowed != 0 else {
            target.stripe.unlock()
            return readUnsettled(get, at: target, exchange)
        }
        respond(to: get, with: record, exchange)
        target.stripe.unlock()
        return nil
    }

    private enum Reading {
        /// The answer is in the output, and must be held until the version, if any, is committed.
        case answered(Version?, generation: UInt64)
        /// Only the primary can answer. `valueBytes`, the size of the local value, estimates the response's size.
        case forPrimary(valueBytes: Int)
        case refused(Refusal)
    }

    /// The slow path takes the shard's lock, and may hold the answer or forward the request.
    @inline(never)
    private func readUnsettled(_ get: UnsafePointer<Kv__GetRequest>, at target: Target, _ exchange: Exchange)
        -> Refusal?
    {
        let start = exchange.output.count
        switch loop.withStream(target.shard, { read(get, target.place, in: &$0, exchange) }) {
        case .refused(let refusal): return refusal
        case .answered(nil, _): return nil
        case .answered(let version?, let generation):
            loop.look(at: target.shard)
            responder.hold(
                exchange.request.pointee,
                key: get.pointee.key.view,
                from: start,
                in: exchange.output,
                of: target.shard,
                generation,
                until: version,
                .commit,
                now: exchange.now
            )
            return nil
        case .forPrimary(let valueBytes):
            guard get.pointee.view == View.Number.none else { return .wrongView(shard: target.shard) }
            let answerBytes = get.pointee.metadata_only != 0 ? 0 : valueBytes
            return router.forward(
                exchange.request.pointee,
                of: target.shard,
                answerBytes: answerBytes,
                now: exchange.now
            )
        }
    }

    private func read(
        _ get: UnsafePointer<Kv__GetRequest>,
        _ place: KeyPlace,
        in stream: inout ShardStream,
        _ exchange: Exchange
    ) -> Reading {
        guard let stripe = stream.store?.stripe(place.hash) else { return .refused(.notHosted(shard: stream.shard)) }
        let (key, now) = (get.pointee.key.view, exchange.now)
        let hasLease = loop.table.hasLease(stream.shard, now: now)
        let isExpired = stream.value(of: key, place, now: now).isExpired && stream.keeps(.primaryExpires)
        var needed = Version.none
        if stream.role.isPrimary, isExpired || !hasLease && stream.keeps(.emptyEntry) {
            guard stream.hasRoom else { return .refused(.overloaded) }
            // Append an entry: a tombstone if the value has expired, and otherwise an empty one. Its commit proves that
            // this replica is still the primary.
            if isExpired {
                stream.expire([Array(key)], StreamContext(now: now))
            } else {
                stream.append(StreamContext(now: now))
            }
            needed = stream.last
        }
        stripe.lock()
        defer { stripe.unlock() }
        let record = stripe.find(key, hash: place.hash)
        guard stream.role.isPrimary || hasLease && !isExpired else {
            return .forPrimary(valueBytes: record?.value.count ?? 0)
        }
        needed = max(needed, record?.version ?? .none)
        let mustWait = needed > stream.commit && stream.keeps(.holdRead)
        let heldBytes = responder.heldBytes(of: stream.shard, .commit) + (record?.value.count ?? 0)
        guard !mustWait || loop.node.budget.admits(shardBytes: heldBytes) else { return .refused(.overloaded) }
        respond(to: get, with: record, exchange)
        guard mustWait else { return .answered(nil, generation: 0) }
        stream.loops.waiting |= loop.loopBit
        return .answered(needed, generation: stream.generation)
    }

    @inline(__always)
    private func respond(to get: UnsafePointer<Kv__GetRequest>, with record: RecordView?, _ exchange: Exchange) {
        guard let record, record.kind == .live, !record.isExpired(at: exchange.now) else {
            return frames.get(exchange.id, value: nil, wasFound: false, to: exchange.output)
        }
        let withMetadata = get.pointee.with_metadata != 0 || get.pointee.metadata_only != 0
        frames.get(
            exchange.id,
            value: get.pointee.metadata_only != 0 ? nil : record.value,
            wasFound: true,
            ttlMillisecondsRemaining: withMetadata
                ? TimeToLive.remainingMilliseconds(deadline: record.expiresAt, now: exchange.now.milliseconds) : 0,
            version: withMetadata ? record.version : .none,
            to: exchange.output
        )
    }
}

extension RecordView {
    /// Whether the record has a deadline that has passed.
    @inline(__always)
    func isExpired(at now: MonotonicTime) -> Bool { TimeToLive.isExpired(deadline: expiresAt, now: now.milliseconds) }
}
