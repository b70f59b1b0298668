import KVCore
import KVStorage
import KVWire

/// A page of a shard's records, or all of them, in steps.
final class ContentsAnswer: LongAnswer {
    private static let maxPageBytes = 4 << 20
    /// A page ends after so many steps, even if it is empty. Others wait while it is sent.
    private static let maxPageSteps = 4

    private let handler: NodeHandler
    private let request: GetShardContentsRequest
    private let requestID: UInt32
    /// Of the shard's stores.
    private let generation: UInt64
    private let first: ScanCursor
    /// Nil = the shard's end is reached.
    private var cursor: ScanCursor?
    private var bytesLeft: Int
    private var stepsLeft: Int
    /// The page was too large, and is written again with one record.
    private var isRetry = false
    /// Where the response begins in the output.
    private var start: Int?

    init(
        _ handler: NodeHandler,
        _ request: GetShardContentsRequest,
        _ requestID: UInt32,
        generation: UInt64,
        from cursor: ScanCursor
    ) {
        self.handler = handler
        self.request = request
        self.requestID = requestID
        self.generation = generation
        first = cursor
        self.cursor = cursor
        (bytesLeft, stepsLeft) =
            request.maxPageBytes == 0 ? (.max, .max) : (min(request.maxPageBytes, Self.maxPageBytes), Self.maxPageSteps)
    }

    func step(now: UInt64, output: OutputBuffer) -> Bool {
        let maxPayloadBytes = handler.node.limits.maxPayloadBytes
        var page =
            start.map { ContentsPage(continuing: $0, in: output, maxPayloadBytes: maxPayloadBytes) }
            ?? ContentsPage(to: output, maxPayloadBytes: maxPayloadBytes)
        start = page.start
        guard let cursor, bytesLeft > 0, stepsLeft > 0 else {
            let token = cursor.map { PageToken(incarnation: handler.node.process, store: generation, cursor: $0) }
            page.finish(requestID, nextPageToken: token?.bytes ?? [], load: handler.writer.takeLoad())
            return true
        }
        do throws(RPCError) {
            guard scan(from: cursor, now: now, into: &page) else { throw handler.stale(request.shard) }
            if page.isTooLarge { try retry(page) }
            return false
        } catch {
            page.discard()
            handler.writer.error(requestID, error, to: output)
            return true
        }
    }

    /// Appends what one step may look at. Returns false if the store is gone.
    private func scan(from position: ScanCursor, now: UInt64, into page: inout ContentsPage) -> Bool {
        handler.withStores {
            guard handler.node.generation(of: request.shard) == generation,
                let store = handler.node.table[request.shard].store?.takeUnretainedValue()
            else { return false }
            var byteCount = 0
            cursor = store.scan(
                from: position,
                maxBytes: bytesLeft,
                budget: NodeHandler.stepBudget,
                withTombstones: request.withTombstones,
                now: now
            ) {
                byteCount += $0.key.count + $0.value.count
                page.append(
                    key: $0.key,
                    value: $0.value,
                    version: $0.version,
                    expiresAt: $0.expiresAt,
                    kind: $0.kind,
                    now: now
                )
            }
            bytesLeft -= byteCount
            stepsLeft -= 1
            return true
        }
    }

    /// A page ends with the record that fills it. If that record is very large, it gets a page of its own.
    private func retry(_ page: ContentsPage) throws(RPCError) {
        if request.maxPageBytes == 0 { throw handler.tooLarge(request.shard) }
        if isRetry { throw RPCError(.internal, "a record of shard \(request.shard) is larger than a response can be") }
        page.discard()
        (isRetry, start, cursor, bytesLeft, stepsLeft) = (true, nil, first, 1, Self.maxPageSteps)
    }
}
