import KVCore
import KVDiskLog
import KVMembership
import KVReplica
import KVStatus
import KVStorage
import KVWire

/// One attempt to fill a joining replica from a member, page by page, with GetShardContents (rules S8, S9 and R9 of
/// docs/replication.md). New writes arrive meanwhile as the primary's entries.
///
/// The replica's `CatchUp` says what to do next, and keeps the progress. So an attempt may fail at any point, and the
/// next one goes on from there.
struct ShardCopier: Sendable {
    /// The estimated work of one slice of a scan over local records, in nanoseconds.
    static let sliceBudget = 300_000
    /// About what a record takes in memory besides its key and its value.
    private static let recordOverheadBytes = 48
    /// How many records a request may name as known, by the size limit of its method.
    private static let maxKnownRecords = 6000

    let handle: ReplicaHandle
    let source: String
    /// It is greater than those of the shard's earlier attempts.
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
            try change { $0.noteAllPagesCopied() }
        }
        try handle.update { $0.complete() }
        try await flush()
        try handle.update { $0.completionIsFlushed() }
    }

    private func copyRecords() async throws(RPCError) {
        let budget = node.slices.scanBudget(Self.sliceBudget)
        while let step = try change({ $0.nextCopyStep() }) {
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
            report { $0.obstacle = nil }
            let members = membership.read { $0.urgency(of: shard).members }
            try await task.wait { resume in copies.takeTurn(members: members) { resume(()) } }
        }
        defer { if needsTurn { copies.endTurn() } }
        while !pass.isComplete { try await advance(&pass) }
    }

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
        report { $0.noteSetback(.changedSource, now: node.environment.now) }
        pass.restart()
    }

    private func copyPage(of pass: inout CopyPass) async throws(RPCError) {
        let start = node.environment.now
        var selection = pass.selection
        if pass.comparesFirst {
            selection.summarize = true
            selection.hashSeed = node.pool.hashSeed
        }
        var page = try await fetch(selection, at: pass.pageToken)
        let known = try await confirm(page.summaries)
        if known.count < page.summaries.count / 2 {
            selection.summarize = false
            selection.known = Array(known.prefix(Self.maxKnownRecords))
            page = try await fetch(selection, at: pass.pageToken)
        }
        try await merge(page.values)
        pass.advance(past: page, from: source)
        try change { $0.notePage(of: pass, purgeVersion: page.purgeVersion) }
        try reportProgress(of: pass)
        try await pace(after: page, since: start)
    }

    private func compareDigests() async throws(RPCError) {
        RareBranch.digestsCompared.reach()
        // Digests do not cover deadlines, so uncertain ones make all buckets suspect.
        let digests = try hasUncertainDeadlines ? [] : try await fetch(ShardCopy(part: .digests)).digests
        if digests.isEmpty { RareBranch.uncertainDeadlines.reach() }
        try change { $0.compare(digests: digests) }
        report { $0.noteSetback(.missedDeletes, now: node.environment.now) }
    }

    /// Copies the deduplication table.
    private func copyCalls() async throws(RPCError) {
        var token: [UInt8] = []
        repeat {
            let page = try await fetch(ShardCopy(part: .calls), at: token)
            guard try change({ $0.merge(callPage: page.calls) }) else {
                throw RPCError(.internal, "\(source) has sent a malformed deduplication table")
            }
            token = page.nextPageToken
        } while !token.isEmpty
    }

    // MARK: Pages

    /// Calls GetShardContents at the source.
    private func fetch(_ selection: ShardCopy, at token: [UInt8] = []) async throws(RPCError)
        -> GetShardContentsResponse
    {
        try await waitForDisk()
        var selection = selection
        selection.view = try change { $0.willRequestPage() }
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
        let sliceCount = 2 * max(1, node.slices.pageBytes / 32)
        var known: [UInt64] = []
        for start in stride(from: 0, to: summaries.count, by: sliceCount) {
            if start > 0 { try await sleep(milliseconds: 0) }
            try change { replica in
                for index in stride(from: start, to: min(start + sliceCount, summaries.count - 1), by: 2) {
                    let summary = RecordSummary(hash: summaries[index], stamp: summaries[index + 1])
                    if replica.confirm(summary, unless: isLate) { known.append(summary.id) }
                }
            }
        }
        return known
    }

    /// Merges a page that has just arrived.
    ///
    /// Many pages may arrive together, on the event loop for whose answers all commits wait. So that loop merges only
    /// the first slice of each, and a timer's thread the others.
    private func merge(_ values: [ShardValue]) async throws(RPCError) {
        let arrival = node.environment.now
        let isLate = try lateDeadlines()
        let limit = node.pool.limitBytes
        let sliceBytes = min(node.slices.pageBytes, limit == 0 ? .max : max(1, limit / 512))
        var rest = values[...]
        while !rest.isEmpty {
            var bytes = 0
            let slice = rest.prefix { value in
                defer { bytes += value.key.count + value.value.count + Self.recordOverheadBytes }
                return bytes < sliceBytes
            }
            try await waitForMemory()
            guard try change({ $0.merge(slice, isLate: isLate, now: arrival) }) else { throw lackOfMemory() }
            rest = rest.dropFirst(slice.count)
            if !rest.isEmpty { try await sleep(milliseconds: 0) }
        }
    }

    // MARK: The replica

    /// Runs `body` under the shard's lock, unless the replica is dropped or complete, or a later attempt has begun.
    private func change<Result>(_ body: (inout ShardReplica) -> Result) throws(RPCError) -> Result {
        let result = try handle.update { $0.copyID == id && $0.markInconsistent() ? Result?.some(body(&$0)) : nil }
        guard let result else { throw .replicaEnded }
        return result
    }

    /// Runs one slice of a scan over the replica's own records, and lets requests have their turn.
    private func runSlice(_ body: (inout ShardReplica) -> Void) async throws(RPCError) {
        try await waitForDisk()
        try change(body)
        report { $0.noteAdvance(to: 0, now: node.environment.now) }
        try await sleep(milliseconds: 1)
    }

    /// Whether the expiry times from the disk may be late, so that the member's must replace them.
    private var hasUncertainDeadlines: Bool {
        get throws(RPCError) {
            try change { $0.catchUp?.hasDiskDeadlines == true } && handle.replicas.deadlines.areUncertain
        }
    }

    /// Returns a test for the records that have such an expiry time.
    private func lateDeadlines() throws(RPCError) -> (RecordView) -> Bool {
        guard try hasUncertainDeadlines else { return { _ in false } }
        // These will be exact once the time is agreed, which the member's may never be.
        let provisional = handle.replicas.deadlines.provisional(in: shard)
        return { $0.expiresAt != 0 && provisional?.contains($0) != true }
    }

    // MARK: Waiting

    /// Waits until the replica's no-op entry is replicated. The source then has each entry that was not sent here.
    private func waitForEntries() async throws(RPCError) {
        let start = node.environment.now
        while try !handle.update({ $0.isCaughtUp }) {
            let waited = node.environment.now.milliseconds(since: start)
            guard waited <= node.times.silence else {
                throw RPCError(.unavailable, "the primary's entries do not arrive", reason: .notReady)
            }
            try await sleep(milliseconds: 2 + waited / 2)
        }
    }

    /// Waits while the disk is behind. Otherwise a fast network would overflow the write-ahead log's buffer.
    private func waitForDisk() async throws(RPCError) {
        while let log = node.log, log.records.isBusy {
            try change { _ in }
            RareBranch.copyWaitsForDisk.reach()
            report { $0.obstacle = .disk }
            log.flushSoon()
            try await sleep(milliseconds: 5)
        }
    }

    /// Waits while memory is being freed (R13).
    private func waitForMemory() async throws(RPCError) {
        while true {
            try change { _ in }
            switch membership.memory.admission(to: shard, membership) {
            case .now: return
            case .never: throw lackOfMemory()
            case .later:
                RareBranch.copyWaitsForMemory.reach()
                report { $0.obstacle = .memory }
                try await sleep(milliseconds: 20)
            }
        }
    }

    private func lackOfMemory() -> RPCError {
        RareBranch.noMemoryForCopy.reach()
        let message = "the memory limit of \(node.pool.limitBytes) bytes is reached: raise --max-memory"
        return RPCError(.resourceExhausted, message, reason: .memoryFull)
    }

    /// Waits until all of the replica's records are on the disk (R14). It retries while the disk fails.
    private func flush() async throws(RPCError) {
        guard let log = node.log, !node.ablations.contains(.kept) else { return }
        report { $0.obstacle = .disk }
        while try await !task.wait({ log.whenFlushed($0) }) {
            try await sleep(milliseconds: node.times.heartbeat)
            try handle.update { _ in }
        }
    }

    /// Keeps the rate limit. That may be more than a slow or busy host can spare, so a copy that only moves a replica
    /// also rests for as long as its page has taken, up to a heartbeat.
    private func pace(after page: GetShardContentsResponse, since start: MonotonicTime) async throws(RPCError) {
        let now = node.environment.now
        let isRepair = isRepair
        let rest = isRepair || page.values.isEmpty ? 0 : min(now.milliseconds(since: start), node.times.heartbeat)
        let pause = max(rest, copies.pause(after: page.copiedBytes, isRepair: isRepair, now: now))
        if pause > 0 { try await sleep(milliseconds: pause) }
    }

    private func sleep(milliseconds: UInt64) async throws(RPCError) {
        try await task.wait { resume in node.environment.after(milliseconds: milliseconds) { resume(()) } }
    }

    // MARK: Status

    private func report(_ body: (inout CopyStatus) -> Void) { copies.update(shard, id: id, body) }

    /// A pass that only makes up for an absence brings the copy no closer to its end.
    private func reportProgress(of pass: CopyPass) throws(RPCError) {
        let (stepCount, stripeCount) = try change { ($0.catchUp?.steps.count ?? 0, $0.records?.stripeCount ?? 1) }
        guard stepCount == 1, let cursor = PageToken(pass.pageToken)?.cursor else { return }
        report { $0.noteAdvance(to: cursor.share(ofStripes: stripeCount), now: node.environment.now) }
    }
}

extension GetShardContentsResponse {
    /// The bytes of the page's keys, values and summaries.
    fileprivate var copiedBytes: Int { values.reduce(8 * summaries.count) { $0 + $1.key.count + $1.value.count } }
}
