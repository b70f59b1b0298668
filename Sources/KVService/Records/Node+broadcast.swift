import KVCore
import KVStorage
import KVWire
import Synchronization

/// The primary's part: brings records to all replicas, in one message for each replica and batch.
extension Node {
    private static let retryMilliseconds: UInt64 = 10
    /// How long the others may take a committed record for one that may not be.
    private static let flushMilliseconds: UInt64 = 2
    /// With more than this under way, a message travels as a large value does.
    static let bulkBytes = 1 << 20
    /// A copy of such a value costs no more than the request that asks for it.
    static let smallValueBytes = 1024

    /// The size at which a message ends, unless its only record is larger.
    private var messageBytes: Int { min(256 << 10, limits.maxPayloadBytes - StoreRequest.partBytes) }

    /// The records under way leave room for another one. They stay under way when their writers have left.
    var mayBroadcast: Bool {
        let bytes = broadcastBytes.load(ordering: .relaxed)
        if bytes <= Self.bulkBytes { return true }
        return bytes < max(pool.limitBytes == 0 ? 1 << 30 : pool.limitBytes / 3, 4 * limits.maxPayloadBytes)
    }

    /// A copy of a record in place. It shares a large value with the record's broadcast, which many may wait for.
    func copy(_ view: RecordView, now: UInt64) -> Record {
        guard view.value.count > Self.smallValueBytes else { return Record(view, now: now) }
        var record = Record(view, withValue: false, now: now)
        guard record.kind == .live else { return record }
        let running = underWay.withLock { $0.running[Broadcasts.key(of: record)]?.record }
        let isSame = running?.version == record.version && running?.key == record.key
        record.value = (isSame ? running?.value : nil) ?? Array(view.value)
        return record
    }

    func broadcast(_ broadcasts: [Broadcast]) {
        var batches = NodeLists<Broadcast.Round>()
        for broadcast in broadcasts {
            guard let (view, others) = followers(of: broadcast.shard) else {
                end([broadcast], isCommitted: false)
                continue
            }
            batches.append(broadcast.begin(view: view, others: others), for: others)
            if others.isEmpty { end([broadcast], isCommitted: true) }
        }
        for (name, rounds) in batches.lists { store(rounds, at: name) }
    }

    /// Broadcasts a record that others may wait for too.
    func broadcast(
        _ record: Record,
        of shard: Int,
        isDurable: Bool = false,
        _ completion: @escaping @Sendable (Broadcast.Outcome) -> Void
    ) -> Broadcast? {
        let key = Broadcasts.key(of: record)
        return underWay.withLock { underWay in
            // A reader does not wait for disks.
            if let running = underWay.running[key], running.isDurable == isDurable,
                running.record?.version == record.version, running.record?.key == record.key, running.join(completion)
            {
                return nil
            }
            let broadcast = Broadcast(shard: shard, record: record, isDurable: isDurable, completion)
            underWay.running[key] = broadcast
            return broadcast
        }
    }

    private func store(_ rounds: [Broadcast.Round], at name: String) {
        var rounds = rounds
        // What waits for a disk holds up nothing else.
        let durable = rounds.partition(by: \.broadcast.needsDisks)
        rounds[..<durable].forEachPart(ofAtMost: messageBytes, \.bytes) { store($0, at: name, isDurable: false) }
        rounds[durable...].forEachPart(ofAtMost: messageBytes, \.bytes) { store($0, at: name, isDurable: true) }
    }

    private func store(_ rounds: ArraySlice<Broadcast.Round>, at name: String, isDurable: Bool) {
        let now = surroundings.now
        var request = StoreRequest(
            entries: rounds.map {
                StoreRequest.Entry(
                    shard: $0.broadcast.shard,
                    view: $0.view,
                    record: $0.broadcast.record?.leaving(now: now)
                )
            },
            committed: underWay.withLock { $0.committed.remove(name) },
            isDurable: isDurable
        )
        if request.maxEncodedBytes > messageBytes {
            tell(name, committed: request.committed)
            request.committed = []
        }
        let bytes = rounds.reduce(0) { $0 + $1.bytes }
        let isLarge = broadcastBytes.add(bytes, ordering: .relaxed).newValue > Self.bulkBytes
        let timeout = isLarge ? times.bulk : isDurable ? times.flush : times.silence
        if timeout > times.silence { watchView(of: Array(rounds), until: now + timeout) }
        surroundings.send(request, to: name, timeoutMilliseconds: UInt32(timeout)) { result in
            self.broadcastBytes.subtract(bytes, ordering: .relaxed)
            switch result {
            case .success(let response):
                let places = Set(response.refused)
                var (done, refused) = ([Broadcast](), [Broadcast.Round]())
                for (place, round) in rounds.enumerated() {
                    if places.contains(place) {
                        refused.append(round)
                    } else if round.acknowledge() {
                        done.append(round.broadcast)
                    }
                }
                self.end(done, isCommitted: true)
                self.storeAgain(refused, at: name)
            case .failure(let error):
                let open = rounds.filter(\.isOpen)
                // R8: a replica that answers heartbeats, but takes no records, is dropped all the same.
                let isStuck = error.code == .deadlineExceeded || error.code == .invalidArgument
                if isStuck, !open.isEmpty { self.step(.unanswered(node: name)) }
                if isDurable, error.code == .failedPrecondition { for round in open { round.broadcast.goOnInMemory() } }
                self.storeAgain(open, at: name)
            }
        }
    }

