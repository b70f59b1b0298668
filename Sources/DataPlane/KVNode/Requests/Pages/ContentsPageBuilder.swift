import KVCore
import KVMembership
import KVReplica
import KVServerProtocol
import KVStorage
import KVWire
import Synchronization

/// Builds a GetShardContents response in small steps, for clients and for servers that copy the shard.
///
/// Like any read, the page is sent only once its newest record is committed (rule S4 of docs/internals/replication.md).
final class ContentsPageBuilder: ShardPage {
    static let maxPageBytes = 4 << 20
    /// An upper bound on a record's encoding overhead, in addition to its key and value.
    static let recordOverheadBytes = 48
    /// The room that is reserved for the response's other fields, such as the page token.
    private static let responseOverheadBytes = 128
    /// The number of steps after which a page ends: for a client, for a joining replica, and after a restart.
    private static let clientPageSteps = 4
    private static let copyPageSteps = 8
    private static let restartedPageSteps = 4
    /// A step for a joining replica may do this many times the work of a step for a client.
    private static let copyStepBudgetFactor = 16

    private let loop: LoopContext
    private let request: GetShardContentsRequest
    private let store: ShardRecords
    /// Selects the records that a joining replica needs. Nil if the page is for a client.
    private let copyFilter: CopyRecordFilter?
    /// The commit that the page must wait for. It covers every record that the scan has examined.
    private(set) var dependency: Dependency
    private let startCursor: ScanCursor
    /// Deletes the expired values that the scan finds. Nil on a follower, and for a stale read.
    private var expiry: PageExpiry?
    /// The keys of the expired values that a follower has left out. Only the primary can delete them, so the page must
    /// wait for it as a `FollowerPage`.
    let overdueKeys: OverdueKeys
    /// The position at which the scan continues, or nil at the end of the shard.
    private var cursor: ScanCursor?
    private var bytesLeft: Int
    /// The steps left before the page is sent, even if it is empty. The limit keeps other requests from waiting too
    /// long.
    private var stepsLeft: Int
    /// The size at which the page ends. It shrinks if the page turns out too large for a response.
    private var pageBytes: Int

    init(
        _ loop: LoopContext,
        _ request: GetShardContentsRequest,
        for caller: Caller,
        store: ShardRecords,
        dependency: Dependency,
        from cursor: ScanCursor,
        isPrimary: Bool
    ) {
        self.loop = loop
        self.request = request
        self.store = store
        copyFilter = request.copy.map(CopyRecordFilter.init)
        self.dependency = dependency
        overdueKeys = OverdueKeys(of: caller, forwarder: loop.node.forwarder)
        let isWholeShard = request.maxPageBytes == 0
        if isPrimary, !request.staleAllowed {
            expiry = isWholeShard ? PageExpiry(loop, maxKeyBytes: .max) : PageExpiry(loop)
        }
        startCursor = cursor
        self.cursor = cursor
        let pageSteps = request.copy == nil ? Self.clientPageSteps : Self.copyPageSteps
        // A page for a joining replica should fit without a restart, so that it covers the same records as the page of
        // summaries before it.
        let pageLimitBytes = min(Self.maxPageBytes, request.copy == nil ? .max : loop.settings.maxResponseBytes / 4)
        pageBytes = isWholeShard ? .max : min(request.maxPageBytes, pageLimitBytes)
        bytesLeft = pageBytes
        stepsLeft = isWholeShard ? .max : pageSteps
    }

    /// The size limit of the response to a request. A whole shard may be larger than any other response.
    static func maxBytes(for request: GetShardContentsRequest, _ loop: LoopContext) -> Int {
        max(loop.settings.maxResponseBytes, request.maxPageBytes == 0 ? loop.node.budget.maxWholeShardBytes : 0)
    }

    var maxBytes: Int { Self.maxBytes(for: request, loop) }

