import KVCore
import KVDiskLog
import KVMembership
import KVStorage
import KVWire
import Synchronization

/// Fills one replica from another node, page by page, with GetShardContents. A later replica of the shard gets nothing
/// of it.
struct ShardCopier: Sendable {
    typealias Completion = @Sendable (Result<Void, RPCError>) -> Void
    typealias Step = @Sendable (@escaping Completion) -> Void

    let node: Node
    let shard: Int
    let generation: UInt64
    let source: String
    /// The source must know this view.
    let view: UInt64
    /// See `Copies.Progress.id`; nil = it asks for no pages.
    private let id: UInt64?

    /// The work of one slice over local records, in nanoseconds by estimate.
    static let sliceBudget = 300_000
    /// How long a page waits while the disk is behind. Without that, a fast link would make the log drop records.
    private static let busyDiskMilliseconds: UInt64 = 5

    init(_ node: Node, shard: Int, from source: String, view: UInt64, id: UInt64? = nil) {
        self.id = id
        self.node = node
        self.shard = shard
        self.source = source
        self.view = view
        generation = node.generation(of: shard)
    }

    /// No later copy of the shard has begun, as one does when the source is dropped.
    private var isCurrent: Bool { id == nil || node.copies.progress(of: shard)?.id == id }

    /// Asks for all pages of a part, and merges them.
    /// - Parameter visit: sees each page after it is merged.
    func copy(
        _ part: ShardCopy,
        from token: [UInt8] = [],
        visit: @escaping @Sendable (GetShardContentsResponse) -> Void = { _ in },
        _ completion: @escaping Completion
    ) {
        guard isCurrent else { return completion(.failure(.replicaEnded)) }
        if let log = node.log, log.records.isBusy {
            guard node.generation(of: shard) == generation else { return completion(.failure(.replicaEnded)) }
            log.flushSoon()
            return node.environment.after(milliseconds: Self.busyDiskMilliseconds) {
                copy(part, from: token, visit: visit, completion)
            }
        }
        let request = GetShardContentsRequest(
            shard: shard,
            pageToken: token,
            maxPageBytes: node.copies.pageBytes,
            copy: part
        )
        node.environment.send(request, to: source, timeoutMilliseconds: UInt32(node.times.bulk)) { result in
            do throws(RPCError) {
                let page = try result.get()
                guard isCurrent else { throw .replicaEnded }
                try take(page)
                visit(page)
                let bytes = page.values.reduce(0) { $0 + $1.key.count + $1.value.count }
                node.copies.count(keys: page.values.count, bytes: bytes, of: shard)
                let (members, isRepair) = node.membership { $0.urgency(of: shard) }
                @Sendable func next() {
                    guard !page.nextPageToken.isEmpty else { return completion(.success(())) }
                    // A replica that catches up needs little, so it does not wait behind whole copies.
                    guard token.isEmpty, part.part == .records, part.since.isNone, part.buckets.isEmpty else {
                        return copy(part, from: page.nextPageToken, visit: visit, completion)
                    }
                    node.copies.takeTurn(members: members) {
                        copy(part, from: page.nextPageToken, visit: visit) { result in
                            node.copies.endTurn()
                            completion(result)
                        }
                    }
                }
                let pause = node.copies.pause(after: bytes, isRepair: isRepair, now: node.environment.now)
                if pause == 0 { next() } else { node.environment.after(milliseconds: pause, next) }
            } catch { completion(.failure(error)) }
        }
    }

    /// Copies all records. The horizon says that the replica has the last word on all older versions, so it comes with
    /// the last page.
    func copyAll(view: UInt64, _ completion: @escaping Completion) {
        copy(
            ShardCopy(part: .records, view: view),
            visit: { if $0.nextPageToken.isEmpty { _ = raiseHorizon(to: $0.horizon) } },
            completion
        )
    }

    func raiseHorizon(to version: Version) -> Result<Void, RPCError> {
        let isRaised: Void? = change { stream, store in
            guard version > store.horizon else { return }
            store.raiseHorizon(to: version)
            stream.log?.append(.horizon(version))
        }
        return isRaised == nil ? .failure(.replicaEnded) : .success(())
    }

