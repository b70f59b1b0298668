import KVCore
import KVLog
import KVStorage
import KVWire
import Synchronization

/// Takes records over from other replicas, page by page: all of them when it joins (R9), those that may not be
/// committed when it becomes the primary (R6).
extension Node {
    private static let sliceBudget = 300_000

    /// The store that a copy fills, by its number: a later one gets nothing of it.
    private struct Target {
        let shard: Int
        let generation: UInt64
    }

    func copy(_ shard: Int, joined: UInt64, from source: String) {
        let target = Target(shard: shard, generation: generation(of: shard))
        let losses = diskLosses
        condition.withLock { $0.copies[shard] = CopyProgress(source: source, startedAt: surroundings.now) }
        let page = CopyPage(shard: shard, view: joined, maxPageBytes: copyOptions.pageBytes)
        @Sendable func ask(_ page: CopyPage, _ take: @escaping @Sendable (Result<CopyResponse, RPCError>) -> Void) {
            surroundings.send(CopyRequest(page), to: source, timeoutMilliseconds: UInt32(times.bulk)) { result in
                let result = self.take(result, into: target)
                guard case .success(let response) = result else { return take(result) }
                let bytes = response.records.reduce(0) { $0 + $1.bytes }
                let pause = self.pacer.withLock { $0.pause(after: bytes, now: self.surroundings.now) }
                if pause == 0 { return take(result) }
                self.surroundings.after(milliseconds: pause) { take(result) }
            }
        }
        @Sendable func end(_ result: Result<Void, RPCError>) {
            condition.withLock { $0.copies[shard] = nil }
            guard case .success = result else {
                step(.copied(shard: shard, joined: joined, result))
                return
            }
            whenKept(shard, since: losses) { isKept in
                let dropped = RPCError(.dataLoss, "the disk of \(self.name) has dropped records of the copy")
                self.step(.copied(shard: shard, joined: joined, isKept ? result : .failure(dropped)))
            }
        }
        if let log, let found = log.found(shard) {
            return DifferenceCopy(self, log, shard, found, ask: ask, end: end).run(page)
        }
        @Sendable func copy(_ page: CopyPage) {
            ask(page) { result in
                switch result {
                case .failure(let error): end(.failure(error))
                case .success(let response) where response.nextPageToken.isEmpty: end(.success(()))
                case .success(let response):
                    var page = page
                    page.pageToken = response.nextPageToken
                    copy(page)
                }
            }
        }
        copy(page)
    }

    func gather(_ shard: Int, view: UInt64, from name: String, isOfDisk: Bool) {
        if name == self.name { return mergeFound(shard, view: view) }
        let target = Target(shard: shard, generation: generation(of: shard))
        let losses = diskLosses
        @Sendable func askPage(_ token: [UInt8], isLarge: Bool = false) {
            let page = CopyPage(
                shard: shard,
                view: view,
                pageToken: token,
                maxPageBytes: copyOptions.pageBytes,
                isOfDisk: isOfDisk
            )
            let timeout = UInt32(isLarge ? times.bulk : times.silence)
            surroundings.send(GatherRequest(page), to: name, timeoutMilliseconds: timeout) { result in
                switch self.take(result, into: target) {
                case .success(let response) where !response.nextPageToken.isEmpty: askPage(response.nextPageToken)
                case .success where isOfDisk:
                    self.whenKept(shard, since: losses) {
                        self.step(.gathered(shard: shard, view: view, node: name, isDone: $0))
                    }
                case .success: self.step(.gathered(shard: shard, view: view, node: name, isDone: true))
                case .failure(let error) where error.reason == .indeterminate && !isLarge: askPage(token, isLarge: true)
                case .failure: self.step(.gathered(shard: shard, view: view, node: name, isDone: false))
                }
            }
        }
        askPage([])
    }

    /// What is left of this node's own disk, where the replica did not begin with it.
    private func mergeFound(_ shard: Int, view: UInt64, from cursor: ScanCursor = .start) {
        var response = CopyResponse(records: [])
        var next: ScanCursor?
        let target = Target(shard: shard, generation: generation(of: shard))
        let found = log?.found(shard)
        if let found {
            next = found.scan(from: cursor, maxBytes: copyOptions.pageBytes, budget: Self.sliceBudget) {
                response.records.append(Record($0, now: surroundings.now))
                return true
            }
            response.droppedTime = found.droppedTime
        }
        let isDone: Bool = if case .success = take(.success(response), into: target) { true } else { false }
        if let next, isDone {
            return surroundings.after(milliseconds: 1) { self.mergeFound(shard, view: view, from: next) }
        }
        if isDone, let found {
            log?.removeFound(shard)
            reclamation.retire(found)
        }
        whenKept(shard, since: diskLosses) { _ in
            self.step(.gathered(shard: shard, view: view, node: self.name, isDone: isDone))
        }
    }

