import KVCore
import KVDiskLog
import KVMembership
import KVShard
import KVStorage
import KVWire

/// Fills a joining replica from a member on another node, page by page, with GetShardContents. Rules such as S8 are
/// those of docs/replication.md.
///
/// A member is an in-sync replica, and a view is a numbered list of the shard's replicas. During the copy, new writes
/// arrive separately, as entries of the primary's replication log.
struct ShardCopier: Sendable {
    typealias Completion = ReplicaHandle.Completion
    typealias Step = @Sendable (@escaping Completion) -> Void
    /// Returns how many members the shard has now, and whether it is under-replicated. Both set the copy's priority.
    typealias Urgency = @Sendable () -> (members: Int, lacksReplica: Bool)
    typealias Admission = @Sendable () -> JoinMemory.Admission

    /// The estimated work of one slice of a scan over local records, in nanoseconds.
    static let sliceBudget = 300_000

    /// How long to delay a page while the disk is behind. Otherwise a fast network would overflow the write-ahead log's
    /// buffer.
    private static let busyDiskMilliseconds: UInt64 = 5
    /// How long to delay the rest of a page while memory is being freed.
    private static let memoryMilliseconds: UInt64 = 20
    /// About what a record takes in memory besides its key and its value.
    private static let recordOverheadBytes = 48

    let handle: ReplicaHandle
    private let source: String
    /// The view in which the replica joined. The source must have adopted this view or a later one.
    let view: UInt64
    /// Distinguishes this copy from other attempts for the same shard.
    private let id: UInt64
    private let copies: Copies
    private let urgency: Urgency
    private let admission: Admission

    private var node: NodeContext { handle.node }
    private var shard: Int { handle.shard }

    init(
        _ handle: ReplicaHandle,
        from source: String,
        view: UInt64,
        id: UInt64,
        copies: Copies,
        urgency: @escaping Urgency,
        admission: @escaping Admission
    ) {
        self.handle = handle
        self.source = source
        self.view = view
        self.id = id
        self.copies = copies
        self.urgency = urgency
        self.admission = admission
    }

    /// Whether this is still the shard's latest copy. Another may replace it, for example if the source is dropped.
    private var isCurrent: Bool { copies.progress(of: shard)?.id == id }

    /// Runs the whole copy (S8, S9). The replica first catches up with the primary's replication log, and only then
    /// copies the records and the deduplication table. By then the source has every entry that the primary did not send
    /// here.
    func fill(_ completion: @escaping Completion) {
        copies.begin(shard, id: id, from: source, now: node.environment.now)
        let fetch: [Step] = [
            { handle.wait(until: { $0.isCaughtUp }, $0) },
            { copyRecords($0) },
            { next in
                if node.ablations.contains(.copyCalls) { return next(.success(())) }
                copy(ShardCopy(part: .calls, view: view), next)
            },
            { next in next(handle.update { $0.noteAllPagesCopied() }) },
        ]
        let finish: [Step] = [
            { next in next(handle.update { $0.complete() }) },
            { handle.flush($0) },
            { next in next(handle.update { $0.completionIsFlushed() }) },
        ]
        let steps = (handle.replicas.withReplica(shard) { $0.hasAllPages } ? [] : fetch) + finish
        Self.run(steps[...]) { result in
            copies.end(shard, id: id)
            completion(result)
        }
    }

    /// Copies all records, or only the differences if the node still has an older copy of the shard.
    private func copyRecords(_ completion: @escaping Completion) {
        let (kept, replicated, logStart) = handle.replicas.withReplica(shard) {
            ($0.catchUpPoint, $0.replicated, $0.replicaState?.logStart ?? 0)
        }
        let view = max(view, replicated.view)
        guard var catchUpPoint = kept else { return copyAll(view: view, completion) }
        // R9: if the shard has been recovered since the copy was kept, even the copy's committed records may be wrong.
        // Mark it as inexact, so that the catch-up compares digests.
        if catchUpPoint.version.view < logStart, !node.ablations.contains(.catchUpLog) { catchUpPoint.isExact = false }
        CatchUp(self, catchUpPoint, view: view).run(completion)
    }

    /// Fetches all pages of one part of the shard, within the rate limit, and merges them.
    /// - Parameter visit: called with each page after it is merged.
    func copy(
        _ part: ShardCopy,
        from token: [UInt8] = [],
        visit: @escaping @Sendable (GetShardContentsResponse) -> Void = { _ in },
        _ completion: @escaping Completion
    ) {
        guard isCurrent else { return completion(.failure(.replicaEnded)) }
        if let log = node.log, log.records.isBusy {
            guard handle.exists else { return completion(.failure(.replicaEnded)) }
            RareBranch.copyWaitsForDisk.reach()
            log.flushSoon()
            return node.environment.after(milliseconds: Self.busyDiskMilliseconds) {
                copy(part, from: token, visit: visit, completion)
            }
        }
        let request = GetShardContentsRequest(
            shard: shard,
            pageToken: token,
            maxPageBytes: copies.pageBytes,
            copy: part
        )
        node.environment.send(request, to: source, timeoutMilliseconds: UInt32(node.times.bulk)) { result in
            switch result {
            case .failure(let error): completion(.failure(error))
            case .success(let page):
                merge(page, now: node.environment.now) { result in
                    guard case .success = result else { return completion(result) }
                    visit(page)
                    goOn(with: part, after: page, isFirst: token.isEmpty, visit: visit, completion)
                }
            }
        }
    }