    /// Merges a page: the greater version of a key wins.
    func take(_ page: GetShardContentsResponse) throws(RPCError) {
        if !page.calls.isEmpty {
            let isMerged = node.withStream(shard) { stream in
                guard stream.generation == generation else { return false }
                defer { stream.releaseWitnessed() }
                return page.calls.withUnsafeBytes {
                    stream.calls.merge($0, in: stream.store) { node.budget.admitsLargeResult }
                }
            }
            guard isMerged else { throw .replicaEnded }
        }
        let (context, pool) = (node.context, node.pool)
        for value in page.values {
            // R13: the replicas of a full shard may hold a little more than the limit, and so may this one.
            let hasRoom = pool.allocatedBytes < pool.limitBytes + pool.limitBytes / 8
            guard let isStored = change({ $0.put(value, in: $1, ignoresLimit: hasRoom, context) }) else {
                throw .replicaEnded
            }
            if isStored { continue }
            let message = "the memory limit of \(pool.limitBytes) bytes is reached: raise --max-memory"
            throw RPCError(.resourceExhausted, message, reason: .memoryFull)
        }
    }

    /// Changes the store and the log under the shard's lock, so that both have the same order.
    /// - Returns: nil = the replica has ended, or another attempt has completed it.
    func change<Result>(_ body: (inout ShardStream, ShardStore) -> Result) -> Result? {
        node.withStream(shard) { stream in
            guard stream.generation == generation, let store = stream.store, stream.beginMixing() else { return nil }
            return body(&stream, store)
        }
    }

    /// R14: goes on when the disk has all that the replica has. While the disk fails or lacks records, that waits.
    func flush(_ completion: @escaping Completion) {
        guard node.generation(of: shard) == generation else { return completion(.failure(.replicaEnded)) }
        guard let log = node.log, !node.ablations.contains(.kept) else { return completion(.success(())) }
        log.whenFlushed(isForWrite: false) { isDurable in
            if isDurable { return completion(.success(())) }
            node.environment.after(milliseconds: node.times.heartbeat) { flush(completion) }
        }
    }

    /// Runs `body` under the shard's lock, unless the replica has ended.
    func update(_ body: (inout ShardStream) -> Void) -> Result<Void, RPCError> {
        node.withStream(shard) { $0.generation == generation ? .success(body(&$0)) : .failure(.replicaEnded) }
    }

    /// Nil = the replica has ended.
    func withStore<Result>(_ body: (ShardStore) -> Result) -> Result? {
        node.withStores { node.withStream(shard) { $0.generation == generation ? $0.store : nil }.map(body) }
    }

    /// Goes on as soon as the stream has come so far. Fails if that takes long: the coordinator tries again.
    func wait(
        until isReached: @escaping @Sendable (borrowing ShardStream) -> Bool,
        since start: MonotonicTime? = nil,
        _ completion: @escaping Completion
    ) {
        let now = node.environment.now
        let start = start ?? now
        switch node.withStream(shard, { $0.generation == generation ? isReached($0) : nil }) {
        case nil: completion(.failure(.replicaEnded))
        case true?: completion(.success(()))
        case false? where now > start + node.times.silence:
            completion(.failure(RPCError(.unavailable, "the primary's stream does not arrive", reason: .notReady)))
        case false?:
            node.environment.after(milliseconds: 2 + now.milliseconds(since: start) / 2) {
                wait(until: isReached, since: start, completion)
            }
        }
    }

    /// Runs steps one after the other, until one fails.
    static func run(_ steps: ArraySlice<Step>, _ completion: @escaping Completion) {
        guard let step = steps.first else { return completion(.success(())) }
        step { result in
            if case .success = result { run(steps.dropFirst(), completion) } else { completion(result) }
        }
    }
}

extension ShardStream {
    /// Merges a record of a page. False = there is no memory for it.
    mutating func put(
        _ value: ShardValue,
        in store: ShardStore,
        ignoresLimit: Bool,
        logs: Bool = true,
        _ context: StreamContext
    )
        -> Bool
    {
        let deadline = TimeToLive.deadline(
            ttlMilliseconds: max(0, value.ttlMillisecondsRemaining),
            now: context.now.milliseconds
        )
        return value.key.withUnsafeBytes { key in
            value.value.withUnsafeBytes { bytes in
                var record = StreamEntry.Record(key: key)
                if value.kind == .live {
                    record = .init(key: key, value: bytes, deadline: min(deadline, TimeToLive.latest), kind: .live)
                }
                return put(record, value.version, in: store, ignoresLimit: ignoresLimit, logs: logs, context)
            }
        }
    }
}

