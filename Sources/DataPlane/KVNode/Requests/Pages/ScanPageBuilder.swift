import KVCore
import KVMembership
import KVRedisKeys
import KVReplica
import KVServerProtocol
import KVStorage
import KVWire

/// The position at which a scan continues. Clients treat it as opaque.
struct ScanToken {
    var shard: Int
    /// The position within the shard, or nil at its beginning.
    var page: PageToken?
    /// Whether another node has forwarded the request, in which case its recipient must not forward it again.
    var isForwarded = false

    func isOfTable(process: UInt64, replicaID: UInt64) -> Bool {
        guard let page else { return false }
        let identity = NumericCursor.identity(process: process, replicaID: replicaID)
        return (page.incarnation, page.store) == (process, replicaID)
            || (page.incarnation, page.store) == (identity, 0)
    }

    var bytes: [UInt8] {
        var bytes: [UInt8] = [isForwarded ? 1 : 0]
        bytes.append(bytesOf: UInt32(shard))
        return bytes + (page?.bytes ?? [])
    }
}

extension ScanToken {
    /// Parses a token. Returns nil if it is malformed.
    init?(_ bytes: [UInt8]) {
        guard bytes.count == 5 || bytes.count == 5 + PageToken.byteCount, bytes[0] <= 1 else { return nil }
        let shard = bytes.withUnsafeBytes { $0.loadUnaligned(fromByteOffset: 1, as: UInt32.self) }
        self.init(shard: Int(shard), page: PageToken(Array(bytes[5...])), isForwarded: bytes[0] == 1)
    }
}

/// Builds one page of a Scan in small steps. A page begins at a shard's primary, and continues into the next shard if
/// it has room and this node can serve that shard.
///
/// A follower adds its shard only as a whole. If the shard does not fit, or has a value past its deadline, the page
/// ends before it. So every position in a token is that of a primary, to which any node can route the next request.
///
/// Like any read, the page is sent only once its newest record is committed (rule S4 of docs/internals/replication.md).
final class ScanPageBuilder: ShardPage {
    struct Place {
        let shard: Int
        let store: ShardRecords
        let isPrimary: Bool
        /// Whether the token was from another table, so that its shard begins again.
        let isRestart: Bool
        /// Includes the records that the page has examined in this shard.
        var dependency: Dependency
        /// The position at which the scan continues, or nil at the end of the shard.
        var cursor: ScanCursor?
    }

    /// The page at the end of a shard.
    private struct Boundary {
        let place: Place
        let bytes: Int
        let frameBytes: Int
    }

    /// The room that is reserved for the response's other fields, such as the page token.
    private static let responseOverheadBytes = 128
    /// A page ends after this many steps or milliseconds, even if it is empty.
    private static let maxSteps = 256
    private static let maxMilliseconds = UInt64(50)
    /// A larger shard is left to its primary. A round trip costs less than reading it in vain.
    private static let maxFollowerRecords = 4096

    private let loop: LoopContext
    private let service: ScanService
    private let selection: ScanSlice.Selection
    private let maxPageBytes: Int
    private let namedLayout: NamedLayout?
    private let lastShard: Int
    /// The encoder of Redis-style numeric page tokens, or nil if the caller uses ordinary tokens.
    private let numeric: NumericCursor?
    private let endAt: MonotonicTime
    private let isInSequence: Bool
    private var place: Place
    /// Where `place` has begun, or nil in the page's first shard.
    private var boundary: Boundary?
    /// The size of the page's keys and values.
    private var bytes = 0
    private var stepsLeft = ScanPageBuilder.maxSteps
    private var expiry: PageExpiry

    var dependency: Dependency { place.dependency }

    init(
        _ loop: LoopContext,
        service: ScanService,
        _ request: ScanRequest,
        for caller: Caller,
        at place: Place,
        shards: ClosedRange<Int>,
        now: MonotonicTime
    ) {
        precondition(place.isPrimary, "a page begins at a primary, so that it always advances")
        self.loop = loop
        self.service = service
        selection = ScanSlice.Selection(request, for: caller)
        maxPageBytes = request.maxPageBytes
        namedLayout = service.namedLayout(of: request)
        self.place = place
        isInSequence = !place.isRestart
        expiry = PageExpiry(loop)
        lastShard = shards.upperBound
        numeric = NumericCursor(for: request, shards: shards, of: loop.node.shardCount)
        endAt = now + Self.maxMilliseconds
    }

