import KVCore
import KVStorage
import KVWire
import Synchronization

/// Finds the newest committed record of a key where this node can't tell by itself (R5).
extension Node {
    typealias Resolved = Result<Record?, RPCError>

    private static let retryMilliseconds: UInt64 = 5
    /// Heartbeats wait while so much is copied.
    private static let maxAwaitedBytes = 64 << 20

    func resolve(
        _ key: [UInt8],
        of shard: Int,
        for reader: Reader,
        _ completion: @escaping @Sendable (Resolved) -> Void
    ) {
        guard let view = view(of: shard), !view.members.isEmpty else { return completion(.failure(notReady(shard))) }
        let waiter = Question.Waiter(reader: reader) { [self] result in
            guard case .failure(let error) = result, !error.endsRead,
                reader.waits(at: surroundings.now + Self.retryMilliseconds)
            else { return completion(result) }
            // The view changes, or its primary is not ready yet.
            surroundings.after(milliseconds: Self.retryMilliseconds) {
                self.resolve(key, of: shard, for: reader, completion)
            }
        }
        let question = Question(shard: shard, view: view.number, key: key)
        let isFirst = questions.withLock { questions in
            if questions[question]?.append(waiter) != nil { return false }
            questions[question] = []
            return true
        }
        if isFirst { ask(question, for: [waiter]) }
    }

    /// A key has one question under way at most, because each answer copies the value. Those who come meanwhile share
    /// the next one: the answer under way may be older than their requests.
    private func ask(_ question: Question, for waiters: [Question.Waiter]) {
        let valueBytes = waiters.reduce(0) { max($0, $1.reader.valueBytes) }
        awaitedBytes.add(valueBytes, ordering: .relaxed)
        askPrimary(question.key, of: question.shard, isLarge: valueBytes > Self.bulkBytes) { [self] result in
            awaitedBytes.subtract(valueBytes, ordering: .relaxed)
            let next = questions.withLock { questions in
                let next = questions.removeValue(forKey: question) ?? []
                if !next.isEmpty { questions[question] = [] }
                return next
            }
            for waiter in waiters { waiter.completion(result) }
            // Not from here: an answer may come at once, and the stack would grow for as long as readers come.
            if !next.isEmpty { surroundings.after(milliseconds: 0) { self.ask(question, for: next) } }
        }
    }

    private func askPrimary(
        _ key: [UInt8],
        of shard: Int,
        isLarge: Bool,
        _ completion: @escaping @Sendable (Resolved) -> Void
    ) {
        guard let view = view(of: shard), let primary = view.members.first else {
            return completion(.failure(notReady(shard)))
        }
        if primary.node == name { return resolveAsPrimary(key, of: shard, view: view.number, completion) }
        let request = ResolveRequest(shard: shard, view: view.number, key: key)
        // Not a reader's: after a short one the next question would be sent while the primary answers this one.
        let timeout = isLarge ? times.bulk : times.silence
        let completion = isLarge ? failing(completion, whenOver: view.number, of: shard) : completion
        surroundings.send(request, to: primary.node, timeoutMilliseconds: UInt32(timeout)) { result in
            if case .success(let response) = result, let record = response.record {
                self.commit([StoreRequest.Committed(shard: shard, key: key, version: record.version)])
            }
            completion(result.map(\.record))
        }
    }

    /// A large value may take longer than a failover: readers do not wait for a primary that is dropped.
    /// - Returns: what takes the answer, unless the view has changed before.
    private func failing(
        _ completion: @escaping @Sendable (Resolved) -> Void,
        whenOver view: UInt64,
        of shard: Int
    ) -> @Sendable (Resolved) -> Void {
        let isOpen = Mutex(true)
        @Sendable func end(_ result: Resolved) {
            if isOpen.withLock({ exchange(&$0, with: false) }) { completion(result) }
        }
        @Sendable func watch() {
            guard isOpen.withLock({ $0 }) else { return }
            guard self.view(of: shard)?.number == view else { return end(.failure(notReady(shard))) }
            surroundings.after(milliseconds: times.heartbeat / 4, watch)
        }
        watch()
        return end
    }

