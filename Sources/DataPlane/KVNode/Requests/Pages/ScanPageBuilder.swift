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

/// Builds one page of a Scan in small steps. It continues into the next shard if the page has room and this node can
/// serve that shard.
///
/// Like any read, the page is sent only once its newest record is committed (rule S4 of docs/internals/replication.md).
final class ScanPageBuilder: ShardPage {
    struct Place {
        let shard: Int
        let store: ShardRecords
        /// Includes the records that the page has examined in this shard.
        var dependency: Dependency
        /// The position at which the scan continues, or nil at the end of the shard.
        var cursor: ScanCursor?
    }

    /// What one step has read.
    private struct Slice {
        let part: ScanResponse
        /// The size of the part's keys and values.
        let bytes: Int
        /// The keys that were left out because of their deadlines.
        let expired: [[UInt8]]
        let next: ScanCursor?
    }

    /// An upper bound on an item's encoding overhead, in addition to its key and value.
    private static let itemBytes = 48
    /// A page ends after this many steps or milliseconds, even if it is empty.
    private static let maxSteps = 256
    private static let maxMilliseconds = UInt64(50)

    private let loop: LoopContext
    private let service: ScanService
    private let request: ScanRequest
    /// The caller, if it may not read all keys with the request's prefix.
    private let limitedCaller: Caller?
    private let namedLayout: NamedLayout?
    private let lastShard: Int
    /// The encoder of Redis-style numeric page tokens, or nil if the caller uses ordinary tokens.
    private let numeric: NumericCursor?
    private let endAt: MonotonicTime
    private var place: Place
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
        self.loop = loop
        self.service = service
        self.request = request
        limitedCaller = request.prefix.withUnsafeBytes(caller.mayRead(record:)) ? nil : caller
        namedLayout = service.namedLayout(of: request)
        self.place = place
        expiry = PageExpiry(loop)
        lastShard = shards.upperBound
        numeric = NumericCursor(for: request, shards: shards, of: loop.node.shardCount)
        endAt = now + Self.maxMilliseconds
    }

    func step(now: MonotonicTime, _ parts: borrowing ResponseParts<ScanResponse>) throws(RPCError) -> Bool {
        let isFirst = stepsLeft == Self.maxSteps
        if isFirst || bytes < request.maxPageBytes && stepsLeft > 0 && now < endAt {
            stepsLeft -= 1
            if place.cursor != nil || beginNextShard(now: now),
                let slice = loop.withStores({ read(now: now, after: parts.byteCount) }),
                try expiry.expire(slice.expired, for: &place.dependency, now: now)
            {
                if !slice.part.items.isEmpty { parts.append(slice.part) }
                place.cursor = slice.next
                bytes += slice.bytes
                return false
            }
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
    private func beginNextShard(now: MonotonicTime) -> Bool {
        guard place.shard < lastShard,
            loop.withReplica(place.shard, { dependency.isMet(by: $0.progress) }),
            let next = service.scanPlace(ScanToken(shard: place.shard + 1), now: now)
        else { return false }
        place = next
        return true
    }

    /// Reads the records of one step. Returns nil if they do not fit into the page, or the replica is gone.
    private func read(now: MonotonicTime, after frameBytes: Int) -> Slice? {
        let store = place.store
        guard let from = place.cursor, loop.table.records(place.shard) == store else {
            return nil
        }
        // If the first records overflow the response, try again with a single record.
        for maxBytes in [request.maxPageBytes - bytes, 1] {
            var part = ScanResponse()
            var added = 0
            var expired: [[UInt8]] = []
            func take(_ record: RecordView) -> Bool {
                guard record.key.begins(with: request.prefix), limitedCaller?.mayRead(record: record.key) != false,
                    RecordSpace.record(record.key, hasNamePrefix: request.namePrefix)
                else { return false }
                // Count omitted records too: a key's absence must not be revealed before its deletion is committed.
                place.dependency.include(record.version)
                guard record.hasValue(at: now) || request.withDeleted && record.kind == .deleted else {
                    if record.kind == .live { expired.append(Array(record.key)) }
                    return false
                }
                part.items.append(item(record, now: now))
                added += record.key.count + (request.keysOnly ? 0 : record.value.count)
                return true
            }
            var next = store.scan(
                from: from,
                maxBytes: maxBytes,
                budget: 4 * LoopContext.stepBudget,
                choosing: take
            )
            if let numeric, let cursor = next { next = numeric.advance(cursor, in: store, take) }
            let isEmpty = bytes == 0
            let size = frameBytes + added + Self.itemBytes * part.items.count + 128
            guard size <= loop.settings.maxResponseBytes || isEmpty && maxBytes == 1 else {
                if isEmpty { continue } else { return nil }
            }
            return Slice(part: part, bytes: added, expired: expired, next: next)
        }
        return nil
    }

    private func item(_ record: RecordView, now: MonotonicTime) -> ScanResponse.Item {
        guard record.kind == .live else {
            return ScanResponse.Item(key: Array(record.key), version: record.version, deleted: true)
        }
        return ScanResponse.Item(
            key: Array(record.key),
            value: request.keysOnly ? [] : Array(record.value),
            ttlMillisecondsRemaining: TimeToLive.remainingMilliseconds(
                deadline: record.expiresAt,
                now: now.milliseconds
            ),
            version: record.version,
            valueBytes: record.value.count
        )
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
        if let next {
            let token = numeric.map { $0.encode($0.issue(next)) } ?? next.bytes
            parts.append(ScanResponse(nextPageToken: token, nextShard: next.shard))
        }
    }
}