    func step(now: MonotonicTime, _ parts: borrowing ResponseParts<ScanResponse>) throws(RPCError) -> Bool {
        let isFirst = stepsLeft == Self.maxSteps
        if isFirst || bytes < maxPageBytes && stepsLeft > 0 && now < endAt {
            stepsLeft -= 1
            if place.cursor != nil || beginNextShard(now: now, frameBytes: parts.byteCount),
                try addSlice(now: now, to: parts)
            {
                return false
            }
        }
        if !place.isPrimary, place.cursor != nil, let boundary {
            parts.truncate(to: boundary.frameBytes)
            place = boundary.place
        }
        // Sharding deletes the old records only after its cutover, so a layout that still holds has held throughout.
        if let namedLayout, let refusal = loop.withReplica(place.shard, { $0.refusal(of: namedLayout) }) {
            throw refusal.error(method: .scan, node: loop.node)
        }
        finish(parts)
        return true
    }

    /// Moves on to the next shard if possible. A page can wait for only one shard's commit, so its records from the
    /// current shard must already be committed.
    private func beginNextShard(now: MonotonicTime, frameBytes: Int) -> Bool {
        guard place.shard < lastShard,
            loop.withReplica(place.shard, { dependency.isMet(by: $0.progress) }),
            let next = service.scanPlace(ScanToken(shard: place.shard + 1), now: now),
            next.isPrimary || suitsFollower(next)
        else { return false }
        boundary = Boundary(place: place, bytes: bytes, frameBytes: frameBytes)
        place = next
        return true
    }

    /// Whether the whole next shard is likely to fit, if it adds as much as the current one has. Each member purges its
    /// tombstones by itself, so only primaries list them.
    private func suitsFollower(_ next: Place) -> Bool {
        let shardBytes = bytes - (boundary?.bytes ?? 0)
        guard !selection.withDeleted, bytes + shardBytes <= maxPageBytes else { return false }
        let statistics = loop.withStores { isHosted(next) ? next.store.statistics : nil }
        return statistics.map { $0.liveCount + $0.tombstoneCount <= Self.maxFollowerRecords } ?? false
    }

    private func isHosted(_ place: Place) -> Bool { loop.table.records(place.shard) == place.store }

    /// Adds the records of one step. Returns false if the page must end before them.
    private func addSlice(now: MonotonicTime, to parts: borrowing ResponseParts<ScanResponse>) throws(RPCError) -> Bool
    {
        let frameBytes = parts.byteCount
        guard let (slice, next) = loop.withStores({ read(now: now, into: parts) }) else { return false }
        place.dependency.include(slice.newest)
        let areExpiredGone =
            if place.isPrimary {
                try expiry.expire(slice.expired, for: &place.dependency, now: now)
            } else {
                slice.expired.isEmpty || loop.node.ablations.contains(.pageExpires)
            }
        guard areExpiredGone else {
            parts.truncate(to: frameBytes)
            return false
        }
        place.cursor = next
        bytes += slice.bytes
        return true
    }

    /// Appends the records of one step. Returns nil if they do not fit into the page, or the replica is gone.
    private func read(
        now: MonotonicTime,
        into parts: borrowing ResponseParts<ScanResponse>
    ) -> (slice: ScanSlice, next: ScanCursor?)? {
        let store = place.store
        guard let from = place.cursor, isHosted(place) else { return nil }
        let frameBytes = parts.byteCount
        let isEmpty = bytes == 0
        let budget = 4 * LoopContext.stepBudget
        // If the first records overflow the response, try again with a single record.
        for maxBytes in [maxPageBytes - bytes, 1] {
            var slice = ScanSlice(selection, now: now)
            var next = store.scan(from: from, prefix: selection.prefix, maxBytes: maxBytes, budget: budget) {
                slice.add($0, to: parts)
            }
            if let numeric, let cursor = next { next = numeric.advance(cursor, in: store) { slice.add($0, to: parts) } }
            let fits = parts.byteCount + Self.responseOverheadBytes <= loop.settings.maxResponseBytes
            if fits || isEmpty && maxBytes == 1 { return (slice, next) }
            parts.truncate(to: frameBytes)
            if !isEmpty { break }
        }
        return nil
    }

    private func finish(_ parts: borrowing ResponseParts<ScanResponse>) {
        var next = place.shard < lastShard ? ScanToken(shard: place.shard + 1) : nil
        if let cursor = place.cursor {
            var process = loop.node.process
            var store = dependency.replicaID
            if numeric != nil {
                process = NumericCursor.identity(process: process, replicaID: store)
                store = 0
            }
            let page = PageToken(incarnation: process, store: store, cursor: cursor)
            next = ScanToken(shard: place.shard, page: page)
        }
        var rest = ScanResponse(isInSequence: isInSequence)
        if let next {
            rest.nextPageToken = numeric.map { $0.encode($0.issue(next)) } ?? next.bytes
            rest.nextShard = next.shard
        }
        parts.append(rest)
    }
}