    /// The primary knows the newest record. Others are told of it before anybody is.
    func resolveAsPrimary(
        _ key: [UInt8],
        of shard: Int,
        view: UInt64,
        _ completion: @escaping @Sendable (Resolved) -> Void
    ) {
        let now = surroundings.now
        let found = withStores { () -> Result<Record?, RPCError> in
            let word = table[shard]
            guard let store = word.store?.takeUnretainedValue(), word.isPrimary, table.view(of: shard) == view else {
                return .failure(notReady(shard))
            }
            return .success(newest(key, in: store, now: now))
        }
        guard case .success(let record) = found else { return completion(found) }
        if now < table.readsUntil(shard), record?.isCommitted ?? true { return completion(found) }
        @Sendable func end(_ outcome: Broadcast.Outcome) {
            switch outcome {
            case .committed, .committedInMemory: completion(found)
            case .moved: completion(.failure(notReady(shard)))
            }
        }
        // Without a lease only acknowledgements count that came after the question.
        if let record, now < table.readsUntil(shard) {
            if let broadcast = broadcast(record, of: shard, end) { self.broadcast([broadcast]) }
        } else {
            // All have a committed record: they only confirm the view.
            broadcast([Broadcast(shard: shard, record: record?.isCommitted == true ? nil : record, end)])
        }
    }

    /// A record whose time is over is replaced by a tombstone: elsewhere it may still be shown.
    private func newest(_ key: [UInt8], in store: ShardStore, now: UInt64) -> Record? {
        key.withUnsafeBytes { key in
            let hash = pool.hash(key)
            let stripe = store.stripe(hash)
            stripe.lock()
            defer { stripe.unlock() }
            guard let found = stripe.find(key, hash: hash) else { return nil }
            let record = copy(found, now: now)
            guard record.kind == .expired else { return record }
            // Nobody may take it for a Delete that came while a write was under way (R4).
            let writer = Version.writer(process, isConditional: true)
            let tombstone = Version(time: record.version.time + 1, writer: writer)
            let nothing = UnsafeRawBufferPointer(start: nil, count: 0)
            _ = stripe.merge(
                key: key,
                hash: hash,
                fingerprint: RoutingHash.fingerprint(key),
                value: nothing,
                version: tombstone,
                expiresAt: 0,
                kind: .deleted,
                isPending: true,
                ignoresLimit: true,
                now: now
            )
            log?.appender.append(key: key, value: nothing, version: tombstone, expiresAt: 0, kind: .deleted)
            return stripe.find(key, hash: hash).map { Record($0, now: now) }
        }
    }

    // MARK: Memory

    /// Whether there is room for one more reader to wait. Large values keep out only those of other large values.
    func mayAwait(valueBytes: Int) -> Bool {
        let limit = min(waitingLimitBytes, Self.maxAwaitedBytes)
        return readerBytes.load(ordering: .relaxed) < limit
            && (valueBytes <= Self.smallValueBytes || awaitedBytes.load(ordering: .relaxed) < limit)
    }

    /// Whether there is room for an answer that was not booked. It stays booked for a moment, so that the answers to
    /// one question count together.
    func mayAnswer(bytes: Int) -> Bool {
        if bytes <= Self.smallValueBytes { return true }
        guard mayAwait(valueBytes: bytes) else { return false }
        awaitedBytes.add(bytes, ordering: .relaxed)
        surroundings.after(milliseconds: 1) { self.awaitedBytes.subtract(bytes, ordering: .relaxed) }
        return true
    }

    func notReady(_ shard: Int) -> RPCError {
        RPCError(
            .unavailable,
            "node \(name) can't answer for shard \(shard) now",
            reason: .notReady,
            retryAfterMilliseconds: 10,
            view: view(of: shard)
        )
    }
}

extension RPCError {
    /// Asking again would not help.
    fileprivate var endsRead: Bool { code == .invalidArgument || code == .permissionDenied || code == .unauthenticated }
}