    /// Merges a page: the greatest version of each key stays.
    private func take(_ result: Result<CopyResponse, RPCError>, into target: Target) -> Result<CopyResponse, RPCError> {
        guard case .success(let response) = result else { return result }
        let now = surroundings.now
        let error = withStores { () -> RPCError? in
            guard generation(of: target.shard) == target.generation,
                let store = table[target.shard].store?.takeUnretainedValue()
            else { return RPCError(.cancelled, "the replica has ended") }
            store.raiseDroppedTime(to: response.droppedTime)
            for record in response.records where !merge(record, into: store, now: now) {
                return RPCError(
                    .resourceExhausted,
                    "the memory limit of \(pool.limitBytes) bytes is reached: raise --max-memory",
                    reason: .memoryFull
                )
            }
            return nil
        }
        if let error { return .failure(error) }
        condition.withLock { condition in
            condition.copies[target.shard]?.keys += response.records.count
            condition.copies[target.shard]?.bytes += response.records.reduce(0) { $0 + $1.bytes }
        }
        return result
    }

    /// - Returns: false = there is no memory for it.
    private func merge(_ record: Record, into store: ShardStore, now: UInt64) -> Bool {
        record.key.withUnsafeBytes { key in
            record.value.withUnsafeBytes { value in
                // R13: the replicas of a full shard may hold a little more than the limit, and so may this one.
                let isRoom = !record.isCommitted || pool.allocatedBytes < pool.limitBytes + pool.limitBytes / 8
                let hash = pool.hash(key)
                let stripe = store.stripe(hash)
                stripe.lock()
                defer { stripe.unlock() }
                return merge(record, key, value, hash, stripe, ignoresLimit: isRoom, log?.appender, now: now)
            }
        }
    }

    /// The same where the stripe is locked.
    /// - Returns: false = there is no memory for it.
    func merge(
        _ record: Record,
        _ key: UnsafeRawBufferPointer,
        _ value: UnsafeRawBufferPointer,
        _ hash: UInt64,
        _ stripe: Stripe,
        ignoresLimit: Bool,
        _ appender: LogAppender?,
        now: UInt64
    ) -> Bool {
        let expiresAt = TimeToLive.deadline(
            stamped: record.expiresAt,
            ttlMilliseconds: record.ttlMilliseconds,
            now: now
        )
        let outcome = stripe.merge(
            key: key,
            hash: hash,
            fingerprint: RoutingHash.fingerprint(key),
            value: value,
            version: record.version,
            expiresAt: expiresAt,
            kind: record.kind,
            isPending: !record.isCommitted,
            ignoresLimit: ignoresLimit,
            now: now
        )
        switch outcome {
        case .outOfMemory: return false
        case .superseded: return true
        // Again: an earlier attempt may not have got to the disk.
        case .stored, .unchanged:
            appender?.append(
                key: key,
                value: value,
                version: record.version,
                expiresAt: onDisk(expiresAt),
                kind: record.kind
            )
            return true
        }
    }
}

/// How far a copy is.
struct CopyProgress {
    let source: String
    let startedAt: UInt64
    var keys = 0
    var bytes = 0
}

extension Record {
    /// A copy of a record in memory; a live one whose deadline has passed is one that expired.
    init(_ view: RecordView, withValue: Bool = true, now: UInt64) {
        let isExpired = view.kind == .live && TimeToLive.isExpired(deadline: view.expiresAt, now: now)
        self.init(
            key: Array(view.key),
            value: isExpired || !withValue ? [] : Array(view.value),
            version: view.version,
            ttlMilliseconds: isExpired || view.kind != .live
                ? 0 : TimeToLive.remainingMilliseconds(deadline: view.expiresAt, now: now),
            expiresAt: view.expiresAt,
            kind: isExpired ? .expired : view.kind,
            isCommitted: !view.isPending
        )
    }
}