    /// Fetches the pages that follow a merged one, when the rate limit allows it.
    private func goOn(
        with part: ShardCopy,
        after page: GetShardContentsResponse,
        isFirst: Bool,
        visit: @escaping @Sendable (GetShardContentsResponse) -> Void,
        _ completion: @escaping Completion
    ) {
        let bytes = page.values.reduce(0) { $0 + $1.key.count + $1.value.count }
        copies.count(keys: page.values.count, bytes: bytes, of: shard)
        let (members, isRepair) = urgency()
        let token = page.nextPageToken
        @Sendable func next() {
            guard !token.isEmpty else { return completion(.success(())) }
            // After its first page, a full copy waits for one of the few slots for long copies. Other transfers are
            // small, so they skip that queue.
            guard isFirst, part.part == .records, part.since.isNone, part.buckets.isEmpty else {
                return copy(part, from: token, visit: visit, completion)
            }
            copies.takeTurn(members: members) {
                copy(part, from: token, visit: visit) { result in
                    copies.endTurn()
                    completion(result)
                }
            }
        }
        let pause = copies.pause(after: bytes, isRepair: isRepair, now: node.environment.now)
        if pause == 0 { next() } else { node.environment.after(milliseconds: pause, next) }
    }

    /// Copies all records. The source's tombstone purge version is adopted only with the
    /// last page, because it implies that the replica is complete up to that version.
    func copyAll(view: UInt64, _ completion: @escaping Completion) {
        copy(
            ShardCopy(part: .records, view: view),
            visit: { if $0.nextPageToken.isEmpty { _ = raisePurgeVersion(to: $0.purgeVersion) } },
            completion
        )
    }

    /// Raises the replica's tombstone purge version (R11).
    func raisePurgeVersion(to version: Version) -> Result<Void, RPCError> {
        let isRaised: Void? = handle.change { replica, _ in replica.raisePurgeVersion(to: version) }
        return isRaised == nil ? .failure(.replicaEnded) : .success(())
    }

    /// Merges a page into the replica, from the record at `first` on. For each key, the greater version wins.
    ///
    /// Many pages may arrive together, on the event loop for whose answers all commits wait. So that loop merges only
    /// the first slice of each, and a timer's thread the others.
    /// - Parameter now: the time of the page's arrival, from which its times to live count.
    private func merge(
        _ page: GetShardContentsResponse,
        from first: Int = 0,
        now: MonotonicTime,
        _ completion: @escaping Completion
    ) {
        guard isCurrent, handle.exists else { return completion(.failure(.replicaEnded)) }
        if first == 0, !page.calls.isEmpty {
            let isMerged = handle.replicas.withReplica(shard) { replica in
                replica.replicaID == handle.replicaID && replica.merge(callPage: page.calls)
            }
            guard isMerged else { return completion(.failure(.replicaEnded)) }
        }
        // The decision about memory is dear when that is short, so it covers several records.
        var admittedBytes = 0
        var mergedBytes = 0
        for (index, value) in zip(first..., page.values[first...]) {
            guard mergedBytes < node.slices.pageBytes else {
                return node.environment.after(milliseconds: 0) { merge(page, from: index, now: now, completion) }
            }
            switch admittedBytes > 0 ? .now : admission() {
            case .now: if admittedBytes <= 0 { admittedBytes = node.pool.limitBytes / 512 }
            case .later:
                RareBranch.copyWaitsForMemory.reach()
                return node.environment.after(milliseconds: Self.memoryMilliseconds) {
                    merge(page, from: index, now: now, completion)
                }
            case .never: return completion(.failure(lackOfMemory()))
            }
            let bytes = value.key.count + value.value.count + Self.recordOverheadBytes
            admittedBytes -= bytes
            mergedBytes += bytes
            guard let isStored = handle.change({ replica, _ in replica.put(value, ignoresLimit: true, now: now) })
            else {
                return completion(.failure(.replicaEnded))
            }
            if !isStored { return completion(.failure(lackOfMemory())) }
        }
        completion(.success(()))
    }

    private func lackOfMemory() -> RPCError {
        RareBranch.noMemoryForCopy.reach()
        let message = "the memory limit of \(node.pool.limitBytes) bytes is reached: raise --max-memory"
        return RPCError(.resourceExhausted, message, reason: .memoryFull)
    }

    /// Runs asynchronous steps in order, until one fails.
    static func run(_ steps: ArraySlice<Step>, _ completion: @escaping Completion) {
        guard let step = steps.first else { return completion(.success(())) }
        step { result in
            if case .success = result { run(steps.dropFirst(), completion) } else { completion(result) }
        }
    }
}
