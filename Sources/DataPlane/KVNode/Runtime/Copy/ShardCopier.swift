import KVCore
import KVDiskLog
import KVMembership
import KVReplica
import KVStatus
import KVStorage
import KVWire

/// One attempt to fill a joining replica from a member, page by page, with GetShardContents (rules S8, S9 and R9 of
/// docs/internals/replication.md). New writes arrive meanwhile as the primary's entries.
///
/// The replica's `CatchUp` chooses the next step and records the progress. An attempt may therefore fail at any point,
/// and the next attempt resumes from there.
struct ShardCopier: Sendable {
    /// The estimated work of one slice of a scan over local records, in nanoseconds.
    static let sliceBudget = 300_000
    /// The approximate memory that a record uses in addition to its key and value.
    private static let recordOverheadBytes = 48
    /// The most records that a request may list as already known without exceeding the request size limit.
    private static let maxKnownRecords = 6000
    /// Each record's summary consists of two words: a hash and a stamp.
    private static let wordsPerSummary = 2
    /// How many bytes of a slice's budget are charged for checking one summary.
    private static let summaryCostBytes = 32
    /// A slice of a merge ends once it reaches the memory limit divided by this number.
    private static let slicesPerMemoryLimit = 512
    private static let slicePauseMilliseconds: UInt64 = 1
    private static let minEntryPollMilliseconds: UInt64 = 2
    private static let diskPollMilliseconds: UInt64 = 5
    private static let memoryPollMilliseconds: UInt64 = 20

    let handle: ReplicaHandle
    let source: String
    /// Identifies this attempt. Later attempts for the same shard have greater ids.
    let id: UInt64
    let task: NodeTask
    let copies: ShardCopyManager
    let membership: MembershipDriver

    private var node: NodeContext { handle.node }
    private var shard: Int { handle.shard }
    /// Whether the shard lacks a replica. Otherwise the copy only moves one.
    private var isRepair: Bool { membership.read { $0.urgency(of: shard).lacksReplica } }

    /// Returns when the replica has all records, also on its disk, and may become a member.
    func fill() async throws(RPCError) {
        if try !handle.update({ $0.hasAllPages }) {
            try await waitForEntries()
            try handle.update { $0.beginCopy(id: id) }
            try await copyRecords()
            if !node.ablations.contains(.copyCalls) { try await copyCalls() }
            try updateReplica { $0.noteAllPagesCopied() }
        }
        try handle.update { $0.complete() }
        try await flush()
        try handle.update { $0.completionIsFlushed() }
    }

    private func copyRecords() async throws(RPCError) {
        let budget = node.slices.scanBudget(Self.sliceBudget)
        while let step = try updateReplica({ $0.nextCopyStep() }) {
            switch step {
            case .fetch(let pass): try await copy(pass)
            case .compareDigests: try await compareDigests()
            case .markSuspects(let buckets, let cursor):
                try await runSlice { $0.markSuspects(in: buckets, from: cursor, budget: budget) }
            case .removeSuspects(let cursor): try await runSlice { $0.removeSuspects(from: cursor, budget: budget) }
            }
        }
    }

    /// Copies the remaining pages of a pass.
    private func copy(_ pass: CopyPass) async throws(RPCError) {
        var pass = pass
        if pass.hasPages, pass.source != source { restart(&pass) }
        // A repair fetches its first page at once, so that a small shard does not wait for large ones.
        if isRepair { try await advance(&pass) }
        let needsTurn = pass.isOfWholeShard && !pass.isComplete
        if needsTurn {
            updateStatus { $0.obstacle = nil }
            let members = membership.read { $0.urgency(of: shard).members }
            try await task.wait { resume in copies.takeTurn(members: members) { resume(()) } }
        }
        defer { if needsTurn { copies.endTurn() } }
        while !pass.isComplete { try await advance(&pass) }
    }

    /// Copies the next page, or restarts the pass if the source no longer accepts the page token.
    private func advance(_ pass: inout CopyPass) async throws(RPCError) {
        do {
            try await copyPage(of: &pass)
        } catch {
            guard error.reason == .stalePage, pass.hasPages else { throw error }
            restart(&pass)
        }
    }

