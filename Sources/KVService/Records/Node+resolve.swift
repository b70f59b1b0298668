import KVCore
import KVStorage
import KVWire
import Synchronization

/// What a node asks the primary, or itself as the primary.
struct Question: Hashable {
    let shard: Int
    let view: UInt64
    let key: [UInt8]
}

/// Who waits for the answer to a `Question`.
struct Questioner {
    /// How long the primary may take, in milliseconds.
    let patience: UInt64
    let completion: @Sendable (Node.Resolved) -> Void
}

/// Finds the newest committed record of a key where this node can't tell by itself (R5).
extension Node {
    typealias Resolved = Result<Record?, RPCError>

    private static let retryMilliseconds: UInt64 = 5

    /// - Parameters:
    ///   - valueBytes: the size of the key's value here, by which the answer's is guessed.
    ///   - deadline: of the steady clock; later nobody waits.
    func resolve(
        _ key: [UInt8],
        of shard: Int,
        valueBytes: Int = 0,
        deadline: UInt64,
        _ completion: @escaping @Sendable (Resolved) -> Void
    ) {
        guard let view = view(of: shard), !view.members.isEmpty else { return completion(.failure(notReady(shard))) }
        let left = deadline - min(deadline, surroundings.now)
        let patience = valueBytes > Self.bulkBytes ? times.bulk : min(times.silence, max(1, left))
        let questioner = Questioner(patience: patience) { [self] result in
            guard case .failure(let error) = result, !error.endsRead,
                surroundings.now + Self.retryMilliseconds < deadline
            else { return completion(result) }
            // The view changes, or its primary is not ready yet.
            surroundings.after(milliseconds: Self.retryMilliseconds) {
                self.resolve(key, of: shard, valueBytes: valueBytes, deadline: deadline, completion)
            }
        }
        let question = Question(shard: shard, view: view.number, key: key)
        let isFirst = questions.withLock { questions in
            if questions[question]?.append(questioner) != nil { return false }
            questions[question] = []
            return true
        }
        if isFirst { ask(question, for: [questioner]) }
    }

    /// A key has one question under way at most, because each answer copies the value. Those who come meanwhile share
    /// the next one: the answer under way may be older than their requests.
    private func ask(_ question: Question, for questioners: [Questioner]) {
        let patience = questioners.reduce(0) { max($0, $1.patience) }
        askPrimary(question.key, of: question.shard, patience: patience) { [self] result in
            let next = questions.withLock { questions in
                let next = questions.removeValue(forKey: question) ?? []
                if !next.isEmpty { questions[question] = [] }
                return next
            }
            for questioner in questioners { questioner.completion(result) }
            if !next.isEmpty { ask(question, for: next) }
        }
    }

    private func askPrimary(
        _ key: [UInt8],
        of shard: Int,
        patience: UInt64,
        _ completion: @escaping @Sendable (Resolved) -> Void
    ) {
        guard let view = view(of: shard), let primary = view.members.first else {
            return completion(.failure(notReady(shard)))
        }
        if primary.node == name { return resolveAsPrimary(key, of: shard, view: view.number, completion) }
        let request = ResolveRequest(shard: shard, view: view.number, key: key)
        surroundings.send(request, to: primary.node, timeoutMilliseconds: UInt32(clamping: patience)) { result in
            if case .success(let response) = result, let record = response.record {
                self.commit([StoreRequest.Committed(shard: shard, key: key, version: record.version)])
            }
            completion(result.map(\.record))
        }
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
            broadcast([Broadcast(shard: shard, record: record, end)])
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