    /// Adds the next records to the response. Returns true when the page is complete.
    func step(now: MonotonicTime, _ parts: borrowing ResponseParts<GetShardContentsResponse>) throws(RPCError) -> Bool {
        guard let position = cursor, bytesLeft > 0, stepsLeft > 0 else {
            parts.append(try lastPart())
            return true
        }
        let part = try scan(from: position, now: now)
        let recordBytes = part.values.reduce(0) { $0 + $1.key.count + $1.value.count + Self.recordOverheadBytes }
        let summaryBytes = part.summaries.count * MemoryLayout<UInt64>.size
        if parts.byteCount + recordBytes + summaryBytes + Self.responseOverheadBytes <= maxBytes {
            parts.append(part)
        } else {
            try restartWithSmallerPage()
            parts.removeAll()
        }
        return false
    }

    /// Scans as many records as one step's budget allows.
    private func scan(from position: ScanCursor, now: MonotonicTime) throws(RPCError) -> GetShardContentsResponse {
        var part = GetShardContentsResponse()
        let since = request.copy?.since ?? .none
        let budget = LoopContext.stepBudget * (request.copy == nil ? 1 : Self.copyStepBudgetFactor)
        var expiredKeys: [[UInt8]] = []
        let didScan = loop.withStores {
            guard isSameReplica else { return false }
            cursor = store.scan(from: position, since: since, maxBytes: bytesLeft, budget: budget) { record in
                // Count omitted records too: a key's absence must not be revealed before its deletion is committed.
                dependency.include(record.version)
                if let bytes = copyFilter?.add(record, of: store, to: &part, now: now) {
                    bytesLeft -= bytes
                    return bytes > 0
                }
                if !record.hasValue(at: now) {
                    guard !request.staleAllowed, record.kind == .live else { return false }
                    expiredKeys.append(Array(record.key))
                    // A follower keeps room for the value, which may not have expired at the primary.
                    if expiry != nil { return false }
                } else {
                    part.values.append(ShardValue(record, now: now))
                }
                bytesLeft -= record.key.count + record.value.count
                return true
            }
            return true
        }
        guard didScan else { throw .stalePage(of: request.shard) }
        if expiry == nil, !loop.node.ablations.contains(.pageExpires) { try overdueKeys.add(expiredKeys) }
        let didExpireAll = try expiry?.expire(expiredKeys, for: &dependency, now: now)
        if didExpireAll == false {
            // End the page before this step, so that the next page scans these records again.
            guard request.maxPageBytes > 0 else { throw Overload.error }
            cursor = position
            stepsLeft = 0
            return GetShardContentsResponse()
        }
        stepsLeft -= 1
        return part
    }

    /// Whether the node still hosts the replica at which the page began.
    private var isSameReplica: Bool {
        // Compare replica ids, because a later replica of the shard may reuse the same store.
        loop.withReplica(request.shard) { $0.replicaID == dependency.replicaID }
    }

    /// Restarts a page that has outgrown the response limit, with a quarter of its size.
    private func restartWithSmallerPage() throws(RPCError) {
        if request.maxPageBytes == 0 { throw .shardTooLarge(request.shard, limit: maxBytes) }
        if pageBytes == 1 {
            throw RPCError(.internal, "a record of shard \(request.shard) exceeds the maximum response size")
        }
        pageBytes = max(1, min(pageBytes, maxBytes) / 4)
        cursor = startCursor
        overdueKeys.removeAll()
        bytesLeft = pageBytes
        stepsLeft = Self.restartedPageSteps
    }

    /// Returns the fields that follow the records, including the token for the next page.
    private func lastPart() throws(RPCError) -> GetShardContentsResponse {
        guard isSameReplica else { throw .stalePage(of: request.shard) }
        let token = cursor.map { PageToken(incarnation: loop.node.process, store: dependency.replicaID, cursor: $0) }
        var part = GetShardContentsResponse(nextPageToken: token?.bytes ?? [])
        if request.copy != nil { part.purgeVersion = store.purgeVersion }
        addClusterTimeForBackups(to: &part)
        return part
    }

    /// `backup` and `restore` read the cluster's time from a page that allows stale data.
    private func addClusterTimeForBackups(to part: inout GetShardContentsResponse) {
        guard request.staleAllowed, loop.node.clock.vote.agreed != nil else { return }
        part.wallMilliseconds = loop.node.clock.wall.milliseconds
    }
}