    private func restart(_ pass: inout CopyPass) {
        RareBranch.passRestarted.reach()
        updateStatus { $0.noteSetback(.changedSource, now: node.environment.now) }
        pass.restart()
    }

    /// Copies one page. A pass that compares first fetches summaries, and fetches records only if some are missing.
    private func copyPage(of pass: inout CopyPass) async throws(RPCError) {
        let start = node.environment.now
        var selection = pass.selection
        if pass.comparesFirst {
            selection.summarize = true
            selection.hashSeed = node.pool.hashSeed
        }
        var page = try await fetch(selection, at: pass.pageToken)
        let known = try await confirm(page.summaries)
        if known.count < page.summaries.count / Self.wordsPerSummary {
            selection.summarize = false
            selection.known = Array(known.prefix(Self.maxKnownRecords))
            page = try await fetch(selection, at: pass.pageToken)
        }
        try await merge(page.values)
        pass.advance(past: page, from: source)
        try updateReplica { $0.notePage(of: pass, purgeVersion: page.purgeVersion) }
        try reportProgress(of: pass)
        try await pace(after: page, since: start)
    }

    private func compareDigests() async throws(RPCError) {
        RareBranch.digestsCompared.reach()
        // Digests do not cover deadlines, so uncertain ones make all buckets suspect.
        let digests = try hasUncertainDeadlines ? [] : try await fetch(ShardCopy(part: .digests)).digests
        if digests.isEmpty { RareBranch.uncertainDeadlines.reach() }
        try updateReplica { $0.compare(digests: digests) }
        updateStatus { $0.noteSetback(.missedDeletes, now: node.environment.now) }
    }

    /// Copies the remaining pages of the deduplication table.
    private func copyCalls() async throws(RPCError) {
        var token: [UInt8] = []
        let next = try updateReplica { $0.nextCallPage }
        if let next, next.source == source { token = next.token }
        if token.isEmpty {
            let cause: CopyObstacle = next == nil ? .dropped : .changedSource
            updateStatus { if $0.hasPartialCalls { $0.noteSetback(cause, now: node.environment.now) } }
        }
        do {
            repeat { token = try await copyCallPage(at: token) } while !token.isEmpty
        } catch {
            // If the source no longer accepts the token, the next attempt starts at the first page.
            if error.reason == .stalePage || error.code == .invalidArgument {
                try updateReplica { $0.nextCallPage = (source, []) }
            }
            throw error
        }
    }

    /// Copies one page of the deduplication table. Returns the next page's token, which is empty after the last page.
    private func copyCallPage(at token: [UInt8]) async throws(RPCError) -> [UInt8] {
        let start = node.environment.now
        let page = try await fetch(ShardCopy(part: .calls), at: token)
        let isWellFormed = try updateReplica { $0.merge(callPage: page.calls) }
        guard isWellFormed else { throw RPCError(.internal, "\(source) has sent a malformed deduplication table") }
        try updateReplica { $0.nextCallPage = (source, page.nextPageToken) }
        updateStatus { status in
            status.noteAdvance(to: 0, now: node.environment.now)
            status.hasPartialCalls = !page.nextPageToken.isEmpty
        }
        try await pace(after: page, since: start)
        return node.ablations.contains(.callPages) ? [] : page.nextPageToken
    }

    // MARK: Pages

    /// Calls GetShardContents at the source.
    private func fetch(_ selection: ShardCopy, at token: [UInt8] = []) async throws(RPCError)
        -> GetShardContentsResponse
    {
        try await waitForDisk()
        var selection = selection
        selection.view = try updateReplica { $0.willRequestPage() }
        let request = GetShardContentsRequest(
            shard: shard,
            pageToken: token,
            maxPageBytes: copies.pageBytes,
            copy: selection
        )
        let result: Result<GetShardContentsResponse, RPCError> = try await task.wait { resume in
            node.environment.send(request, to: source, timeoutMilliseconds: UInt32(node.times.bulk), resume)
        }
        let page = try result.get()
        copies.count(keys: page.values.count, bytes: page.copiedBytes, of: shard)
        return page
    }

