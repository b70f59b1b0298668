import KVCore
import KVStorage
import KVWire
import Synchronization

/// Finds the newest committed record of a key where this node can't tell by itself (R5).
extension Node {
    private static let retryMilliseconds: UInt64 = 5
    /// Heartbeats wait while so much is copied.
    private static let maxAwaitedBytes = 64 << 20
    /// What a question or a reader takes beside its key and its value.
    private static let waiterBytes = 1024

    // MARK: Readers

    /// Asks until it has the record, or the reader waits no longer. Its value is missing if the reader needs none.
    func resolve(
        _ key: [UInt8],
        of shard: Int,
        for reader: Reader,
        _ completion: @escaping @Sendable (Result<Record?, RPCError>) -> Void
    ) {
        guard let view = view(of: shard), let primary = view.members.first else {
            return completion(.failure(notReady(shard)))
        }
        wait(for: Question(shard: shard, view: view.number, primary: primary.node, key: key), reader) { [self] answer in
            switch answer {
            case .success(let response):
                let bytes = max(response.omittedBytes, response.record?.value.count ?? 0)
                let isBooked = bytes <= max(reader.valueBytes ?? 0, Self.smallValueBytes)
                if reader.valueBytes == nil || isBooked && response.omittedBytes == 0 {
                    return completion(.success(response.record))
                }
                // The value is larger than what was booked for it, and may grow further.
                guard reader.waits(at: surroundings.now) else { return completion(.failure(notReady(shard))) }
                var reader = reader
                reader.valueBytes = bytes + bytes / 4
                resolve(key, of: shard, for: reader, completion)
            case .failure(let error)
            where error.endsRead || !reader.waits(at: surroundings.now + Self.retryMilliseconds):
                completion(.failure(error))
            case .failure:
                // The view changes, or its primary is not ready yet.
                surroundings.after(milliseconds: Self.retryMilliseconds) {
                    self.resolve(key, of: shard, for: reader, completion)
                }
            }
        }
    }

    /// Whether there is room for one more reader to wait. Large values keep out only those of other large values.
    func mayAwait(valueBytes: Int?) -> Bool {
        let limit = min(waitingLimitBytes, Self.maxAwaitedBytes)
        return waiters.bytes < limit && (valueBytes ?? 0 <= Self.smallValueBytes || awaitedValues.bytes < limit)
    }

    /// A key has one question under way at most, because each answer copies the value.
    func wait(for question: Question, _ reader: Reader, _ completion: @escaping @Sendable (Question.Answer) -> Void) {
        guard mayAwait(valueBytes: reader.valueBytes) else { return completion(.failure(Overload.error)) }
        let number = waitCount.add(1, ordering: .relaxed).newValue
        let isFirst = questions.withLock { questions in
            let isFirst = questions[question] == nil
            let bookings = book(question, valueBytes: reader.valueBytes ?? 0)
            let waiter = Question.Waiter(number: number, reader: reader, bookings: bookings, completion: completion)
            questions[question, default: .init()].next.append(waiter)
            return isFirst
        }
        if isFirst { askNext(question) }
    }

    /// Readers wait neither beyond their deadline, nor for a primary whose view is over. The questions go on.
    func dismissReaders() {
        let now = surroundings.now
        let dismissed = questions.withLock { questions in
            var (dismissed, views) = ([(shard: Int, waiter: Question.Waiter)](), [Int: UInt64]())
            var index = questions.startIndex
            while index != questions.endIndex {
                let question = questions.keys[index]
                let current = views[question.shard] ?? view(of: question.shard)?.number ?? 0
                views[question.shard] = current
                let over = questions.values[index].remove { current > question.view || !$0.reader.waits(at: now) }
                dismissed += over.map { (question.shard, $0) }
                questions.formIndex(after: &index)
            }
            return dismissed
        }
        for (shard, waiter) in dismissed.sorted(by: { $0.waiter.number < $1.waiter.number }) {
            waiter.completion(.failure(notReady(shard)))
        }
    }

    private func book(_ question: Question, valueBytes: Int) -> [Account.Booking] {
        [waiters.book(question.key.count + Self.waiterBytes), awaitedValues.book(valueBytes)]
    }

    // MARK: Questions

