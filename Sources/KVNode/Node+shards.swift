import KVCore
import KVMembership
import KVSharding
import KVStorage
import KVWire
import Synchronization

/// The node's replicas begin, change and end. Only the coordinator decides that; requests go on meanwhile.
extension Node {
    /// For threads without a handler: runs `body` under the shard's lock.
    func withStream<Result>(_ shard: Int, _ body: (inout ShardStream) -> Result) -> Result {
        let (result, loops) = table.withStream(shard, body)
        if loops != 0 { inboxes.tell(loops, of: shard) }
        return result
    }

    /// For threads without a handler.
    var context: StreamContext { StreamContext(now: environment.now) }

    /// Counts the node's replicas of a shard, so that a position in an old replica is not used in a new one.
    func generation(of shard: Int) -> UInt64 { withStream(shard) { $0.generation } }

    /// Begins to have a replica of a shard: with the copy that the node has kept, or else empty.
    func host(_ shard: Int) {
        let copy = kept[shard]
        let store = copy?.store ?? ShardStore(pool: pool, shardCount: shardCount, bucketCount: bucketCount)
        let old = replace(shard, with: store, from: copy)
        precondition(old == nil, "a shard has one replica")
        kept.set(nil, of: shard)
    }

    /// Changes what requests may do. After this returns, no request uses the old state.
    func publish(_ shard: Int, _ publication: ReplicaState) {
        directory.set(publication, of: shard)
        let context = context
        let store = withStream(shard) { stream in
            if stream.store != nil { stream.take(publication, context) }
            return stream.store
        }
        store?.fence()
    }

    /// Ends the replica of a shard, and keeps its records (R15).
    func drop(_ shard: Int) {
        table.gate(shard).pointee.readsUntil.store(.zero, ordering: .relaxed)
        guard let copy = replace(shard, with: nil) else { return }
        // A read that found the store before notices under its stripe's lock that the table has changed.
        copy.store.fence()
        kept.set(copy, of: shard)
    }

    /// - Returns: what the shard's replica had.
    private func replace(_ shard: Int, with store: ShardStore?, from copy: KeptCopy? = nil) -> KeptCopy? {
        withStream(shard) { stream in
            let (gate, generation, loops) = (stream.gate, stream.generation + 1, stream.loops)
            var old: KeptCopy?
            if let store = stream.store, let state = stream.copyState {
                old = KeptCopy(store: store, position: state.position, newest: state.newest, mark: stream.markAtEnd)
            }
            stream.countBytes(isEnding: true)
            stream = ShardStream(
                shard: shard,
                settings: table.settings,
                gate: gate,
                generation: generation,
                store: store,
                position: copy?.position ?? CopyPosition()
            )
            stream.mark = copy?.mark
            let address = store.map { UInt(bitPattern: Unmanaged.passUnretained($0).toOpaque()) } ?? 0
            gate.pointee.store.store(address, ordering: .sequentiallyConsistent)
            // S4: the loops give up what they hold for the old replica.
            stream.loops = loops
            stream.loops.notifyWaiting()
            return old
        }
    }

    /// Runs the timers of the streams.
    func tickStreams() {
        let context = context
        table.settings.clockOffset.set(wall: environment.wall, at: context.now)
        let keepsHouse = upkeep.beginHousekeeping(now: context.now)
        if keepsHouse { table.settings.interests.forgetUnused(now: context.now) }
        var lowered: [Int] = []
        defer { if !lowered.isEmpty { step(.levelLowered(lowered)) } }
        for shard in 1...shardCount where table.store(shard) != nil {
            if table.gate(shard).pointee.hasLoweredWrite.exchange(false, ordering: .relaxed) { lowered.append(shard) }
            if table.gate(shard).pointee.hasWitnessed.load(ordering: .relaxed) { passOnOverdueSets(of: shard) }
            guard keepsHouse else { continue }
            let usedUpView = withStream(shard) { stream in
                stream.runHousekeeping(context)
                return stream.needsNewView ? stream.view : nil
            }
            if let usedUpView { step(.raiseView(shard: shard, above: usedUpView)) }
        }
    }

    /// S11: the answers do not count, because only the stream lets a witness forget a Set.
    private func passOnOverdueSets(of shard: Int) {
        guard let primary = directory.view(of: shard)?.members.first?.node else { return }
        let now = environment.now
        for request in withStream(shard, { $0.overdueSets(now: now, retryAt: now + times.silence) }) {
            environment.send(PassOnRequest(request), to: primary, timeoutMilliseconds: UInt32(times.silence)) { _ in }
        }
    }
}

extension ShardStore {
    /// With enough stripes that threads rarely meet at one, without much memory for each of thousands of empty shards.
    convenience init(pool: MemoryPool, shardCount: Int, bucketCount: Int) {
        var stripeCount = 8
        while stripeCount < 64 && stripeCount * shardCount < 512 { stripeCount *= 2 }
        self.init(pool: pool, stripeCount: stripeCount, bucketCount: bucketCount)
    }

    /// Of a key's value or tombstone; none = it has neither.
    func version(of key: UnsafeRawBufferPointer, hash: UInt64) -> Version {
        let stripe = stripe(hash)
        stripe.lock()
        defer { stripe.unlock() }
        return stripe.find(key, hash: hash)?.version ?? .none
    }
}