    /// Returns the ids of the summarized records that the replica has.
    private func confirm(_ summaries: [UInt64]) async throws(RPCError) -> [UInt64] {
        let isLate = try lateDeadlines()
        let wordsPerSlice = Self.wordsPerSummary * max(1, node.slices.pageBytes / Self.summaryCostBytes)
        var known: [UInt64] = []
        for start in stride(from: 0, to: summaries.count, by: wordsPerSlice) {
            if start > 0 { try await yieldToOtherWork() }
            try updateReplica { replica in
                let end = min(start + wordsPerSlice, summaries.count - 1)
                for index in stride(from: start, to: end, by: Self.wordsPerSummary) {
                    let summary = RecordSummary(hash: summaries[index], stamp: summaries[index + 1])
                    if replica.confirm(summary, unless: isLate) { known.append(summary.id) }
                }
            }
        }
        return known
    }

    /// Merges a page that has just arrived.
    ///
    /// Many pages may arrive at once on the event loop that handles replication, and blocking that loop would delay all
    /// commits. The loop therefore merges only the first slice of each page, and a timer thread merges the rest.
    private func merge(_ values: [ShardValue]) async throws(RPCError) {
        let arrival = node.environment.now
        let isLate = try lateDeadlines()
        let limitBytes = node.pool.limitBytes
        let sliceBytes = min(
            node.slices.pageBytes,
            limitBytes == 0 ? .max : max(1, limitBytes / Self.slicesPerMemoryLimit)
        )
        var remaining = values[...]
        while !remaining.isEmpty {
            var bytes = 0
            let slice = remaining.prefix { value in
                defer { bytes += value.key.count + value.value.count + Self.recordOverheadBytes }
                return bytes < sliceBytes
            }
            try await waitForMemory()
            let didFit = try updateReplica { $0.merge(slice, isLate: isLate, now: arrival) }
            guard didFit else { throw outOfMemoryError() }
            remaining = remaining.dropFirst(slice.count)
            if !remaining.isEmpty { try await yieldToOtherWork() }
        }
    }

    // MARK: The replica

    /// Runs `body` under the shard's lock, unless the replica is dropped or complete, or a later attempt has begun.
    private func updateReplica<Result>(_ body: (inout ShardReplica) -> Result) throws(RPCError) -> Result {
        let result = try handle.update { replica -> Result? in
            guard replica.copyID == id, replica.markInconsistent() else { return nil }
            return .some(body(&replica))
        }
        guard let result else { throw .replicaEnded }
        return result
    }

    /// Throws if this attempt may no longer change the replica.
    private func checkIsCurrentAttempt() throws(RPCError) { try updateReplica { _ in } }

    /// Runs one slice of a scan over the replica's own records, and then pauses so that requests can be served.
    private func runSlice(_ body: (inout ShardReplica) -> Void) async throws(RPCError) {
        try await waitForDisk()
        try updateReplica(body)
        updateStatus { $0.noteAdvance(to: 0, now: node.environment.now) }
        try await sleep(milliseconds: Self.slicePauseMilliseconds)
    }

    /// Whether the expiry times loaded from disk may be too late, and must be replaced with those of the source.
    private var hasUncertainDeadlines: Bool {
        get throws(RPCError) {
            try updateReplica { $0.catchUp?.hasDiskDeadlines == true } && handle.replicas.deadlines.areUncertain
        }
    }

    /// Returns a predicate that matches the records whose expiry time may be too late.
    private func lateDeadlines() throws(RPCError) -> (RecordView) -> Bool {
        guard try hasUncertainDeadlines else { return { _ in false } }
        // Keep provisional expiry times. They become exact once the nodes agree on the time, whereas the source's may
        // never be exact.
        let provisional = handle.replicas.deadlines.provisional(in: shard)
        return { $0.expiresAt != 0 && provisional?.contains($0) != true }
    }

    // MARK: Waiting

