import KVServing
import KVCore
import KVMembership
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
/// Like any read, the page is sent only once its newest record is committed (rule S4 of docs/replication.md).
final class ScanAnswer: LongAnswer {
    struct Place {
        let shard: Int
        let store: ShardStore
        let replicaID: UInt64
        /// The position at which the scan continues, or nil at the end of the shard.
        var cursor: ScanCursor?
    }

    /// An upper bound on an item's encoding overhead, in addition to its key and value.
    private static let itemBytes = 48
    /// A page ends after this many steps or milliseconds, even if it is empty.
    private static let maxSteps = 256
    private static let maxMilliseconds = UInt64(50)

    private let loop: LoopContext
    private let service: ScanService
    private let request: ScanRequest
    /// The request's frame, without its payload.
    private let frame: NodeRequest
    private let lastShard: Int
    /// The encoder of Redis-style numeric page tokens, or nil if the caller uses ordinary tokens.
    private let numeric: NumericCursor?
    private let endAt: MonotonicTime
    private var place: Place
    /// The newest version of the current shard that the page depends on.
    private var newest = Version.none
    private var bytes = 0
    private var stepsLeft = ScanAnswer.maxSteps
    /// Where the response begins in the output.
    private var start: Int?

    init(
        _ loop: LoopContext,
        service: ScanService,
        _ request: ScanRequest,
        _ frame: NodeRequest,
        at place: Place,
        shards: ClosedRange<Int>,
        now: MonotonicTime
    ) {
        self.loop = loop
        self.service = service
        self.request = request
        self.frame = frame.with(payload: UnsafeRawBufferPointer(start: nil, count: 0))
        self.place = place
        lastShard = shards.upperBound
        numeric = NumericCursor(likeToken: request.pageToken, shards: shards)
        endAt = now + Self.maxMilliseconds
    }

    func step(now: MonotonicTime, output: OutputBuffer) -> Bool {
        let isFirst = start == nil
        if isFirst {
            start = output.count
            loop.frames.beginFrame(in: output)
        }
        if isFirst || bytes < request.maxPageBytes && stepsLeft > 0 && now < endAt {
            stepsLeft -= 1
            if place.cursor != nil || beginNextShard(now: now), loop.withStores({ read(now: now, output) }) {
                return false
            }
        }
        finish(now: now, output)
        return true
    }

    /// Moves on to the next shard if possible. A page can wait for only one shard's commit, so its records from the
    /// current shard must already be committed.
    private func beginNextShard(now: MonotonicTime) -> Bool {
        guard place.shard < lastShard,
            loop.withReplica(place.shard, { $0.replicaID == place.replicaID && $0.isReadable(newest) }),
            let next = service.scanPlace(ScanToken(shard: place.shard + 1), now: now)
        else { return false }
        place = next
        newest = .none
        return true
    }

    /// Appends the records of one step. Returns false, and appends nothing, if they do not fit into the page or the
    /// replica is gone.
    private func read(now: MonotonicTime, _ output: OutputBuffer) -> Bool {
        guard let from = place.cursor, loop.table.store(place.shard)?.takeUnretainedValue() === place.store else {
            return false
        }
        // If the first records overflow the response, try again with a single record.
        for maxBytes in [request.maxPageBytes - bytes, 1] {
            var part = ScanResponse()
            var added = 0
            func take(_ record: RecordView) -> Bool {
                guard record.key.begins(with: request.prefix) else { return false }
                // Count omitted records too: a key's absence must not be revealed before its deletion is committed.
                newest = max(newest, record.version)
                guard record.hasValue(at: now) else { return false }
                part.items.append(item(record, now: now))
                added += record.key.count + (request.keysOnly ? 0 : record.value.count)
                return true
            }
            var next = place.store.scan(
                from: from,
                maxBytes: maxBytes,
                budget: 4 * LoopContext.stepBudget,
                choosing: take
            )
            if let numeric, let cursor = next { next = numeric.advance(cursor, in: place.store, take) }
            let isEmpty = bytes == 0
            let size = output.count - start! + added + Self.itemBytes * part.items.count + 128
            guard size <= loop.settings.maxResponseBytes || isEmpty && maxBytes == 1 else {
                if isEmpty { continue } else { return false }
            }
            // Protobuf merges the repeated fields of concatenated messages, so the part can simply be appended.
            if !part.items.isEmpty { part.append(to: output) }
            place.cursor = next
            bytes += added
            break
        }
        return true
    }

    private func item(_ record: RecordView, now: MonotonicTime) -> ScanResponse.Item {
        ScanResponse.Item(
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

    private func finish(now: MonotonicTime, _ output: OutputBuffer) {
        var next = place.shard < lastShard ? ScanToken(shard: place.shard + 1) : nil
        if let cursor = place.cursor {
            var process = loop.node.process
            var store = place.replicaID
            if numeric != nil {
                process = NumericCursor.identity(process: process, replicaID: store)
                store = 0
            }
            let page = PageToken(incarnation: process, store: store, cursor: cursor)
            next = ScanToken(shard: place.shard, page: page)
        }
        if let next {
            ScanResponse(nextPageToken: numeric?.encode(next) ?? next.bytes, nextShard: next.shard).append(to: output)
        }
        loop.frames.endFrame(frame.requestID, from: start!, in: output)
        loop.holdPage(frame, from: start!, in: output, of: place.shard, place.replicaID, until: newest, now: now)
    }
}