extension RPCError {
    static let replicaEnded = RPCError(.cancelled, "the replica has ended")
}

extension Node {
    /// S8, S9: a joining replica catches up with the stream, and then copies the records and the calls. So its source
    /// has every entry that was made without regard to it.
    func copy(_ shard: Int, joined: UInt64, from source: String, id: UInt64) {
        let copier = ShardCopier(self, shard: shard, from: source, view: joined, id: id)
        copies.begin(shard, id: id, from: source, now: environment.now)
        let pages: [ShardCopier.Step] = [
            { copier.wait(until: { $0.isCaughtUp }, $0) },
            { [self] in copyRecords(copier, $0) },
            { [self] next in
                if ablations.contains(.copyCalls) { return next(.success(())) }
                copier.copy(ShardCopy(part: .calls, view: joined), next)
            },
            { next in next(copier.update { $0.hasAllPages = true }) },
        ]
        let completion: [ShardCopier.Step] = [
            { next in next(copier.update { $0.complete() }) },
            { copier.flush($0) },
            { next in next(copier.update { $0.completionIsFlushed() }) },
        ]
        let steps = (withStream(shard) { $0.hasAllPages } ? [] : pages) + completion
        ShardCopier.run(steps[...]) { [self] result in
            copies.end(shard, id: id)
            step(.copied(shard: shard, id: id, result))
        }
    }

    private func copyRecords(_ copier: ShardCopier, _ completion: @escaping ShardCopier.Completion) {
        let (kept, opening, streamStart) = withStream(copier.shard) {
            ($0.mark, $0.opening, $0.publication?.streamStart ?? 0)
        }
        let view = max(copier.view, opening.view)
        guard var mark = kept else { return copier.copyAll(view: view, completion) }
        // R9: the replica began with a kept copy. After a loss of its memory, the shard may lack committed records.
        if mark.version.view < streamStart, !ablations.contains(.markStream) { mark.isExact = false }
        CatchUp(copier, mark, view: view).run(completion)
    }

    // MARK: A new primary

    func gather(_ shard: Int, view: UInt64, from name: String) {
        gatherTail(ShardCopier(self, shard: shard, from: name, view: view)) { isDone in
            self.step(.gathered(shard: shard, view: view, node: name, isDone: isDone))
        }
    }

    /// S7. An answer counts only in the view that it was given in, and before this replica orders.
    private func gatherTail(_ copier: ShardCopier, isLarge: Bool = false, _ end: @escaping @Sendable (Bool) -> Void) {
        let (after, entry) = withStream(copier.shard) { ($0.last, $0.publication?.viewEntry) }
        let request = GatherRequest(
            shard: copier.shard,
            view: copier.view,
            after: after,
            views: entry.map { [$0] } ?? []
        )
        environment.send(request, to: copier.source, timeoutMilliseconds: UInt32(isLarge ? times.bulk : times.silence))
        {
            [self] result in
            guard case .success(let response) = result else {
                guard case .failure(let error) = result, error.reason == .indeterminate else { return end(false) }
                guard isLarge else { return gatherTail(copier, isLarge: true, end) }
                // R8: a replica that answers heartbeats, but gives no tail, is dropped all the same.
                if error.code == .deadlineExceeded, withStream(copier.shard, { $0.view == copier.view }) {
                    step(.unanswered(node: copier.source))
                }
                return end(false)
            }
            let context = context
            let isTaken = withStream(copier.shard) { stream in
                guard stream.generation == copier.generation, stream.view == copier.view, !stream.role.isPrimary
                else { return false }
                return response.entries.withUnsafeBytes { entries in
                    guard StreamEntry.check(entries) else { return false }
                    stream.extend(entries, shift: ClockShift(theirs: response.now, ours: context.now), context)
                    return entries.isEmpty || stream.last > after
                }
            }
            if isTaken, !response.entries.isEmpty { gatherTail(copier, end) } else { end(isTaken) }
        }
    }
}