    /// Waits until the replica's no-op entry is replicated. The source then has each entry that was not sent here.
    private func waitForEntries() async throws(RPCError) {
        let start = node.environment.now
        while try !handle.update({ $0.isCaughtUp }) {
            let waitedMilliseconds = node.environment.now.milliseconds(since: start)
            guard waitedMilliseconds <= node.times.silence else {
                throw RPCError(.unavailable, "the primary's entries are not arriving", reason: .notReady)
            }
            try await sleep(milliseconds: Self.minEntryPollMilliseconds + waitedMilliseconds / 2)
        }
    }

    /// Waits while the disk is behind. Otherwise a fast network would overflow the write-ahead log's buffer.
    private func waitForDisk() async throws(RPCError) {
        while let log = node.log, log.records.isBusy {
            try checkIsCurrentAttempt()
            RareBranch.copyWaitsForDisk.reach()
            updateStatus { $0.obstacle = .disk }
            log.flushSoon()
            try await sleep(milliseconds: Self.diskPollMilliseconds)
        }
    }

    /// Waits while memory is being freed (R13).
    private func waitForMemory() async throws(RPCError) {
        while true {
            try checkIsCurrentAttempt()
            switch membership.memory.admission(to: shard, membership) {
            case .now: return
            case .never: throw outOfMemoryError()
            case .later:
                RareBranch.copyWaitsForMemory.reach()
                updateStatus { $0.obstacle = .memory }
                try await sleep(milliseconds: Self.memoryPollMilliseconds)
            }
        }
    }

    private func outOfMemoryError() -> RPCError {
        RareBranch.noMemoryForCopy.reach()
        let message = "the memory limit of \(node.pool.limitBytes) bytes is reached: raise --max-memory"
        return RPCError(.resourceExhausted, message, reason: .memoryFull)
    }

    /// Waits until all of the replica's records are on the disk (R14). It retries while the disk fails.
    private func flush() async throws(RPCError) {
        guard let log = node.log, !node.ablations.contains(.kept) else { return }
        updateStatus { $0.obstacle = .disk }
        while try await !task.wait({ log.whenFlushed($0) }) {
            try await sleep(milliseconds: node.times.heartbeat)
            try handle.update { _ in }
        }
    }

    /// Pauses to enforce the copy rate limit. Even that rate may overload a slow or busy host, so a copy that only
    /// moves a replica pauses at least as long as the page took, up to one heartbeat interval.
    private func pace(after page: GetShardContentsResponse, since start: MonotonicTime) async throws(RPCError) {
        let now = node.environment.now
        let isRepair = isRepair
        let isCheap = page.values.isEmpty && (page.calls.isEmpty || page.nextPageToken.isEmpty)
        let idleMilliseconds = isRepair || isCheap ? 0 : min(now.milliseconds(since: start), node.times.heartbeat)
        let pause = max(idleMilliseconds, copies.pause(after: page.copiedBytes, isRepair: isRepair, now: now))
        if pause > 0 { try await sleep(milliseconds: pause) }
    }

    private func yieldToOtherWork() async throws(RPCError) { try await sleep(milliseconds: 0) }

    private func sleep(milliseconds: UInt64) async throws(RPCError) {
        try await task.wait { resume in node.environment.after(milliseconds: milliseconds) { resume(()) } }
    }

    // MARK: Status

    private func updateStatus(_ body: (inout CopyStatus) -> Void) { copies.update(shard, id: id, body) }

    /// Reports how far the copy has advanced. An extra pass that only fetches missed changes does not count.
    private func reportProgress(of pass: CopyPass) throws(RPCError) {
        let (stepCount, stripeCount) = try updateReplica {
            ($0.catchUp?.steps.count ?? 0, $0.records?.stripeCount ?? 1)
        }
        guard stepCount == 1, let cursor = PageToken(pass.pageToken)?.cursor else { return }
        updateStatus { $0.noteAdvance(to: cursor.share(ofStripes: stripeCount), now: node.environment.now) }
    }
}

extension GetShardContentsResponse {
    /// The bytes of the page's keys, values, summaries and deduplicated calls.
    fileprivate var copiedBytes: Int {
        let summaryBytes = summaries.count * MemoryLayout<UInt64>.size
        let callBytes = max(0, calls.count - DeduplicationPage.emptyBytes)
        return values.reduce(summaryBytes + callBytes) { $0 + $1.key.count + $1.value.count }
    }
}