    /// After a moment: the replica may not know the view yet, or the view may change.
    private func storeAgain(_ rounds: [Broadcast.Round], at name: String) {
        guard !rounds.isEmpty else { return }
        surroundings.after(milliseconds: Self.retryMilliseconds) { self.store(self.renewOutdated(rounds), at: name) }
    }

    /// A flush or a large value may take longer than a failover: records do not wait for a replica that is dropped.
    private func watchView(of rounds: [Broadcast.Round], until end: UInt64) {
        guard !rounds.isEmpty, surroundings.now < end else { return }
        surroundings.after(milliseconds: times.heartbeat / 4) {
            self.watchView(of: self.renewOutdated(rounds), until: end)
        }
    }

    /// R2: records whose view has changed begin anew.
    /// - Returns: the rounds that go on.
    private func renewOutdated(_ rounds: [Broadcast.Round]) -> [Broadcast.Round] {
        broadcast(rounds.filter { $0.isOpen && followers(of: $0.broadcast.shard)?.view != $0.view }.map(\.broadcast))
        return rounds.filter(\.isOpen)
    }

    private func end(_ broadcasts: [Broadcast], isCommitted: Bool) {
        guard !broadcasts.isEmpty else { return }
        var notices: [StoreRequest.Committed] = []
        notices.reserveCapacity(broadcasts.count)
        let mustPlan = underWay.withLock { underWay in
            for broadcast in broadcasts {
                guard let record = broadcast.record else { continue }
                underWay.running[Broadcasts.key(of: record)] = nil
                guard isCommitted else { continue }
                let notice = StoreRequest.Committed(shard: broadcast.shard, key: record.key, version: record.version)
                notices.append(notice)
                underWay.committed.append(notice, for: broadcast.others)
            }
            defer { underWay.isFlushPlanned = true }
            return !underWay.isFlushPlanned
        }
        commit(notices)
        for broadcast in broadcasts { broadcast.end(isCommitted: isCommitted) }
        if mustPlan { surroundings.after(milliseconds: Self.flushMilliseconds) { self.flushCommitted() } }
    }

    private func flushCommitted() {
        let notices = underWay.withLock { underWay in
            underWay.isFlushPlanned = false
            defer { underWay.committed = NodeLists() }
            return underWay.committed
        }
        for (name, committed) in notices.lists { tell(name, committed: committed) }
    }

    /// A lost notice costs a question to the primary when a client reads the record there.
    private func tell(_ name: String, committed: [StoreRequest.Committed]) {
        let bytes = { (notice: StoreRequest.Committed) in StoreRequest.partBytes + notice.key.count }
        committed[...].forEachPart(ofAtMost: messageBytes, bytes) { part in
            let request = StoreRequest(entries: [], committed: Array(part))
            surroundings.send(request, to: name, timeoutMilliseconds: UInt32(times.silence)) { _ in }
        }
    }

    /// All replicas have these records, or something newer.
    func commit(_ notices: [StoreRequest.Committed]) {
        withStores {
            for notice in notices where isShard(notice.shard) {
                guard let store = table[notice.shard].store?.takeUnretainedValue() else { continue }
                notice.key.withUnsafeBytes { key in
                    let hash = pool.hash(key)
                    let stripe = store.stripe(hash)
                    stripe.lock()
                    stripe.commit(key: key, hash: hash, version: notice.version)
                    stripe.unlock()
                }
            }
        }
    }

    /// Brings what an earlier primary may have left half done to all replicas.
    func settle(_ shard: Int) {
        let generation = generation(of: shard)
        @Sendable func settle(from cursor: ScanCursor) {
            var records: [Record] = []
            let now = surroundings.now
            let next = withStores { () -> ScanCursor? in
                guard self.generation(of: shard) == generation, let store = table[shard].store?.takeUnretainedValue()
                else { return nil }
                return store.scanPending(from: cursor, maxBytes: 1 << 20, budget: 500_000) {
                    records.append(Record($0, now: now))
                }
            }
            broadcast(records.compactMap { broadcast($0, of: shard) { _ in } })
            if let next { surroundings.after(milliseconds: 1) { settle(from: next) } }
        }
        settle(from: .start)
    }
}

extension ArraySlice {
    /// Cuts the elements into runs whose sizes add up to at most `limit`. A larger element is a run of its own.
    fileprivate func forEachPart(ofAtMost limit: Int, _ size: (Element) -> Int, _ body: (Self) -> Void) {
        var (start, total) = (startIndex, 0)
        for index in indices {
            let size = size(self[index])
            if index > start, total + size > limit {
                body(self[start..<index])
                (start, total) = (index, 0)
            }
            total += size
        }
        if start < endIndex { body(self[start...]) }
    }
}

extension Record {
    /// As it leaves for another node: less of its time is left than when it was copied.
    fileprivate func leaving(now: UInt64) -> Record {
        guard kind == .live, expiresAt > 0 else { return self }
        var record = self
        record.ttlMilliseconds = TimeToLive.remainingMilliseconds(deadline: expiresAt, now: now)
        record.isCommitted = false
        return record
    }
}
