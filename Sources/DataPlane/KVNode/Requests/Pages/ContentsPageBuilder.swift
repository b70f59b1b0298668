import KVCore
import KVReplica
import KVServerProtocol
import KVStorage
import KVWire
import Synchronization

/// Builds a GetShardContents response in small steps, for clients and for servers that copy the shard.
///
/// Like any read, the page is sent only once its newest record is committed (rule S4 of docs/replication.md).
final class ContentsPageBuilder: ShardPage {
    static let maxPageBytes = 4 << 20
    /// An upper bound on a record's encoding overhead, in addition to its key and value.
    private static let recordBytes = 48

    private let loop: LoopContext
    private let request: GetShardContentsRequest
    private let store: ShardRecords
    /// Nil if the page is for a client.
    private let selection: CopyRecordFilter?
    /// Includes the records that the page has examined.
    private(set) var dependency: Dependency
    private let first: ScanCursor
    /// Nil if the page only shows this replica's copy, as a follower's or a stale one does.
    private var expiry: PageExpiry?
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
        store: ShardRecords,
        dependency: Dependency,
        from cursor: ScanCursor,
        expiresValues: Bool
    ) {
        self.loop = loop
        self.request = request
        self.store = store
        selection = request.copy.map(CopyRecordFilter.init)
        self.dependency = dependency
        if expiresValues { expiry = request.maxPageBytes == 0 ? PageExpiry(loop, maxKeyBytes: .max) : PageExpiry(loop) }
        first = cursor
        self.cursor = cursor
        let pageSteps = request.copy == nil ? 4 : 8
        // A copy's page should fit at once, so that it ends where its summaries do.
        let largest = min(Self.maxPageBytes, request.copy == nil ? .max : loop.settings.maxResponseBytes / 4)
        pageBytes = request.maxPageBytes == 0 ? .max : min(request.maxPageBytes, largest)
        bytesLeft = pageBytes
        stepsLeft = request.maxPageBytes == 0 ? .max : pageSteps
    }

    /// The size limit of the response to a request. A whole shard may be larger than any other response.
    static func maxBytes(for request: GetShardContentsRequest, _ loop: LoopContext) -> Int {
        max(loop.settings.maxResponseBytes, request.maxPageBytes == 0 ? loop.node.budget.maxWholeShardBytes : 0)
    }

    private var maxBytes: Int { Self.maxBytes(for: request, loop) }

    func step(now: MonotonicTime, _ parts: borrowing ResponseParts<GetShardContentsResponse>) throws(RPCError) -> Bool {
        guard let position = cursor, bytesLeft > 0, stepsLeft > 0 else {
            parts.append(try lastPart())
            return true
        }
        let part = try scan(from: position, now: now)
        let bytes = part.values.reduce(parts.byteCount) { $0 + $1.key.count + $1.value.count + Self.recordBytes }
        if bytes + 8 * part.summaries.count + 128 <= maxBytes {
            parts.append(part)
        } else {
            try retry()
            parts.removeAll()
        }
        return false
    }

    /// Scans as many records as one step's budget allows.
    private func scan(from position: ScanCursor, now: MonotonicTime) throws(RPCError) -> GetShardContentsResponse {
        var part = GetShardContentsResponse()
        let since = request.copy?.since ?? .none
        let budget = request.copy == nil ? LoopContext.stepBudget : 16 * LoopContext.stepBudget
        var expired: [[UInt8]] = []
        let isThere = loop.withStores {
            guard isStillThere else { return false }
            cursor = store.scan(from: position, since: since, maxBytes: bytesLeft, budget: budget) { record in
                // Count omitted records too: a key's absence must not be revealed before its deletion is committed.
                dependency.include(record.version)
                if let bytes = selection?.add(record, of: store, to: &part, now: now) {
                    bytesLeft -= bytes
                    return bytes > 0
                }
                if !record.hasValue(at: now) {
                    if expiry != nil, record.kind == .live { expired.append(Array(record.key)) }
                    return false
                }
                part.values.append(ShardValue(record, now: now))
                bytesLeft -= record.key.count + record.value.count
                return true
            }
            return true
        }
        guard isThere else { throw .stalePage(of: request.shard) }
        if try expiry?.expire(expired, for: &dependency, now: now) == false {
            guard request.maxPageBytes > 0 else { throw Overload.error }
            cursor = position
            stepsLeft = 0
            return GetShardContentsResponse()
        }
        stepsLeft -= 1
        return part
    }

    private var isStillThere: Bool {
        // Compare replica ids, because a later replica of the shard may reuse the same store.
        loop.withReplica(request.shard) { $0.replicaID == dependency.replicaID }
    }

    /// Restarts a page that has outgrown the response limit, with a quarter of its size.
    private func retry() throws(RPCError) {
        if request.maxPageBytes == 0 { throw .shardTooLarge(request.shard, limit: maxBytes) }
        if pageBytes == 1 {
            throw RPCError(.internal, "a record of shard \(request.shard) is larger than a response can be")
        }
        pageBytes = max(1, min(pageBytes, maxBytes) / 4)
        cursor = first
        bytesLeft = pageBytes
        stepsLeft = 4
    }

    private func lastPart() throws(RPCError) -> GetShardContentsResponse {
        guard isStillThere else { throw .stalePage(of: request.shard) }
        let token = cursor.map { PageToken(incarnation: loop.node.process, store: dependency.replicaID, cursor: $0) }
        var end = GetShardContentsResponse(nextPageToken: token?.bytes ?? [])
        if request.copy != nil { end.purgeVersion = store.purgeVersion }
        // `backup` and `restore` learn the cluster's time from such a page.
        if request.staleAllowed, loop.node.clock.vote.agreed != nil {
            end.wallMilliseconds = loop.node.clock.wall.milliseconds
        }
        return end
    }
}