    private func askNext(_ question: Question) {
        let valueBytes: Int? = questions.withLock { questions in
            guard let next = questions.removeValue(forKey: question)?.next, !next.isEmpty else { return nil }
            let valueBytes = next.reduce(0) { max($0, $1.reader.valueBytes ?? 0) }
            questions[question] = .init(asking: next, bookings: book(question, valueBytes: valueBytes))
            return valueBytes
        }
        guard let valueBytes else { return }
        ask(question, maxValueBytes: max(valueBytes, Self.smallValueBytes)) { [self] answer in
            // The bookings end here, so that those who ask again find their room.
            let (completions, hasNext) = questions.withLock { questions in
                let waiters = questions.removeValue(forKey: question) ?? .init()
                if !waiters.next.isEmpty { questions[question] = .init(next: waiters.next) }
                return (waiters.asking.map(\.completion), !waiters.next.isEmpty)
            }
            for completion in completions { completion(answer) }
            // Not from here: an answer may come at once, and the stack would grow for as long as readers come.
            if hasNext { surroundings.after(milliseconds: 0) { self.askNext(question) } }
        }
    }

    private func ask(
        _ question: Question,
        maxValueBytes: Int,
        _ completion: @escaping @Sendable (Question.Answer) -> Void
    ) {
        let (shard, key) = (question.shard, question.key)
        let request = ResolveRequest(shard: shard, view: question.view, key: key, maxValueBytes: maxValueBytes)
        if question.primary == name { return answerAsPrimary(request, completion) }
        let isLarge = maxValueBytes > Self.smallValueBytes && awaitedValues.bytes > Self.bulkBytes
        // Not a reader's: after a short one the next question would be sent while the primary answers this one.
        let timeout = isLarge ? times.bulk : times.silence
        surroundings.send(request, to: question.primary, timeoutMilliseconds: UInt32(timeout)) { answer in
            if case .success(let response) = answer, let record = response.record {
                self.commit([StoreRequest.Committed(shard: shard, key: key, version: record.version)])
            }
            completion(answer)
        }
    }

    // MARK: The primary

    /// The primary knows the newest record. Others are told of it before anybody is.
    private func answerAsPrimary(_ request: ResolveRequest, _ completion: @escaping @Sendable (Question.Answer) -> Void)
    {
        let (shard, now) = (request.shard, surroundings.now)
        let found = withStores { () -> Question.Answer in
            let word = table[shard]
            guard let store = word.store?.takeUnretainedValue(), word.isPrimary, table.view(of: shard) == request.view
            else { return .failure(notReady(shard)) }
            return .success(newest(request.key, in: store, maxValueBytes: request.maxValueBytes, now: now))
        }
        guard case .success(let whole) = found else { return completion(found) }
        let (record, answer) = (whole.record, whole.limited(toValueBytes: request.maxValueBytes))
        if now < table.readsUntil(shard), record?.isCommitted ?? true { return completion(.success(answer)) }
        @Sendable func end(_ outcome: Broadcast.Outcome) {
            switch outcome {
            case .committed, .committedInMemory: completion(.success(answer))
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
    /// - Parameter maxValueBytes: a larger value is left out, unless the replicas may need it.
    private func newest(_ key: [UInt8], in store: ShardStore, maxValueBytes: Int, now: UInt64) -> ResolveResponse {
        key.withUnsafeBytes { key in
            let hash = pool.hash(key)
            let stripe = store.stripe(hash)
            stripe.lock()
            defer { stripe.unlock() }
            guard let found = stripe.find(key, hash: hash) else { return ResolveResponse(record: nil) }
            let isOmitted = !found.isPending && found.value.count > maxValueBytes
            let record = isOmitted ? Record(found, withValue: false, now: now) : copy(found, now: now)
            guard record.kind == .expired else {
                return ResolveResponse(record: record, omittedBytes: isOmitted ? found.value.count : 0)
            }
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
            return ResolveResponse(record: stripe.find(key, hash: hash).map { Record($0, now: now) })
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

extension ResolveResponse {
    func limited(toValueBytes limit: Int) -> ResolveResponse {
        guard var record, record.value.count > limit else { return self }
        let value = exchange(&record.value, with: [])
        return ResolveResponse(record: record, omittedBytes: value.count)
    }
}

extension RPCError {
    /// Asking again at once would not help.
    fileprivate var endsRead: Bool {
        [.invalidArgument, .permissionDenied, .unauthenticated, .resourceExhausted].contains(code)
    }
}
